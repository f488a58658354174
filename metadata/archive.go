package metadata

import (
	"math"
	"slices"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// The archive is tiered storage: a bucket to which shard leaders upload their records in chunks. This file records which brokers
// can reach the bucket, and which offsets of each shard are in it.
//
//   - A span is a range of a shard's archived offsets that one cluster wrote in one era (see Era). It stores only its end, and
//     begins where the previous span ends, or at ShardArchive.Start. A recovery of the shard begins a new era, because it can
//     give old offsets to new records.
//   - The marker is an object in the bucket that is named after the archive's id. Unmarked means that no broker has stored it
//     yet.
//   - A stamp is a numbered note that a broker records here, and then writes to the bucket.
//   - A shard's archive is unsure if the bucket may have more than the last span says (see successorArchive). The shard's leader
//     must then look up the real end in the bucket, and report it with Found.

// ArchivedEnd returns the offset below which all records of a shard are archived or expired.
func ArchivedEnd(sh *pb.Shard) uint64 {
	return max(sh.GetArchive().GetStart(), lastSpan(sh.GetArchive()).GetEnd())
}

// ArchivedMs returns a time after which no archived record of a shard arrived, Unix ms.
func ArchivedMs(sh *pb.Shard) int64 { return lastSpan(sh.GetArchive()).GetLastMs() }

// RestoredSize returns the size that a shard's records had for their size limit before a restore wrote them to the log, or nil.
func RestoredSize(sh *pb.Shard) *pb.ArchiveSize {
	if a := sh.GetArchive(); len(a.GetSpans()) == 0 && a.GetSize().GetEnd() > a.GetStart() {
		return a.Size
	}
	return nil
}

func lastSpan(a *pb.ShardArchive) *pb.ArchiveSpan {
	if n := len(a.GetSpans()); n > 0 {
		return a.Spans[n-1]
	}
	return nil
}

// ArchiveIsUnused reports whether another archive may replace the cluster's archive, because no shard
// needs it, and no broker except node has access to it.
func (s *State) ArchiveIsUnused(node string) bool {
	free := !slices.ContainsFunc(s.cluster.GetArchive().GetNodes(), func(n string) bool { return n != node && s.isMember(n) })
	for e := range s.table.all {
		free = free && !slices.ContainsFunc(e.shards, func(sh *pb.Shard) bool { return len(sh.GetArchive().GetSpans()) > 0 })
	}
	return free
}

func (s *State) isMember(node string) bool {
	b := s.Broker(node)
	return b != nil && b.GetState() != pb.BrokerState_BROKER_STATE_GONE
}

// joinArchive records which archive a broker is configured with. An empty id means none.
//
// A broker that names no archive leaves the list of nodes, and one that names the cluster's archive joins it. Another archive
// replaces the cluster's only if that is unused. Each call also drops the removed brokers from the list.
func (d *draft) joinArchive(c *pb.JoinArchive) *pb.CommandResult {
	if res := d.checkIncarnation(c.GetNodeId(), c.GetIncarnation()); res != nil {
		return res
	}
	old, id := d.cluster.GetArchive(), c.GetArchiveId()
	a := &pb.Archive{Id: old.GetId(), Location: old.GetLocation(), Stamps: old.GetStamps()}
	a.Unmarked = old.GetUnmarked() && id == ""
	switch {
	case id == "" && old == nil:
		return &pb.CommandResult{}
	case id == "" || id == old.GetId():
		isSelfOrGone := func(n string) bool { return n == c.GetNodeId() || !d.isMember(n) }
		a.Nodes = slices.DeleteFunc(slices.Clone(old.GetNodes()), isSelfOrGone)
	case d.ArchiveIsUnused(c.GetNodeId()):
		a.Id, a.Location = id, c.GetLocation()
	default:
		return refuse(stream.Stale, "the cluster already has the archive %s", old.GetLocation())
	}
	if id != "" {
		a.Nodes = append(a.Nodes, c.GetNodeId())
		slices.Sort(a.Nodes)
	}
	d.editCluster().Archive = a
	return &pb.CommandResult{}
}

// StampOf returns a node's newest stamp, or nil.
func StampOf(c *pb.ClusterInfo, node string) *pb.ArchiveStamp {
	for _, s := range c.GetArchive().GetStamps() {
		if s.GetNodeId() == node {
			return s
		}
	}
	return nil
}

// stampArchive records a stamp before the bucket has it. So a stamp that only the bucket has comes from
// another copy of the cluster (T4).
func (d *draft) stampArchive(c *pb.StampArchive) *pb.CommandResult {
	stamp, old := c.GetStamp(), d.cluster.GetArchive()
	if res := d.checkIncarnation(stamp.GetNodeId(), c.GetIncarnation()); res != nil {
		return res
	}
	previous := StampOf(d.cluster, stamp.GetNodeId())
	if !slices.Contains(old.GetNodes(), stamp.GetNodeId()) || stamp.GetNumber() != previous.GetNumber()+1 {
		return refuse(stream.Stale, "broker %q has left the archive, or has a newer stamp", stamp.GetNodeId())
	}
	others := slices.DeleteFunc(slices.Clone(old.GetStamps()), func(s *pb.ArchiveStamp) bool { return s == previous })
	d.editCluster().Archive = &pb.Archive{
		Id: old.GetId(), Location: c.GetLocation(), Nodes: old.GetNodes(), Stamps: append(others, stamp),
	}
	return &pb.CommandResult{}
}

// AcceptLossCommand is the command that ends the errors for a lost chunk. Only those errors name it,
// because gateways of releases 1.0.0 and 1.1.0 recognise them by it.
const AcceptLossCommand = "shardstream archive give-up"

// giveUpChunks records the loss of archived ranges. The leader must measure the shard's archive again.
func (d *draft) giveUpChunks(c *pb.GiveUpChunks) *pb.CommandResult {
	for _, lost := range c.GetRanges() {
		sh := d.Shard(lost.GetStreamId(), lost.GetShard())
		old := sh.GetArchive()
		if lost.GetStart() >= lost.GetEnd() || lost.GetEnd() > ArchivedEnd(sh) {
			return refuse(stream.Stale, "the offsets [%d,%d) of shard %d/%d are not archived",
				lost.GetStart(), lost.GetEnd(), lost.GetStreamId(), lost.GetShard())
		}
		if given, until := IsLossAccepted(sh, lost.GetStart()); given && until >= lost.GetEnd() {
			continue // the command is a repeat
		}
		sh = d.editShard(sh.GetStreamId(), sh.GetNumber())
		sh.Archive = &pb.ShardArchive{Start: old.GetStart(), FirstMs: old.GetFirstMs(), Spans: old.GetSpans(), Unsure: old.GetUnsure()}
		sh.Recoveries = append(slices.Clip(sh.GetRecoveries()), &pb.Recovery{
			AtMs: d.now, By: c.GetBy(), Start: lost.GetStart(), End: lost.GetEnd(), Reason: c.GetReason(), Archived: true,
		})
		d.noteLoss(sh)
	}
	return &pb.CommandResult{}
}

// IsLossAccepted reports whether an operator has given up the archived record at an offset. The answer also
// holds for the later offsets below until.
func IsLossAccepted(sh *pb.Shard, o uint64) (given bool, until uint64) {
	until = math.MaxUint64
	for _, r := range sh.GetRecoveries() {
		switch {
		case !r.GetArchived() || r.GetEnd() <= o:
		case r.GetStart() <= o:
			return true, r.GetEnd()
		default:
			until = min(until, r.GetStart())
		}
	}
	return false, until
}

// RecordsIn returns the number of offsets in [from, to) whose records no operator has given up in the archive.
func RecordsIn(sh *pb.Shard, from, to uint64) (n uint64) {
	for from < to {
		given, until := IsLossAccepted(sh, from)
		until = min(until, to)
		if !given {
			n += until - from
		}
		from = until
	}
	return n
}

// archiveShards applies the changes that shards' leaders report. A refused item does not fail the command.
func (d *draft) archiveShards(c *pb.ArchiveShards) *pb.CommandResult {
	if res := d.checkIncarnation(c.GetNodeId(), c.GetIncarnation()); res != nil {
		return res
	}
	if a := d.cluster.GetArchive(); a == nil || a.GetId() != c.GetArchiveId() {
		return refuse(stream.Stale, "the cluster has another archive")
	}
	return applyItems(c.GetChanges(), func(change *pb.ArchiveChange) stream.Kind { return d.archiveShard(c.GetNodeId(), change) })
}

// archiveShard records that a shard's leader has uploaded the offsets [From, To), and that the records below Start have expired.
// It checks the epoch, so every later leader has the change in its metadata before it leads (T1). An unsure archive accepts only
// a change with Found, and any other archive only a change without it.
func (d *draft) archiveShard(node string, c *pb.ArchiveChange) stream.Kind {
	sh := d.Shard(c.GetStreamId(), c.GetShard())
	old := sh.GetArchive()
	end := max(ArchivedEnd(sh), c.GetStart())
	switch {
	case sh == nil:
		return stream.NotFound
	case IsLedger(d.Stream(c.GetStreamId())):
		return stream.Invalid
	case sh.GetEpoch() != c.GetEpoch(), LeaderNode(sh) != node, old.GetUnsure() != c.GetFound():
		return stream.Stale
	case c.GetFrom() > end:
		return stream.Gap
	}
	a := &pb.ShardArchive{Start: old.GetStart(), FirstMs: old.GetFirstMs(), Spans: slices.Clone(old.GetSpans())}
	if c.GetStart() >= a.Start {
		a.Start, a.FirstMs = c.GetStart(), c.GetFirstMs()
		a.Size = c.GetSize()
	}
	if c.GetTo() > end {
		span := &pb.ArchiveSpan{ClusterId: d.cluster.GetId(), Era: Era(sh), End: c.GetTo(), LastMs: max(c.GetLastMs(), ArchivedMs(sh))}
		last := lastSpan(old)
		continuesLast := last.GetClusterId() == span.ClusterId && last.GetEra() == span.Era
		// Extend the last span instead of adding one. Found offsets were written by that span's cluster in that span's era.
		if c.GetFound() || continuesLast {
			span.ClusterId, span.Era = last.GetClusterId(), last.GetEra()
			a.Spans = a.Spans[:len(a.Spans)-1]
		}
		a.Spans = append(a.Spans, span)
	}
	// Drop the spans that have expired entirely or are empty.
	from := a.Start
	a.Spans = slices.DeleteFunc(a.Spans, func(s *pb.ArchiveSpan) bool {
		empty := s.GetEnd() <= from
		from = max(from, s.GetEnd())
		return empty
	})
	// The version stays, because the compare-and-sets of replication do not depend on the archive.
	sh = copyShard(sh)
	sh.Archive = a
	d.putShard(sh)
	return 0
}

// successorArchive marks a shard's archive as unsure in a cluster that continues a lost one. The previous
// cluster may have archived and trimmed more records than this metadata knows, and they must not count as expired.
func (d *draft) successorArchive(sh *pb.Shard, ledger bool, r SuccessorConfig) {
	old := sh.GetArchive()
	switch {
	case r.Restored != nil:
		sh.Archive = r.Archived[stream.ShardID{Stream: stream.StreamID(sh.GetStreamId()), Number: sh.GetNumber()}]
	case d.cluster.GetArchive() == nil && RestoredSize(sh) != nil: // the field holds only that size, which stays
	case ledger || d.cluster.GetArchive() == nil:
		sh.Archive = nil
	case !old.GetUnsure():
		// This span is empty. It names the previous cluster and era, under which the leader must search the bucket for further
		// chunks.
		next := &pb.ArchiveSpan{ClusterId: d.before.cluster.GetId(), Era: Era(sh), End: ArchivedEnd(sh), LastMs: ArchivedMs(sh)}
		spans := append(slices.Clip(old.GetSpans()), next)
		sh.Archive = &pb.ShardArchive{Start: old.GetStart(), FirstMs: old.GetFirstMs(), Spans: spans, Unsure: true}
	}
}
