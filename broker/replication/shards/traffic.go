package shards

import (
	"context"
	"math"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"shardstream/broker/membership/link"
	"shardstream/internal/rpc"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// traffic counts what a replica has served as the leader. The counters only grow, so any number of
// gateways can compute rates from them.
type traffic [stream.Counters]atomic.Uint64

func (t *traffic) add(c stream.Counter, n int) { t[c].Add(uint64(max(0, n))) }

func (t *traffic) addRead(bytes int, took time.Duration) {
	t.add(stream.Reads, 1)
	t.add(stream.ReadBytes, bytes)
	t.add(stream.ReadMicros, int(took.Microseconds()))
}

func (t *traffic) addEvent(c stream.Counter, batches []stream.Batch, from stream.Offset) {
	bytes := bytesRead(batches[:1], from, math.MaxInt, math.MaxInt)
	for _, b := range batches[1:] {
		bytes += b.DataBytes()
	}
	t.add(c, bytes)
}

// addLag counts the age of the oldest record that a reader gets.
func (t *traffic) addLag(batches []stream.Batch, clock *link.Clock) {
	if len(batches) > 0 {
		t.add(stream.Lags, 1)
		t.add(stream.LagMillis, int(clock.ArrivalMs()-batches[0].Arrival()))
	}
}

// count adds an ended batch to its shard's traffic.
func (r *appendResult) count() {
	if r.traffic == nil {
		return
	}
	switch stream.Kind(r.Error) {
	case 0:
		r.traffic.add(stream.WriteBytes, r.bytes)
		r.traffic.add(stream.WriteRecords, r.records)
		r.traffic.add(stream.Writes, 1)
		r.traffic.add(stream.WriteMicros, int(r.took.Microseconds()))
	case stream.Throttled: // the gateway sends the admitted records again
		r.traffic.add(stream.ThrottledRecords, r.records-int(r.Admitted))
	}
}

// Traffic returns the counters of all replicas that have served clients.
func (s *Data) Traffic(context.Context, *pb.TrafficRequest) (*pb.TrafficResponse, error) {
	response := &pb.TrafficResponse{Incarnation: s.Host.incarnation, ElapsedMs: s.Host.clock.Since().Milliseconds()}
	s.Host.each(func(h *hosted) {
		var row [stream.Counters]uint64
		for c := range row {
			row[c] = h.traffic[c].Load()
		}
		if row != [stream.Counters]uint64{} {
			id := h.Key().Shard
			response.StreamIds = append(response.StreamIds, uint64(id.Stream))
			response.Shards = append(response.Shards, id.Number)
			response.Counters = append(response.Counters, row[:]...)
		}
	})
	return response, nil
}

func (c inProcessData) Traffic(ctx context.Context, in *pb.TrafficRequest, _ ...grpc.CallOption) (*pb.TrafficResponse, error) {
	return rpc.Respond(c.service.Traffic(ctx, in))
}
