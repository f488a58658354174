package lag

import (
	"context"
	"slices"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// This file relates applications to a stream that comes back from a backup, whose shards may end before their checkpoints.

// ApplicationsBeyond returns the applications that have passed the end of a shard which is open in a stream's backup.
// name is the stream's name before any deletion.
func (c Cluster) ApplicationsBeyond(ctx context.Context, name string, backedUp *metadata.Stream) (names []string, err error) {
	apps, err := c.applications(ctx, Filter{})
	for _, a := range apps {
		isBeyond := func(l shardLease) bool { return l.isBeyond(backedUp) }
		if a.stream == nil && a.mayHaveRead(name, backedUp) && slices.ContainsFunc(a.leases, isBeyond) {
			names = append(names, a.name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), err
}

// isBeyond reports whether a lease is for a later shard than a stream has, or has finished one of its open shards.
func (l shardLease) isBeyond(s *metadata.Stream) bool {
	shard := s.Shard(l.shard)
	if shard == nil || shard.State == pb.ShardState_SHARD_STATE_CREATING {
		return true
	}
	return l.checkpoint == shardEnd && metadata.IsListed(shard) && shard.State != pb.ShardState_SHARD_STATE_CLOSED
}

// mayHaveRead reports whether nothing ties an application to another stream.
func (a *application) mayHaveRead(name string, s *metadata.Stream) bool {
	for _, named := range []string{a.streamName, a.table.GetTags()[StreamTag]} {
		if named != "" {
			return named == name
		}
	}
	if remembered := a.table.GetSettings()[streamSetting]; remembered != "" {
		return remembered == streamIdentity(name, s.CreatedMs)
	}
	isForeign := func(l shardLease) bool {
		if l.isBeyond(s) {
			return l.hasSequence() && l.sequence.Created < s.CreatedMs/1000
		}
		return !l.fits(s)
	}
	return !slices.ContainsFunc(a.leases, isForeign)
}

// withoutRestoredCopies drops each stream that was restored under another name, if its original is among the streams too.
// Both have the same sequence numbers.
func withoutRestoredCopies(m *metadata.View, names []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		original := m.StreamByName(name).GetRestore().GetStreamName()
		return original != name && slices.Contains(names, original)
	})
}
