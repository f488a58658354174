package shards

import (
	"context"
	"errors"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"shardstream/broker/membership/load"
	"shardstream/placement/ondemand"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// TestLoadsAreReported checks that each write to an on-demand stream is reported once. If a report
// fails, the next report contains its loads. Repeats and writes to provisioned streams do not count.
func TestLoadsAreReported(t *testing.T) {
	h := loneHost(t)
	data := (&Data{Host: h, Load: new(load.Meter)}).Client()
	provisioned := h.createStream(t, &pb.CreateStream{Name: "provisioned", ShardCount: 1})
	clicks := h.createStream(t, &pb.CreateStream{Name: "clicks", ShardCount: ondemand.MinShards, Mode: pb.StreamMode_STREAM_MODE_ON_DEMAND})
	put := func(id uint64, shard uint32, request [16]byte, texts ...string) {
		t.Helper()
		batch := stream.NewBatch(nil, stream.ShardID{Stream: stream.StreamID(id), Number: shard}, request, request, 1)
		for i, text := range texts {
			batch = batch.AppendRecord(stream.Record{PartitionKey: []byte("k"), Data: []byte(text), Ordinal: uint16(i)})
		}
		stream.FinishBatch(batch, len(texts))
		for {
			result, err := data.Append(t.Context(), &pb.AppendRequest{Batches: []*pb.ShardBatch{{Shard: &pb.ShardRef{StreamId: id, Shard: shard}, Batch: batch}}})
			must(t, err)
			switch stream.Kind(result.Results[0].Error) {
			case 0:
				return
			case stream.Unavailable: // the node does not know yet that the stream is active
				time.Sleep(time.Millisecond)
			default:
				t.Fatal(result)
			}
		}
	}

	var sent []*pb.LoadReport
	refusal := error(nil)
	elapsed := time.Duration(0)
	r := &loadReporter{
		cluster: "c", node: "n", incarnation: 7, host: h, every: time.Hour, since: func() time.Duration { return elapsed },
		send: func(_ context.Context, report *pb.LoadReport) error {
			if refusal == nil {
				sent = append(sent, report)
			}
			return refusal
		},
		unsent: make(map[stream.ShardID]*pb.ShardLoad),
	}
	report := func() *pb.LoadReport {
		sent = nil
		elapsed += 10 * time.Second
		r.report(t.Context())
		if len(sent) == 0 {
			return nil
		}
		return sent[0]
	}
	want := func(got *pb.LoadReport, overMs int64, loads ...*pb.ShardLoad) {
		t.Helper()
		w := &pb.LoadReport{ClusterId: "c", NodeId: "n", Incarnation: 7, OverMs: overMs, Loads: loads}
		if !proto.Equal(got, w) {
			t.Errorf("reported %v, want %v", got, w)
		}
	}
	put(provisioned, 0, [16]byte{1}, "not counted")
	want(report(), 10_000)
	put(clicks, 2, [16]byte{2}, "four", "three") // with a key of one byte each
	want(report(), 10_000, &pb.ShardLoad{StreamId: clicks, Shard: 2, Bytes: 11, Records: 2})
	put(clicks, 2, [16]byte{3}, "x")
	refusal = errors.New("there is no raft leader")
	report()
	put(clicks, 2, [16]byte{4}, "y")
	report()
	refusal = nil
	want(report(), 30_000, &pb.ShardLoad{StreamId: clicks, Shard: 2, Bytes: 4, Records: 2})
	want(report(), 10_000)
	for range 2 { // a request and its repeat
		put(clicks, 1, [16]byte{99}, "once")
	}
	want(report(), 10_000, &pb.ShardLoad{StreamId: clicks, Shard: 1, Bytes: 5, Records: 1})
}
