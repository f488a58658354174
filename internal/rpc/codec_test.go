package rpc

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"slices"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/structpb"
	"pgregory.net/rapid"

	pb "shardstream/proto/shardstream/v1"
)

// frames splits a copy of wire as gRPC's transport does.
func frames(wire []byte, size int) (data mem.BufferSlice) {
	for frame := range slices.Chunk(slices.Clone(wire), size) {
		data = append(data, mem.SliceBuffer(frame))
	}
	return data
}

func drawBatch(t *rapid.T) []byte {
	b := make([]byte, rapid.SampledFrom([]int{0, 1, 2000, largeField - 1, largeField, 3 * flushAt}).Draw(t, "size"))
	first := rapid.Byte().Draw(t, "first")
	for i := range b {
		b[i] = first + byte(i%251)
	}
	return b
}

func drawMessage(t *rapid.T) proto.Message {
	batches, n := rapid.SliceOfN(rapid.Custom(drawBatch), 0, 6).Draw(t, "batches"), rapid.Uint64().Draw(t, "n")
	appends, push, value := &pb.AppendRequest{}, &pb.PushFrame{Ping: n, Marks: []*pb.HighWatermark{{Target: n}}}, structpb.NewBoolValue(true)
	for _, b := range batches {
		appends.Batches = append(appends.Batches, &pb.ShardBatch{Shard: &pb.ShardRef{StreamId: n}, Batch: b, Sizes: make([]uint32, len(b))})
		push.Appends = append(push.Appends, &pb.AppendBatch{Session: n, Batch: b})
		// A Value has a oneof, a map and any depth.
		text := structpb.NewStringValue(fmt.Sprintf("%x", b))
		object := structpb.NewStructValue(&structpb.Struct{Fields: map[string]*structpb.Value{"k": text}})
		value = structpb.NewListValue(&structpb.ListValue{Values: []*structpb.Value{value, object}})
	}
	m := []proto.Message{
		&pb.ReadResponse{Detail: "d", Batches: batches, HighWatermark: n, Settling: true},
		&pb.TailEvent{Batches: batches, LogStart: n},
		appends, push, value,
	}[rapid.IntRange(0, 4).Draw(t, "type")]
	if rapid.Bool().Draw(t, "from a newer release") {
		m.ProtoReflect().SetUnknown(protowire.AppendBytes(protowire.AppendTag(nil, 99, protowire.BytesType), drawBatch(t)))
	}
	return m
}

func TestProtoDecodesWhatMarshalEncodes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		want := drawMessage(t)
		data, err := codec{}.Marshal(want)
		if err != nil {
			t.Fatal(err)
		}
		defer data.Free()
		got := want.ProtoReflect().New().Interface()
		if err := proto.Unmarshal(data.Materialize(), got); err != nil || !proto.Equal(got, want) {
			t.Fatalf("the message differs; error: %v", err)
		}
	})
}

// checkUnmarshal compares the codec with package proto. It overwrites the frames, as gRPC's pool does.
func checkUnmarshal(t rapid.TB, wire []byte, frameSize int, like proto.Message) {
	want := like.ProtoReflect().New().Interface()
	wantErr := proto.Unmarshal(wire, want)
	var loan Loan
	defer loan.Return()
	for _, c := range []codec{{}, {loan: &loan}} {
		got, data := proto.Clone(like), frames(wire, frameSize)
		err := c.Unmarshal(data, got)
		for _, frame := range data {
			clear(frame.ReadOnlyData())
		}
		if (err == nil) != (wantErr == nil) || err == nil && !proto.Equal(got, want) {
			t.Fatalf("the %T differs; loan: %v; error: %v, want %v", like, c.loan != nil, err, wantErr)
		}
	}
}

func TestUnmarshalAgreesWithProto(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := drawMessage(t)
		wire, _ := proto.Marshal(m)
		switch rapid.IntRange(0, 4).Draw(t, "change") {
		case 1: // protobuf merges two messages, and skips fields of the wrong type
			wire, _ = proto.MarshalOptions{}.MarshalAppend(wire, drawMessage(t))
		case 2:
			wire = wire[:rapid.IntRange(0, len(wire)).Draw(t, "cut")]
		case 3:
			copy(wire[rapid.IntRange(0, min(len(wire), 40)).Draw(t, "at"):], rapid.SliceOfN(rapid.Byte(), 1, 3).Draw(t, "damage"))
		}
		checkUnmarshal(t, wire, rapid.SampledFrom([]int{7, 1000, 16 << 10, 1 << 20}).Draw(t, "frame"), m)
	})
}

// FuzzUnmarshal puts a large value between two fuzzed parts, because the fuzzer prefers short inputs.
func FuzzUnmarshal(f *testing.F) {
	large := bytes.Repeat([]byte{8}, largeField)
	f.Add([]byte{0x1a, 0x80, 0x40}, []byte{0x1a, 1, 1})
	f.Add([]byte{0x0a, 0x85, 0x40, 0x12, 0x80, 0x40}, []byte{0x18, 1})
	f.Fuzz(func(t *testing.T, before, after []byte) {
		for _, m := range []proto.Message{&pb.ReadResponse{}, &pb.AppendRequest{}, &pb.PushFrame{}, &structpb.Value{}} {
			checkUnmarshal(t, slices.Concat(before, large, after), 1000, m)
		}
	})
}

func TestUnmarshalRefusesEndlessNesting(t *testing.T) {
	v := structpb.NewStringValue(string(make([]byte, largeField)))
	for range protowire.DefaultRecursionLimit {
		v = structpb.NewListValue(&structpb.ListValue{Values: []*structpb.Value{v}})
	}
	wire, _ := proto.Marshal(v)
	if err := (codec{}).Unmarshal(frames(wire, 16<<10), &structpb.Value{}); err == nil {
		t.Error("no error")
	}
}

func TestMarshalSharesOnlyStoredBatches(t *testing.T) {
	batch := make([]byte, largeField)
	for m, want := range map[proto.Message]bool{
		&pb.ReadResponse{Batches: [][]byte{batch}}:                   true,
		&pb.AppendRequest{Batches: []*pb.ShardBatch{{Batch: batch}}}: false,
	} {
		clear(batch)
		data, err := codec{}.Marshal(m)
		copy(batch, "changed")
		if shared := bytes.Contains(data.Materialize(), []byte("changed")); err != nil || shared != want {
			t.Errorf("%T: shared is %v, want %v; error: %v", m, shared, want, err)
		}
	}
}

// reader answers a Read with three batches that are filled with the request's offset.
type reader struct{ pb.UnimplementedDataServer }

func (reader) Read(_ context.Context, in *pb.ReadRequest) (*pb.ReadResponse, error) {
	batch := bytes.Repeat([]byte{byte(in.Offset)}, 100_000)
	return &pb.ReadResponse{Batches: [][]byte{batch, batch[:10], batch}, HighWatermark: in.Offset}, nil
}

// TestCallsBetweenBothCodecs also checks that later calls do not change a response.
func TestCallsBetweenBothCodecs(t *testing.T) {
	for _, ours := range []struct{ server, client bool }{{true, true}, {true, false}, {false, true}} {
		listener := bufconn.Listen(1 << 20)
		server := grpc.NewServer()
		if ours.server {
			server = grpc.NewServer(ServerOptions()...)
		}
		pb.RegisterDataServer(server, reader{})
		go func() { _ = server.Serve(listener) }()
		defer server.Stop()
		options := []grpc.DialOption{
			grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }),
		}
		if ours.client {
			options = DialOptions(options...)
		}
		conn, err := grpc.NewClient("passthrough:///broker", options...)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		for i := range uint64(6) {
			var loan Loan
			var lend []grpc.CallOption
			if ours.client && i%2 == 0 {
				lend = append(lend, loan.Option())
			}
			in := &pb.ReadRequest{Offset: i}
			got, err := pb.NewDataClient(conn).Read(t.Context(), in, lend...)
			if err != nil || (loan.taken != nil) != (lend != nil) {
				t.Fatalf("%+v, call %d: loan used: %v; error: %v", ours, i, loan.taken != nil, err)
			}
			defer func() {
				if want, _ := (reader{}).Read(t.Context(), in); !proto.Equal(got, want) {
					t.Errorf("%+v, call %d: the response differs", ours, i)
				}
				loan.Return()
			}()
		}
	}
}

func TestPoolReturnsEnoughRoom(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var p pool
		p.Put(new(make([]byte, rapid.IntRange(0, 70).Draw(t, "put"))))
		n := rapid.IntRange(0, 70).Draw(t, "get")
		if b := *p.Get(n); len(b) != n || cap(b) > 4*max(n, 1) {
			t.Fatalf("length %d, capacity %d", len(b), cap(b))
		}
	})
}

// BenchmarkCodecs encodes and decodes a read of 10 MiB, one shard's part of 500 records, and a single put.
func BenchmarkCodecs(b *testing.B) {
	batch := make([]byte, 128<<10)
	read := &pb.ReadResponse{}
	for range 80 {
		read.Batches = append(read.Batches, slices.Clone(batch))
	}
	for _, m := range []proto.Message{
		read,
		&pb.PushFrame{Appends: []*pb.AppendBatch{{Batch: batch}}},
		&pb.AppendRequest{Batches: []*pb.ShardBatch{{Batch: batch[:1100]}}},
	} {
		wire, _ := proto.Marshal(m)
		received := frames(wire, 16<<10)
		for i, c := range []encoding.CodecV2{encoding.GetCodecV2("proto"), codec{}} {
			b.Run(fmt.Sprint(m.ProtoReflect().Descriptor().Name(), []string{"/grpc", "/ours"}[i]), func(b *testing.B) {
				b.SetBytes(int64(len(wire)))
				for b.Loop() {
					sent, err := c.Marshal(m)
					if sent.Free(); err != nil {
						b.Fatal(err)
					}
					if err := c.Unmarshal(received, m.ProtoReflect().New().Interface()); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}
