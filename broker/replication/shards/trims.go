package shards

import (
	"cmp"
	"context"
	"math"
	"time"

	"shardstream/broker/replication/archive"
	"shardstream/internal/parallel"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A trim deletes a stream's records before their retention ends, at a user's request or for a size limit. The metadata
// records it, and reads obey it at once. This file frees the disk space, and measures shards for size limits.

// trimPause is the least time between two passes of applyTrims.
const trimPause = 100 * time.Millisecond

// followLimits passes a stream's trims and size limit on to its replicas.
func (h *Host) followLimits(state *metadata.State, s *pb.Stream, shared *hostedStream) {
	previousMs, previous := shared.trimmedMs.Swap(s.TrimmedBeforeMs), shared.lastTrim.Swap(s.LastTrim)
	if previousMs != s.TrimmedBeforeMs || previous != s.LastTrim {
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
	h.freeTrimmed(s)
}

// freeTrimmed removes the batches from a leader's log whose records a trim by offsets has all deleted.
func (h *Host) freeTrimmed(s *hosted) {
	deletable := metadata.DeletableEnd(h.metadataOf(s))
	start := stream.Offset(deletable)
	if start <= s.log.Start() || deletable == s.freedTo.Load() {
		return
	}
	r, err := s.Read(start, 0, 1, 1)
	if err != nil || r.HighWatermark < start {
		return // expire tries again
	}
	if len(r.Batches) > 0 {
		start = min(start, r.Batches[0].Base())
	}
	s.TrimBefore(math.MaxInt64, start)
	if s.log.Start() >= start {
		s.freedTo.Store(deletable)
	}
}

// isCopierRead reports whether a read has the form in which gateways ask for a mirror's last copied record. They must get
// it even if it is trimmed, or the mirror would copy its records again (M1).
func isCopierRead(req *pb.ReadRequest, sh *pb.Shard) bool {
	return req.ForQueue && req.MaxRecords == 1 && req.MaxBytes == 1 && req.Offset == metadata.DeletableEnd(sh)
}

// checkNotTrimmed refuses a put whose records would count as trimmed, because the clock has gone back since the trim (I32).
func (h *Host) checkNotTrimmed(s *pb.Stream, arrivalMs int64) error {
	if arrivalMs < s.GetTrimmedBeforeMs() {
		return stream.Errorf(stream.Unavailable, "broker.Append", "the clock of node %s is behind the last trim of stream %s", h.node, s.Name)
	}
	return nil
}

// bytesSince measures shards for a size limit. After maxWeighTime, it counts only what needs no bucket.
func (h *Host) bytesSince(ctx context.Context, queries []*pb.ProgressQuery) []*pb.ShardProgress {
	const maxWeighTime, shardsAtOnce = 2 * time.Second, 32
	ctx, cancel := context.WithTimeout(ctx, maxWeighTime)
	defer cancel()
	all := make([]*pb.ShardProgress, len(queries))
	parallel.Each(queries, shardsAtOnce, func(i int, q *pb.ProgressQuery) {
		all[i] = &pb.ShardProgress{}
		s, err := h.reading(shardOf(q.Shard))
		if err == nil {
			all[i].BytesSince, err = h.shardBytesSince(ctx, s, q.BytesSinceMs)
		}
		if err != nil {
			all[i].Problem = err.Error()
		}
	})
	return all
}

// shardBytesSince returns a lower bound of the size that a trim at a time would leave, also after an error.
//
// The log's own times select the records, unless the shard may have copied records from that time on. A trim selects those by
// their times at the source, so the time must be turned into an offset. If that search fails, the upper bound from its
// landmarks keeps the result a lower bound. A time before any possible copy needs no search, because all records count.
func (h *Host) shardBytesSince(ctx context.Context, s *hosted, ms int64) (uint64, error) {
	left, memo := h.whole(s), h.memoOf(s)
	var findErr error
	switch sh := h.metadataOf(s); {
	case !metadata.CopiesReach(sh, ms):
		left.Cutoff = max(left.Cutoff, ms)
	case ms > sh.CreatedMs-metadata.MaxSourceSkewMs:
		var from stream.Offset
		if from, findErr = h.findTime(ctx, s, ms); findErr != nil {
			_, from = memo.landmarks.narrow(ms, 0, s.log.End())
		}
		left.Trimmed = max(left.Trimmed, from)
	}
	origins, originsErr := h.originsSince(ctx, s, ms)
	bytes, err := h.Archive.LimitBytes(ctx, left, origins, &memo.pending)
	return bytes, cmp.Or(findErr, originsErr, err)
}

// originsSince describes the origins among a shard's records from an arrival time on. After an error, it overestimates them.
func (h *Host) originsSince(ctx context.Context, s *hosted, ms int64) (archive.Origins, error) {
	sh, memo := h.metadataOf(s), h.memoOf(s)
	if !metadata.CopiesReach(sh, ms) {
		return archive.Origins{}, nil
	}
	if !sh.Promoted {
		return h.Archive.Origins(ctx, h.whole(s), stream.MaxCounter, &memo.origins)
	}
	if memo.copyEnd.Load() == nil {
		end, _, err := h.endOfCopy(ctx, s)
		if err != nil {
			return archive.Origins{End: stream.MaxCounter, Size: stream.OriginSize}, err
		}
		memo.copyEnd.Store(&end)
	}
	return h.Archive.Origins(ctx, h.whole(s), *memo.copyEnd.Load(), &memo.origins)
}
