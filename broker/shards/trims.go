package shards

import (
	"context"
	"time"

	"shardstream/internal/parallel"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// trimPause is the least time between two passes of applyTrims.
const trimPause = 100 * time.Millisecond

// followLimits passes a stream's trims and size limit on to its replicas.
func (h *Host) followLimits(state *metadata.State, s *pb.Stream, shared *hostedStream) {
	if shared.trimmedMs.Swap(s.TrimmedBeforeMs) != s.TrimmedBeforeMs {
		wait.Wake(h.wakeTrims)
	}
	if s.MaxBytes == 0 && shared.shardBytes.Load() == 0 {
		return
	}
	open := int64(0)
	for _, shard := range state.Shards(s.Id) {
		if shard.State == pb.ShardState_SHARD_STATE_OPEN {
			open++
		}
	}
	bytes := s.MaxBytes / max(1, open)
	if shared.shardBytes.Swap(bytes) == bytes {
		return
	}
	for _, shard := range state.Shards(s.Id) {
		if served := h.shard(metadata.ShardID(shard)); served != nil {
			served.log.ExpectSize(bytes)
		}
	}
}

// applyTrims frees the space of trimmed records at once, until ctx ends. Reads do not depend on it (I32).
func (h *Host) applyTrims(ctx context.Context) {
	for wait.For(ctx, trimPause) == nil {
		select {
		case <-ctx.Done():
		case <-h.wakeTrims:
			h.each(h.applyTrim)
		}
	}
}

func (h *Host) applyTrim(s *hosted) {
	if ms := s.stream.trimmedMs.Load(); ms != 0 {
		s.TrimBefore(min(ms, h.cutoff(s)), ^stream.Offset(0)) // a corrected clock may have lowered the time since
	}
}

// checkNotTrimmed refuses a put whose records would count as trimmed, because the clock has gone back since the trim (I32).
func (h *Host) checkNotTrimmed(s *pb.Stream, arrivalMs int64) error {
	if arrivalMs < s.GetTrimmedBeforeMs() {
		return stream.Errorf(stream.Unavailable, "broker.Append", "the clock of node %s is behind the last trim of stream %s", h.node, s.Name)
	}
	return nil
}

// bytesSince measures shards for a size limit. After maxWeighTime, it counts only their logs.
func (h *Host) bytesSince(ctx context.Context, queries []*pb.ProgressQuery) []*pb.ShardProgress {
	const maxWeighTime, shardsAtOnce = 2 * time.Second, 32
	ctx, cancel := context.WithTimeout(ctx, maxWeighTime)
	defer cancel()
	all := make([]*pb.ShardProgress, len(queries))
	parallel.Each(queries, shardsAtOnce, func(i int, q *pb.ProgressQuery) {
		all[i] = &pb.ShardProgress{}
		s, err := h.reading(shardOf(q.Shard))
		if err == nil {
			all[i].BytesSince, err = h.Archive.BytesSince(ctx, h.whole(s), q.BytesSinceMs)
		}
		if err != nil {
			all[i].Problem = err.Error()
		}
	})
	return all
}
