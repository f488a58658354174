package archive

import (
	"context"
	"maps"
	"slices"
	"time"

	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// This file handles evictions, which free disk space early. A broker whose disk is above its high-water mark puts an arrival
// time into its disk report, and the raft leader passes these times to all brokers. The leaders of that broker's shards then
// archive and trim the older records without waiting for the local time. T1 holds as for any other trim.

// Evict sets the times that brokers ask for, by node. It starts a round if they concern a shard that this node leads. Calls
// must not overlap.
func (a *Archive) Evict(beforeMs map[string]int64, leading func() []Shard) {
	const repeatAfter = 5 * time.Second // an eviction that makes no progress must not hammer the bucket
	old := a.evictions.Swap(&beforeMs)
	if len(beforeMs) == 0 || a.cfg.Bucket == nil {
		return
	}
	isUnchanged := old != nil && maps.Equal(*old, beforeMs)
	if isUnchanged && time.Since(a.evictedAt) < repeatAfter {
		return
	}
	a.evictedAt = time.Now()
	if slices.ContainsFunc(leading(), func(s Shard) bool { return a.evictBefore(a.shardOf(s.Key().Shard)) != 0 }) {
		wait.Wake(a.wake)
	}
}

// Takes reports whether a stream's records may go to the archive, at least when a disk is filling up.
func (a *Archive) Takes(s *pb.Stream) bool {
	return a.cfg.Bucket != nil && s != nil && !metadata.IsLedger(s) && (a.cfg.WhenFull || a.outlasts(s))
}

// Uploads reports whether all of a stream's records go to the archive, and not only those for which a disk lacks room.
func (a *Archive) Uploads(s *pb.Stream) bool { return a.Takes(s) && a.outlasts(s) }

// outlasts reports whether a stream keeps its records for longer than the local time.
func (a *Archive) outlasts(s *pb.Stream) bool {
	return metadata.Retention(s) > a.cfg.After
}

// IsHealthy reports whether the last round has succeeded.
func (a *Archive) IsHealthy() bool { return a.roundFailure.Load() == nil }

// evictBefore returns the latest time that a broker of a shard asks for, or 0.
func (a *Archive) evictBefore(sh *pb.Shard) (ms int64) {
	if byNode := a.evictions.Load(); byNode != nil {
		for _, r := range sh.GetReplicas() {
			ms = max(ms, (*byNode)[r.NodeId])
		}
	}
	return ms
}

// rest waits between two rounds. An eviction ends the pause early, but does not hammer a bucket that fails.
func (a *Archive) rest(ctx context.Context, pause time.Duration) error {
	ended := time.After(pause)
	if !a.IsHealthy() && wait.For(ctx, min(pause, time.Second)) != nil {
		return ctx.Err()
	}
	select {
	case <-ctx.Done():
	case <-ended:
	case <-a.wake:
	}
	return ctx.Err()
}
