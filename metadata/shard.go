package metadata

import (
	"cmp"
	"slices"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// HashRange returns the hash keys of a shard.
func HashRange(s *pb.Shard) stream.HashRange {
	r := s.GetRange()
	return stream.HashRange{
		Start: stream.HashKey{Hi: r.GetStartHi(), Lo: r.GetStartLo()},
		End:   stream.HashKey{Hi: r.GetEndHi(), Lo: r.GetEndLo()},
	}
}

// NewHashRange returns the stored form of a range of hash keys.
func NewHashRange(r stream.HashRange) *pb.HashRange {
	return &pb.HashRange{StartHi: r.Start.Hi, StartLo: r.Start.Lo, EndHi: r.End.Hi, EndLo: r.End.Lo}
}

// LeaderNode returns the node of the shard's leader, or "" if it has none. See IsOffline.
func LeaderNode(s *pb.Shard) string {
	for _, r := range s.GetReplicas() {
		if r.Id == s.Leader {
			return r.NodeId
		}
	}
	return ""
}

// IsOffline reports whether a shard needs a leader and has none. Expired shards and the passing
// shards of a reshard need none. Neither does a CREATING shard whose first replicas are not on disk yet.
func IsOffline(s *pb.Shard) bool {
	return s.Leader == 0 && !finished(s) && (IsFormed(s) || s.State != pb.ShardState_SHARD_STATE_CREATING)
}

// IsReadable reports whether clients can list and read a shard. A raft leader of release 1.2.0 expires a closed shard
// as soon as a trim has emptied it. Such a shard reads as empty until its retention period ends.
func IsReadable(c *pb.ClusterInfo, s *pb.Stream, sh *pb.Shard) bool {
	if !isExpired(sh) {
		return sh != nil && IsListed(sh)
	}
	return !sh.Forgotten && sh.ClosedMs < s.GetTrimmedBeforeMs() && sh.ClosedMs >= RetainedSince(c, s, c.GetNowMs())
}

// IsClosedEmpty reports whether a shard was closed without a record, as every intermediate shard is.
// Readers must not ask for its leader.
func IsClosedEmpty(s *pb.Shard) bool {
	return s.State == pb.ShardState_SHARD_STATE_CLOSED && s.FinalOffset == 0
}

// restoredReason is the Reason of the Recovery that a restore adds to a shard. It is stored data.
const restoredReason = "restored from a backup"

// LastRecovery returns the last recovery or restore that chose a copy for a shard, or nil. That copy
// ended at Start. restored reports whether the copy came from a backup.
func LastRecovery(s *pb.Shard) (r *pb.Recovery, restored bool) {
	for _, r := range slices.Backward(s.Recoveries) {
		if r.BehindEnd {
			return r, r.By == "" && r.Reason == restoredReason
		}
	}
	return nil, false
}

// IsFormed reports whether a shard has an in-sync set. A shard gets the set once all its initial
// replicas are on disk, and loses the set when it expires. Only formed shards hold records.
func IsFormed(s *pb.Shard) bool { return len(s.GetInSync()) > 0 }

// IsListed reports whether clients can see a shard, which must be neither
// CREATING nor EXPIRED. Only the metadata may decide this (I17), because
// consumers assume that they have finished a shard that is missing.
func IsListed(s *pb.Shard) bool {
	return s.State != pb.ShardState_SHARD_STATE_CREATING && s.State != pb.ShardState_SHARD_STATE_EXPIRED
}

// CreatedSecond returns the creation time that the shard's sequence numbers contain, in Unix
// seconds.
func CreatedSecond(s *pb.Shard) int64 { return s.CreatedMs / 1000 }

// EndingSequence returns the EndingSequenceNumber of a closed shard. As on AWS, it has the second before the children's
// first second, but never one before the shard's own creation.
func EndingSequence(s *pb.Shard) string {
	created := CreatedSecond(s)
	closed := max((s.ClosedMs+1)/1000-1, created)
	return cmp.Or(s.SourceEnd, stream.EndSequence(s.Number, max(created, s.RenewedS), closed).String())
}

// LiveInSync returns how many in-sync replicas of a shard can confirm records now: their
// nodes are live, and their disks have lost nothing. Puts need MinInSync of them.
func LiveInSync(s *pb.Shard, live map[string]bool) int {
	return CountReplicas(s, func(s *pb.Shard, r *pb.Replica) bool { return live[r.NodeId] && IsIntactMember(s, r) })
}

// IsUnderReplicated reports whether LiveInSync is below the shard's replication factor.
func IsUnderReplicated(s *pb.Shard, live map[string]bool) bool {
	return LiveInSync(s, live) < int(s.ReplicationFactor)
}

func ShardID(s *pb.Shard) stream.ShardID {
	return stream.ShardID{Stream: stream.StreamID(s.StreamId), Number: s.Number}
}
