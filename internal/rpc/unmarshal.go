package rpc

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// A Loan provides reused memory for the large fields of a unary call's response. The zero value is
// ready for use. A response is valid until Return, or until the next call with the same loan.
type Loan struct {
	taken []*[]byte
}

// Option returns the option that makes a call use the loan.
func (l *Loan) Option() grpc.CallOption { return grpc.ForceCodecV2(codec{loan: l}) }

// LoanOf returns the Loan among a call's options, or nil.
func LoanOf(options []grpc.CallOption) *Loan {
	for _, o := range options {
		forced, _ := o.(grpc.ForceCodecV2CallOption)
		if c, ok := forced.CodecV2.(codec); ok {
			return c.loan
		}
	}
	return nil
}

// Take lends n more bytes, which the caller must overwrite. A nil Loan returns new memory.
func (l *Loan) Take(n int) []byte {
	if l == nil {
		return make([]byte, n)
	}
	b := buffers.Get(n)
	l.taken = append(l.taken, b)
	return *b
}

// Return returns the memory to the pool.
func (l *Loan) Return() {
	if l == nil {
		return
	}
	for _, b := range l.taken {
		buffers.Put(b)
	}
	*l = Loan{}
}

// Unmarshal copies each large bytes field once, out of gRPC's frames. Without a loan each field gets
// memory of its own. The receiver may then keep and change a batch, and a batch never pins its neighbours.
func (c codec) Unmarshal(data mem.BufferSlice, v any) error {
	m, ok := v.(proto.Message)
	if !ok {
		return fmt.Errorf("codec: %T is not a protobuf message", v)
	}
	if len(data) == 1 {
		return proto.Unmarshal(data[0].ReadOnlyData(), m)
	}
	proto.Reset(m)
	d := decoder{Reader: data.Reader()}
	defer d.Close()
	if c.loan != nil {
		c.loan.Return()
		d.lent = c.loan.Take(d.Remaining())
	}
	return d.merge(m.ProtoReflect(), d.Remaining(), 0)
}

const (
	// maxDepth limits how deep the decoder looks for large fields. Package proto decodes the rest, and
	// limits its own recursion.
	maxDepth = 4
	// flushAt is how many bytes of small fields the decoder collects. They stay in the processor's cache.
	flushAt = 32 << 10
)

// A decoder reads a message that is split into frames.
type decoder struct {
	*mem.Reader
	views [][]byte // reused by peek
	lent  []byte   // the unused part of the loan; nil without a loan
}

// peek returns the next n bytes, which must exist. The result is valid until the decoder's next call.
func (d *decoder) peek(n int) [][]byte {
	d.views, _ = d.Peek(n, d.views[:0])
	return d.views
}

func (d *decoder) skip(n int) { _, _ = d.Discard(n) }

// appendNext appends the next n bytes to b, but does not consume them.
func (d *decoder) appendNext(b []byte, n int) []byte {
	for _, view := range d.peek(n) {
		b = append(b, view...)
	}
	return b
}

// take consumes the next n bytes and returns a copy.
func (d *decoder) take(n int) []byte {
	defer d.skip(n)
	if d.lent == nil {
		return bytes.Join(d.peek(n), nil) // unlike make, Join does not clear the memory first
	}
	b := d.appendNext(d.lent[:0:n], n)
	d.lent = d.lent[n:]
	return b
}

// merge decodes the next size bytes into m. It handles large bytes and large messages itself. It
// collects the fields between them for package proto, which also reports all malformed input.
func (d *decoder) merge(m protoreflect.Message, size, depth int) error {
	pooled := buffers.Get(min(size, 2*flushAt))
	defer buffers.Put(pooled)
	others := (*pooled)[:0]
	flush := func() error {
		err := proto.UnmarshalOptions{Merge: true}.Unmarshal(others, m.Interface())
		others = others[:0]
		return err
	}
	for size > 0 {
		number, head, length := d.nextField(size)
		size -= head + length
		field := largeFieldOf(m, number, length, depth)
		if field == nil {
			others = d.appendNext(others, head+length)
			d.skip(head + length)
		}
		if field != nil || len(others) >= flushAt { // a large field must come after the previous fields
			if err := flush(); err != nil {
				return err
			}
		}
		if field == nil {
			continue
		}
		d.skip(head)
		if field.Kind() == protoreflect.MessageKind {
			if err := d.merge(nextMessage(m, field), length, depth+1); err != nil {
				return err
			}
			continue
		}
		value := protoreflect.ValueOfBytes(d.take(length))
		if field.IsList() {
			m.Mutable(field).List().Append(value)
		} else {
			m.Set(field, value)
		}
	}
	return flush()
}

// nextField measures the next field of a message with left bytes. length is the size of a
// length-delimited value, and head is the size of everything else. If the field is a group or is
// malformed, head covers the rest of the message.
func (d *decoder) nextField(left int) (number protowire.Number, head, length int) {
	var space [2 * binary.MaxVarintLen64]byte
	b := d.appendNext(space[:0], min(left, len(space)))
	number, kind, tag := protowire.ConsumeTag(b)
	switch {
	case tag < 0:
	case kind == protowire.BytesType:
		if v, n := protowire.ConsumeVarint(b[tag:]); n > 0 && v <= uint64(left-tag-n) {
			return number, tag + n, int(v)
		}
	default:
		if n := protowire.ConsumeFieldValue(number, kind, b[tag:]); n > 0 {
			return number, tag + n, 0
		}
	}
	return 0, left, 0
}

// largeFieldOf returns the field with this number if it is large, and holds bytes or a message.
func largeFieldOf(m protoreflect.Message, number protowire.Number, length, depth int) protoreflect.FieldDescriptor {
	if length < largeField || depth == maxDepth {
		return nil
	}
	f := m.Descriptor().Fields().ByNumber(number)
	if f == nil || f.IsMap() || (f.Kind() != protoreflect.BytesKind && f.Kind() != protoreflect.MessageKind) {
		return nil
	}
	return f
}

// nextMessage returns the message into which the next value of a field is decoded.
func nextMessage(m protoreflect.Message, field protoreflect.FieldDescriptor) protoreflect.Message {
	if field.IsList() {
		return m.Mutable(field).List().AppendMutable().Message()
	}
	return m.Mutable(field).Message()
}
