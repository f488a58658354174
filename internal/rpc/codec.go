package rpc

import (
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/experimental"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	pb "shardstream/proto/shardstream/v1"
)

// The codec moves large messages through gRPC with few copies. The bytes on the wire are ordinary
// protobuf, so a peer needs no support for it.
//
// gRPC's own codec copies a received batch twice and a sent batch once. Its pool also clears a buffer
// of 1 MiB for every message between 32 KiB and 1 MiB.

const (
	// largeField is the size in bytes from which a saved copy is worth the cost of reflection.
	largeField = 8 << 10
	// socketBuffer is the most bytes that one system call reads or writes. gRPC's default is 32 KiB.
	socketBuffer = 256 << 10
)

// ServerOptions returns the given options and those that make a server use this package.
func ServerOptions(more ...grpc.ServerOption) []grpc.ServerOption {
	return append(more, grpc.ForceServerCodecV2(codec{}), experimental.BufferPool(&buffers),
		grpc.ReadBufferSize(socketBuffer), grpc.WriteBufferSize(socketBuffer))
}

// DialOptions returns the given options and those that make a client use this package.
func DialOptions(more ...grpc.DialOption) []grpc.DialOption {
	return append(more, grpc.WithDefaultCallOptions(grpc.ForceCodecV2(codec{})), experimental.WithBufferPool(&buffers),
		grpc.WithReadBufferSize(socketBuffer), grpc.WithWriteBufferSize(socketBuffer))
}

type codec struct {
	loan     *Loan // nil unless a call has asked for one
	mustCopy bool  // the message's memory is reused after Marshal
}

func (codec) Name() string { return "proto" }

// Marshal copies every message except a ReadResponse with large batches. gRPC may read the result after
// the call has returned. That is safe for stored batches, which never change, but callers may change
// other messages.
func (c codec) Marshal(v any) (mem.BufferSlice, error) {
	if h, ok := v.(Held); ok {
		return c.marshalHeld(h)
	}
	m, ok := v.(proto.Message)
	if !ok {
		return nil, fmt.Errorf("codec: %T is not a protobuf message", v)
	}
	size := proto.Size(m)
	if r, ok := m.(*pb.ReadResponse); ok && !c.mustCopy && hasLargeBatches(r, size) {
		return shareBatches(r)
	}
	options := proto.MarshalOptions{UseCachedSize: true}
	if mem.IsBelowBufferPoolingThreshold(size) {
		b, err := options.Marshal(m)
		return mem.BufferSlice{mem.SliceBuffer(b)}, err
	}
	b := buffers.Get(size)
	var err error
	if *b, err = options.MarshalAppend((*b)[:0], m); err != nil {
		return nil, err
	}
	return mem.BufferSlice{mem.NewBuffer(b, &buffers)}, nil
}

func hasLargeBatches(r *pb.ReadResponse, size int) bool {
	return len(r.GetBatches()) > 0 && size/len(r.Batches) >= largeField
}

// shareBatches encodes the other fields first, and then refers to each batch without a copy. The result alternates between a
// small buffer with a batch's tag and length, and the batch itself. The first small buffer also has the other fields.
func shareBatches(r *pb.ReadResponse) (mem.BufferSlice, error) {
	m := r.ProtoReflect()
	batches, others := m.Descriptor().Fields().ByName("batches"), m.New()
	m.Range(func(field protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		if field != batches {
			others.Set(field, v)
		}
		return true
	})
	others.SetUnknown(m.GetUnknown())
	head, err := proto.Marshal(others.Interface())
	out := make(mem.BufferSlice, 0, 2*len(r.Batches))
	for _, b := range r.Batches {
		head = protowire.AppendVarint(protowire.AppendTag(head, batches.Number(), protowire.BytesType), uint64(len(b)))
		out, head = append(out, mem.SliceBuffer(head), mem.SliceBuffer(b)), nil
	}
	return out, err
}
