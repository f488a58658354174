package metadata

import (
	"cmp"
	"slices"
	"time"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A trim deletes the records of a stream that arrived before a given time. A user requests it, or the Raft leader proposes it to
// enforce a size limit. It has two forms:
//
//   - A trim by time raises Stream.TrimmedBeforeMs, which ExpiredBefore takes into account.
//   - A trim by offsets raises each shard's TrimmedOffset. It is needed among the records that a mirror or a restore has copied.
//     Readers see the original arrival time of such a record, but logs and the archive know only the time of the copy.
//
// Either way, every reader treats trimmed records as expired, on every replica and in the archive (I32).

const (
	// TrimLag is how far a trim must stay behind the cluster's time, because a new record's arrival time can be that far behind.
	TrimLag = time.Second
	// MinMaxBytes is the smallest size limit. A smaller number probably lacks its unit.
	MinMaxBytes = 1 << 20
	// MaxSourceSkewMs is how far the clock of a mirror's source may differ from this cluster's.
	MaxSourceSkewMs = 5 * 60_000
)

// TrimmedBefore returns the latest cutoff of a stream's trims in Unix ms, or 0. It is an arrival time as readers see it.
func TrimmedBefore(s *pb.Stream) int64 {
	return max(s.GetTrimmedBeforeMs(), s.GetLastTrim().GetBeforeMs())
}

// TrimmedOffset returns the offset below which trims by offsets have deleted a shard's records.
func TrimmedOffset(sh *pb.Shard) uint64 {
	return PositionOf(sh.GetTrimmed()).surviving(sh)
}

// TrimmedCopyBefore returns the sequence number of the record before an offset, if a trim has ended with that copied record, or
// else "". The record can't be read any more, and a caller needs its number to tell whether it had seen all the trimmed records.
func TrimmedCopyBefore(sh *pb.Shard, offset uint64) string {
	if offset != sh.GetTrimmed().GetOffset() || offset != TrimmedOffset(sh) {
		return ""
	}
	return sh.GetTrimmed().GetLastCopy()
}

// TrimmedAfter returns how many records after a sequence number trims have deleted from a mirrored shard. Whether there
// are any is exact. Their number is an estimate if the counters in between are not consecutive, as those of AWS are not.
func TrimmedAfter(sh *pb.Shard, n stream.SequenceNumber) uint64 {
	last, err := stream.ParseSequence(sh.GetTrimmed().GetLastCopy())
	meansOldest := n.Counter == 0 && !n.Behind // whichever record that is
	if err != nil || meansOldest || cmp.Or(cmp.Compare(n.Created, last.Created), cmp.Compare(n.Counter, last.Counter)) >= 0 {
		return 0
	}
	between := last.Counter - min(last.Counter, n.Counter)
	return min(max(1, between), TrimmedOffset(sh))
}

// DeletableEnd returns the offset below which brokers may free the space of records that trims by offsets have deleted.
// A mirror continues from its last copied record, so the record before TrimmedOffset stays stored during the copy (M1).
func DeletableEnd(sh *pb.Shard) uint64 {
	end := TrimmedOffset(sh)
	if end > 0 && TakesCopies(sh) && !hasEnd(sh) {
		return end - 1
	}
	return end
}

// SizeLimit returns the size limit that is in force for a stream, or 0. If a mirror has inherited its limit below
// FeatureMirrorTrims, the limit waits for the promotion, so that an upgrade deletes nothing.
func SizeLimit(s *pb.Stream) int64 {
	if s.GetMirror() != nil && !s.GetMirror().GetSizeLimited() {
		return 0
	}
	return s.GetMaxBytes()
}

// CopiesReach reports whether a shard may have copied records that arrived or were copied at or after a time. If not,
// the times in its log select the same records as those that readers see.
func CopiesReach(sh *pb.Shard, ms int64) bool {
	switch {
	case !sh.GetMirrored() || !IsListed(sh):
		return false
	case sh.GetPromoted():
		return ms <= PromotedSecond(sh)*1000+MaxSourceSkewMs
	}
	return sh.GetState() != pb.ShardState_SHARD_STATE_CLOSED || ms <= sh.GetClosedMs()+MaxSourceSkewMs
}

// NeedsTrimOffsets reports whether a trim at a time must name the offset in each of a stream's shards.
func NeedsTrimOffsets(shards []*pb.Shard, beforeMs int64) bool {
	return slices.ContainsFunc(shards, func(sh *pb.Shard) bool { return CopiesReach(sh, beforeMs) })
}

// TrimObstacle returns why nobody may trim a stream or lower its size limit, or "".
func (s *State) TrimObstacle(of *pb.Stream) string {
	switch name := of.GetName(); {
	case of.GetProtected():
		return "stream " + name + " is protected: an operator can run 'shardstream stream unprotect " + name + "'"
	case of.GetMirror() != nil && !s.AllHave(FeatureMirrorTrims):
		return "stream " + name + " is a mirror, which can't be trimmed " + UntilUpgraded
	}
	return ""
}

// ShortensProtected reports whether a retention period would delete records that a protected stream keeps. Proposers check
// it, because existing Raft logs have such changes, and must replay to the same state.
func ShortensProtected(s *pb.Stream, hours uint32) bool {
	return s.GetProtected() && hours < s.GetRetentionHours()
}

// trimmable returns a stream that clients see, or a refusal.
func (d *draft) trimmable(id uint64) (*pb.Stream, *pb.CommandResult) {
	s := d.Stream(id)
	if s == nil || IsLedger(s) || IsDeleted(s) {
		return nil, refuse(stream.NotFound, "the stream no longer exists")
	}
	if IsRestoring(s) {
		return nil, wrongState(s)
	}
	return s, nil
}

// trimStream applies a trim. A trim for a size limit names that limit, and is refused if the limit has changed since. It ignores
// TrimObstacle, which setMaxSize has checked when the limit was set. LastTrim records the cutoff and the cause of a trim of
// either form.
func (d *draft) trimStream(c *pb.TrimStream) *pb.CommandResult {
	s, refusal := d.trimmable(c.GetStreamId())
	hasMoved := false
	switch limit := c.GetForMaxBytes(); {
	case refusal != nil:
		return refusal
	case limit != 0 && limit != SizeLimit(s):
		return refuse(stream.Stale, "the size limit of stream %s has changed", s.GetName())
	case limit == 0 && d.TrimObstacle(s) != "":
		return refuse(stream.Invalid, "%s", d.TrimObstacle(s))
	case c.GetBeforeMs() > d.now-TrimLag.Milliseconds():
		return refuse(stream.Invalid, "a trim needs a time in the past, and the cluster time is %s", time.UnixMilli(d.now).UTC().Format(time.RFC3339))
	case len(c.GetOffsets()) > 0:
		hasMoved = d.trimShards(c)
	case d.AllHave(FeatureMirrorTrims) && NeedsTrimOffsets(d.Shards(s.GetId()), c.GetBeforeMs()):
		return refuse(stream.Invalid, "the trim has not located its time in the shards of stream %s: try again", s.GetName())
	case c.GetBeforeMs() > s.GetTrimmedBeforeMs():
		d.editStream(s.GetId()).TrimmedBeforeMs = c.GetBeforeMs()
		hasMoved = true
	}
	if d.AllHave(FeatureMirrorTrims) && (hasMoved || c.GetBeforeMs() > TrimmedBefore(s)) {
		d.editStream(s.GetId()).LastTrim = &pb.LastTrim{BeforeMs: max(c.GetBeforeMs(), TrimmedBefore(s)), ForMaxBytes: c.GetForMaxBytes()}
	}
	return &pb.CommandResult{StreamId: s.GetId()}
}

// trimShards applies a trim's offsets, and reports whether the start of any shard has moved.
func (d *draft) trimShards(c *pb.TrimStream) (hasMoved bool) {
	for _, sh := range d.Shards(c.GetStreamId()) {
		to := c.GetOffsets()[sh.GetNumber()]
		if IsListed(sh) && PositionOf(to).surviving(sh) > TrimmedOffset(sh) {
			sh = copyShard(sh) // the version stays, because replication does not depend on trims
			sh.Trimmed = to
			d.putShard(sh)
			hasMoved = true
		}
	}
	return hasMoved
}

// setMaxSize sets a stream's size limit; 0 removes it. A mirror can have an inherited limit that is not in force (see SizeLimit).
// Setting a limit puts it in force, so the check compares with the limit in force, and not with the stored one.
func (d *draft) setMaxSize(c *pb.SetMaxSize) *pb.CommandResult {
	s, refusal := d.trimmable(c.GetStreamId())
	old, limit := s.GetMaxBytes(), c.GetMaxBytes()
	limitsMirror := s.GetMirror() != nil && d.AllHave(FeatureMirrorTrims)
	if limitsMirror {
		old = SizeLimit(s)
	}
	switch {
	case refusal != nil:
		return refusal
	case limit != 0 && limit < MinMaxBytes:
		return refuse(stream.Invalid, "a size limit must be at least 1 MiB")
	case Tightens(old, limit) && d.TrimObstacle(s) != "":
		return refuse(stream.Invalid, "%s", d.TrimObstacle(s))
	case limit != s.GetMaxBytes():
		d.editStream(s.GetId()).MaxBytes = limit
	}
	if limitsMirror {
		d.editMirror(s.GetId()).SizeLimited = limit != 0
	}
	return &pb.CommandResult{StreamId: s.GetId()}
}

// Tightens reports whether a new size limit can delete records that the old one keeps. 0 is no limit.
func Tightens(old, limit int64) bool { return limit != 0 && (old == 0 || limit < old) }

// SizeLimited returns the ids of the streams that have a size limit in force, except deleted ones.
func (s *State) SizeLimited() (ids []uint64) {
	for e := range s.table.all {
		if SizeLimit(e.stream) > 0 && !IsDeleted(e.stream) {
			ids = append(ids, e.stream.GetId())
		}
	}
	return ids
}
