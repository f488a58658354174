package delivery

import (
	"context"

	"shardstream/gateway/delivery/channels/keys"
	pb "shardstream/proto/shardstream/v1"
)

// Problem explains why a sink rejects some data. It never contains that data.
type Problem struct{ Code, Message string }

// Scanner passes the records of a round to a sink, and writes a dead letter for whatever the sink rejects (D1). A record's
// parts are the user records in it, as in a KPL aggregate or in gzip data. If the sink rejects a record that has parts, it
// gets each part instead. A Scanner is not safe for concurrent use.
type Scanner struct {
	Round  Round
	Format string
	// Add stores a record or a part, unless it has a problem. data is valid only during the call.
	Add         func(data []byte) (*Problem, error)
	DeadLetters DeadLetters
	// LetterSpan is how many offsets share an object of dead letters, and the most letters in one object. The spans count
	// from the range's start, so that all attempts put a letter into the same span (D4).
	LetterSpan uint64

	// Scan adds to Totals, and sets Reason to the message of each dead letter.
	Totals *pb.ChannelTotals
	Reason string

	r       *pb.ChannelRange // the range that Scan reads
	span    uint64           // the first offset of the span of the pending letters
	written int              // objects of that span
	pending []DeadLetter
}

// Scan reads one range.
func (s *Scanner) Scan(ctx context.Context, r *pb.ChannelRange) error {
	s.r, s.span = r, r.Start
	s.written, s.pending = 0, nil
	var read uint64
	for record, err := range s.Round.Read(ctx, r) {
		if err != nil {
			return err
		}
		read++
		s.Totals.BytesIn += uint64(len(record.Data))
		if err := s.addRecord(ctx, &record); err != nil {
			return err
		}
	}
	if s.Round.Plan.GetRedelivery() == 0 {
		s.Totals.Expired += r.End - r.Start - read
	}
	return s.flush(ctx)
}

// addRecord offers a record to the sink as a whole, and then in parts if the sink rejects it. If a redelivery has dead letters
// for only some parts, it offers just those, because the others were delivered.
func (s *Scanner) addRecord(ctx context.Context, record *Record) error {
	if record.Parts != nil {
		return s.addParts(ctx, *record)
	}
	if s.Round.Plan.GetRedelivery() != 0 {
		s.Totals.Retried++
	}
	problem, err := s.Add(record.Data)
	switch {
	case problem == nil:
		s.Totals.Records++
		return err
	case s.Round.Plan.GetKeyVersion() >= keys.SplittingVersion:
		return s.addParts(ctx, *record)
	}
	return s.reject(ctx, record, Part{}, problem)
}

// reject adds a dead letter. It first stores the pending letters if they fill an object, or belong to another span.
func (s *Scanner) reject(ctx context.Context, record *Record, part Part, problem *Problem) error {
	span := record.Offset - (record.Offset-s.r.Start)%s.LetterSpan
	if span != s.span || uint64(len(s.pending)) == s.LetterSpan {
		if err := s.flush(ctx); err != nil {
			return err
		}
	}
	if span != s.span {
		s.span, s.written = span, 0
	}
	s.pending = append(s.pending, DeadLetter{Origin: record.Origin, Offset: record.Offset, Part: part, Code: problem.Code, Message: problem.Message})
	s.Totals.DeadLetters++
	s.Reason = problem.Message
	return nil
}

// flush stores the pending letters as one object.
func (s *Scanner) flush(ctx context.Context) error {
	if len(s.pending) == 0 {
		return nil
	}
	span := &pb.ChannelRange{Shard: s.r.Shard, Start: s.span, End: min(s.r.End, s.span+s.LetterSpan), FirstMs: s.r.FirstMs, Recoveries: s.r.Recoveries}
	err := s.DeadLetters(ctx, span, s.written, s.pending)
	s.pending = nil
	s.written++
	return err
}
