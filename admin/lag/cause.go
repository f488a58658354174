package lag

import (
	"time"

	words "shardstream/internal/text"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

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
	stream *pb.Stream
}

// LastRemoval returns the removal that has the latest cutoff. s may be nil.
func LastRemoval(m *metadata.View, s *metadata.Stream) Removal {
	if s == nil {
		return Removal{}
	}
	expiredMs := metadata.SubtractUptime(m.Cluster, m.Cluster.GetNowMs(), time.Duration(s.RetentionHours)*time.Hour)
	switch {
	case metadata.TrimmedBefore(s.Stream) <= max(0, expiredMs), metadata.TrimmedBefore(s.Stream) < s.ExpiredBeforeMs:
		return Removal{ByRetention, s.Stream}
	case s.LastTrim.GetForMaxBytes() > 0:
		return Removal{BySizeLimit, s.Stream}
	case s.LastTrim == nil && s.MaxBytes > 0:
		return Removal{ByTrimOrLimit, s.Stream}
	}
	return Removal{ByTrim, s.Stream}
}

// loss returns the trouble of a consumer that has lost an amount of records. when completes the sentence, as in "before
// delivery". catchUp says how the consumer can keep up.
func (r Removal) loss(amount, when, catchUp string) Trouble {
	what, do := "has lost "+amount+" "+when+", most recently to ", "to prevent further loss, "+catchUp
	switch r.cause {
	case ByTrim:
		what += "a trim of the records before " + words.Time(metadata.TrimmedBefore(r.stream))
		do = "a trim can't be undone; before the next one, " + catchUp
	case BySizeLimit:
		what += "the stream's size limit of " + words.Bytes(r.stream.LastTrim.ForMaxBytes)
		do += ", or " + raiseLimit(r.stream)
	case ByTrimOrLimit:
		what += "a trim or the stream's size limit"
		do += ", or " + raiseLimit(r.stream)
	default:
		what = "has lost " + amount + " that expired or became unreadable " + when
		do += ", or raise the stream's retention"
	}
	return Trouble{Expired, what, do}
}

func raiseLimit(s *pb.Stream) string {
	return "raise the limit with 'shardstream stream retention " + s.Name + " --max-size SIZE'"
}
