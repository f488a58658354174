package metadata

import (
	"time"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A trim only moves the time of ExpiredBefore. So every reader treats trimmed records as expired, on every
// replica and in the archive (I32).

const (
	// TrimLag is how far a trim must stay behind the cluster's time, because a new record's arrival time can be that far behind.
	TrimLag = time.Second
	// MinMaxBytes is the smallest size limit. A smaller number probably lacks its unit.
	MinMaxBytes = 1 << 20
)

// TrimmedBefore returns the latest cutoff of a stream's trims in Unix ms, or 0. It is an arrival time as readers see it.
func TrimmedBefore(s *pb.Stream) int64 {
	return max(s.GetTrimmedBeforeMs(), s.GetLastTrim().GetBeforeMs())
}

// TrimmedOffset returns the offset below which trims by offsets have deleted a shard's records.
func TrimmedOffset(sh *pb.Shard) uint64 {
	return surviving(sh, sh.GetTrimmed().GetOffset(), sh.GetTrimmed().GetRecoveries())
}

// SizeLimit returns the size limit that is in force for a stream, or 0. If a mirror has inherited its limit below
// FeatureMirrorTrims, the limit waits for the promotion, so that an upgrade deletes nothing.
func SizeLimit(s *pb.Stream) int64 {
	if s.GetMirror() != nil && !s.GetMirror().GetSizeLimited() {
		return 0
	}
	return s.GetMaxBytes()
}

// TrimObstacle returns why nobody may trim a stream or limit its size, or "".
func TrimObstacle(s *pb.Stream) string {
	switch {
	case s.GetProtected():
		return "stream " + s.GetName() + " is protected: an operator can run 'shardstream stream unprotect " + s.GetName() + "'"
	case s.GetMirror() != nil:
		return "stream " + s.GetName() + " is a mirror, which keeps its records for the retention of its source: promote it first"
	}
	return ""
}

// trimmable returns a stream that clients see, or a refusal.
func (d *draft) trimmable(id uint64) (*pb.Stream, *pb.CommandResult) {
	s := d.Stream(id)
	if s == nil || IsLedger(s) || IsDeleted(s) {
		return nil, refuse(stream.NotFound, "the stream no longer exists")
	}
	return s, nil
}

func (d *draft) trimStream(c *pb.TrimStream) *pb.CommandResult {
	s, refusal := d.trimmable(c.GetStreamId())
	switch limit := c.GetForMaxBytes(); {
	case refusal != nil:
		return refusal
	case limit != 0 && limit != s.GetMaxBytes():
		return refuse(stream.Stale, "the size limit of stream %s has changed", s.GetName())
	case (limit == 0 || s.GetMirror() != nil) && TrimObstacle(s) != "":
		return refuse(stream.Invalid, "%s", TrimObstacle(s))
	case c.GetBeforeMs() > d.now-TrimLag.Milliseconds():
		return refuse(stream.Invalid, "a trim needs a time in the past, and the cluster time is %s", time.UnixMilli(d.now).UTC().Format(time.RFC3339))
	case c.GetBeforeMs() > s.GetTrimmedBeforeMs():
		d.editStream(s.GetId()).TrimmedBeforeMs = c.GetBeforeMs()
	}
	return &pb.CommandResult{StreamId: s.GetId()}
}

func (d *draft) setMaxSize(c *pb.SetMaxSize) *pb.CommandResult {
	s, refusal := d.trimmable(c.GetStreamId())
	switch limit := c.GetMaxBytes(); {
	case refusal != nil:
		return refusal
	case limit != 0 && limit < MinMaxBytes:
		return refuse(stream.Invalid, "a size limit must be at least 1 MiB")
	case Tightens(s.GetMaxBytes(), limit) && TrimObstacle(s) != "":
		return refuse(stream.Invalid, "%s", TrimObstacle(s))
	case limit != s.GetMaxBytes():
		d.editStream(s.GetId()).MaxBytes = limit
	}
	return &pb.CommandResult{StreamId: s.GetId()}
}

// Tightens reports whether a new size limit can delete records that the old one keeps. 0 is no limit.
func Tightens(old, limit int64) bool { return limit != 0 && (old == 0 || limit < old) }

// SizeLimited returns the ids of the streams that have a size limit, except deleted ones.
func (s *State) SizeLimited() (ids []uint64) {
	s.each(func(e *entry) {
		if e.stream.GetMaxBytes() > 0 && !IsDeleted(e.stream) {
			ids = append(ids, e.stream.GetId())
		}
	})
	return ids
}
