package lag

import (
	words "shardstream/internal/text"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// Three things remove a stream's oldest records: its retention period, a trim (a deletion of all records before a time), and
// its size limit, which works through automatic trims. If a consumer has lost records, the advice depends on which it was.

// Cause names what removes a stream's records. It is a label of a metric.
type Cause string

const (
	ByRetention   Cause = "retention"
	ByTrim        Cause = "trim"
	BySizeLimit   Cause = "size-limit"
	ByTrimOrLimit Cause = "trim-or-size-limit" // the metadata of an old trim does not tell them apart
)

// Removal describes what has last removed records from a stream. The zero value stands for the retention period.
type Removal struct {
	cause  Cause
	stream *pb.Stream // nil in the zero value
}

// LastRemoval returns what has removed a stream's newest removed records. s may be nil.
func LastRemoval(m *metadata.View, s *metadata.Stream) Removal {
	if s == nil {
		return Removal{}
	}
	// Expiry and trims each remove the records before a cutoff time, so the later cutoff has removed the newest records.
	// Time during which the cluster was down does not count towards the retention period.
	expiredBeforeMs := max(0, metadata.SubtractUptime(m.Cluster, m.Cluster.GetNowMs(), metadata.Retention(s.Stream)))
	trimmedBeforeMs := metadata.TrimmedBefore(s.Stream)
	// s.ExpiredBeforeMs is the cutoff of an earlier, shorter retention period.
	expiryIsLater := trimmedBeforeMs <= expiredBeforeMs || trimmedBeforeMs < s.ExpiredBeforeMs
	switch {
	case expiryIsLater:
		return Removal{ByRetention, s.Stream}
	case s.LastTrim.GetForMaxBytes() > 0:
		return Removal{BySizeLimit, s.Stream}
	case s.LastTrim == nil && s.MaxBytes > 0: // an old release made the trim, and stored no reason
		return Removal{ByTrimOrLimit, s.Stream}
	}
	return Removal{ByTrim, s.Stream}
}

// explain returns what a consumer has lost to the removal, and what an operator can do about it.
func (r Removal) explain(l loss) wording {
	lostTo := "has lost " + l.amount + " " + l.when + ", most recently to "
	prevent := "to prevent further loss, " + l.catchUp + ", or "
	switch r.cause {
	case ByTrim:
		return wording{
			what: lostTo + "a trim of the records before " + words.Time(metadata.TrimmedBefore(r.stream)),
			do:   "a trim can't be undone; before the next one, " + l.catchUp,
		}
	case BySizeLimit:
		return wording{lostTo + "the stream's size limit of " + words.Bytes(r.stream.LastTrim.ForMaxBytes), prevent + raiseLimit(r.stream)}
	case ByTrimOrLimit:
		return wording{lostTo + "a trim or the stream's size limit", prevent + raiseLimit(r.stream)}
	}
	return wording{"has lost " + l.amount + " that expired or became unreadable " + l.when, prevent + "raise the stream's retention"}
}

func raiseLimit(s *pb.Stream) string {
	return "raise the limit with 'shardstream stream retention " + s.Name + " --max-size SIZE'"
}
