package shards

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"shardstream/broker/membership/link"
	"shardstream/internal/wait"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// writeCount counts what clients write to a shard of an on-demand stream on this node.
type writeCount struct{ bytes, records atomic.Uint64 }

func (w *writeCount) add(bytes, records int) {
	w.bytes.Add(uint64(bytes))
	w.records.Add(uint64(records))
}

// loadReporter reports to the controller what clients write to the on-demand shards that this node
// leads. If a report can't be sent, the next report contains its loads.
type loadReporter struct {
	cluster, node string
	incarnation   uint64
	host          *Host
	every         time.Duration
	since         func() time.Duration // a clock that never jumps
	send          func(context.Context, *pb.LoadReport) error

	// Owned by run.
	unsent      map[stream.ShardID]*pb.ShardLoad // at most one for each shard of this node
	unsentSince time.Duration
}

func (r *loadReporter) run(ctx context.Context) {
	r.unsent, r.unsentSince = make(map[stream.ShardID]*pb.ShardLoad), r.since()
	for wait.For(ctx, r.every) == nil {
		r.report(ctx)
	}
}

func (r *loadReporter) report(ctx context.Context) {
	now := r.since()
	if !r.host.takeWritten(r.unsent) {
		clear(r.unsent)
		r.unsentSince = now
		return
	}
	report := &pb.LoadReport{
		ClusterId: r.cluster, NodeId: r.node, Incarnation: r.incarnation, OverMs: (now - r.unsentSince).Milliseconds(),
	}
	report.Loads = slices.Collect(maps.Values(r.unsent))
	ctx, cancel := context.WithTimeout(ctx, min(r.every, link.ProposeTimeout))
	defer cancel()
	if err := r.send(ctx, report); err != nil {
		return // for example, there is no raft leader
	}
	clear(r.unsent)
	r.unsentSince = now
}

// takeWritten adds the writes since the last call to into. It returns false if this node
// has no shard of an on-demand stream.
func (h *Host) takeWritten(into map[stream.ShardID]*pb.ShardLoad) (any bool) {
	if !h.hasOnDemand() {
		return false
	}
	h.each(func(s *hosted) {
		if !s.stream.onDemand.Load() {
			return
		}
		any = true
		bytes, records := s.written.bytes.Swap(0), s.written.records.Swap(0)
		if records == 0 {
			return
		}
		id := s.Key().Shard
		l := into[id]
		if l == nil {
			l = &pb.ShardLoad{StreamId: uint64(id.Stream), Shard: id.Number}
			into[id] = l
		}
		l.Bytes, l.Records = l.Bytes+bytes, l.Records+records
	})
	return any
}

func (h *Host) hasOnDemand() bool {
	h.mu.RLock()
	defer h.mu.RUnlock()
	for _, s := range h.streams {
		if s.onDemand.Load() {
			return true
		}
	}
	return false
}
