package mirrorcheck

import (
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// countExpiredGaps returns how many of a mirror's gaps are no longer within its retained records. It ignores the cluster's
// downtime, which keeps records beyond their retention period.
func countExpiredGaps(v *metadata.Stream, status *pb.MirrorStatus, nowMs int64) (count uint64) {
	horizonMs := max(metadata.ExpiredBefore(nil, v.Stream, nowMs), metadata.TrimmedBefore(v.Stream))
	listed := status.GetLastGaps()
	for _, gap := range listed {
		trimmed := metadata.TrimmedOffset(v.Shard(gap.Shard))
		isTrimmed := trimmed > 0 && trimmed >= gap.Offset
		if gap.AtMs < horizonMs || isTrimmed {
			count++
		}
	}
	if len(listed) > 0 && listed[0].AtMs < horizonMs { // the gaps that the status no longer lists were found even earlier
		count += status.Gaps - min(status.Gaps, uint64(len(listed)))
	}
	return count
}
