package metadata

import (
	"slices"

	pb "shardstream/proto/shardstream/v1"
)

// retentionGraceMs lets a range that is as long as the retention period count as complete, although its start has
// expired while the request was on its way.
const retentionGraceMs = 5000

// TimeRange selects records by their arrival times in Unix ms, including both ends.
type TimeRange struct {
	FromMs int64    // 0 means the oldest record, whichever that is
	ToMs   int64    // math.MaxInt64 means no end
	Shards []uint32 // empty means all
}

// DeletedBefore tells a reader whether retention or trims may have deleted records of its time range. If so, it returns the
// arrival time before which the stream's records are deleted, and otherwise 0.
//
// The arrival times of deleted records are unknown. So a shard counts if it was taking records during the deleted part of the
// range, and has had any record deleted. The metadata knows that for expired and forgotten shards. For the others, DeletedBefore
// calls hasLostAny, which asks their leaders whether any of these shards has had a record deleted.
func (m *View) DeletedBefore(v *Stream, r TimeRange, nowMs int64, hasLostAny func([]*pb.Shard) bool) int64 {
	cutoff := func(atMs int64) int64 { return max(ExpiredBefore(m.Cluster, v.Stream, atMs), TrimmedBefore(v.Stream)) }
	lastMs := min(r.ToMs, cutoff(nowMs-retentionGraceMs)-1) // of the deleted part
	if r.FromMs <= 0 || r.FromMs > lastMs {
		return 0
	}
	hasForgotten := len(r.Shards) == 0 && v.GetForgottenMs() >= r.FromMs && v.GetCreatedMs() <= lastMs
	candidates := slices.DeleteFunc(slices.Clone(v.Shards), func(sh *pb.Shard) bool {
		isSelected := len(r.Shards) == 0 || slices.Contains(r.Shards, sh.GetNumber())
		return !isSelected || !mayHaveRecords(sh, r.FromMs, lastMs)
	})
	if hasForgotten || slices.ContainsFunc(candidates, isExpired) || (len(candidates) > 0 && hasLostAny(candidates)) {
		return cutoff(nowMs)
	}
	return 0
}

// mayHaveRecords reports whether a shard may have taken records that arrived between two times.
func mayHaveRecords(sh *pb.Shard, fromMs, toMs int64) bool {
	switch {
	case sh.GetState() == pb.ShardState_SHARD_STATE_CREATING, EndsAt(sh, 0), sh.GetCreatedMs() > toMs:
		return false
	case !hasEnd(sh) && !isExpired(sh):
		return true
	case sh.GetLastArrivalMs() != 0:
		return sh.GetLastArrivalMs() >= fromMs
	}
	return sh.GetClosedMs() == 0 || sh.GetClosedMs() >= fromMs
}
