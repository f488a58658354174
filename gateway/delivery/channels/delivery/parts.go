package delivery

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"

	"shardstream/gateway/delivery/channels/keys"
	"shardstream/internal/payload"
	"shardstream/stream"
)

// Dead letters name parts by their numbers, so the rules in this file must never change for an existing keys.Version.
//
// The plan of a round selects a version of the rules. In every version, a record that the sink accepts is delivered whole. For
// a record that the sink rejects:
//   - Version 1 makes one dead letter of the whole record.
//   - Version 2 (keys.SplittingVersion) splits a KPL aggregate into its user records and, in the format JSON, a user record
//     into its JSON values. It offers each of these parts to the sink. It does not recognize gzip data.
//   - Version 3 (keys.Version) also decompresses gzip data. It omits an aggregate that the KPL has sent again to another shard
//     (payload.Content.IsResent), because the other copy is delivered.
//
// A redelivery of version 3 can read dead letters that version 2 has written, so both must number the parts alike.

// Part names a part of a record. The zero value names the whole record.
type Part struct {
	// Number counts the user records of an aggregate and their JSON values, from 1. It ignores what gzip data contains,
	// so it is the same in all versions.
	Number uint32
	// Value counts the values within gzip data, from 1. It is 0 for other parts.
	Value uint32
}

// Compare orders parts as their record has them.
func (p Part) Compare(q Part) int {
	return cmp.Or(cmp.Compare(p.Number, q.Number), cmp.Compare(p.Value, q.Value))
}

var badGzip = &Problem{
	Code:    "INVALID_GZIP",
	Message: fmt.Sprintf("The record's gzip data is corrupt, or decompresses to more than %d MiB.", payload.MaxDelivered>>20),
}

// decodes reports whether the round's rules are at least those of version 3.
func (s *Scanner) decodes() bool { return s.Round.Plan.GetKeyVersion() >= keys.Version }

func (s *Scanner) expectsJSON() bool { return s.Format == "JSON" }

// addParts passes the parts of a record to the sink. If record.Parts is set, it passes only those.
// It takes a copy, so that the records without parts need no allocation.
func (s *Scanner) addParts(ctx context.Context, record Record) error {
	stored := record.Stored
	if !s.decodes() {
		stored.Shard = stream.HashRange{} // earlier versions deliver resent aggregates
	}
	content := payload.Open(stored)
	if content.IsResent() {
		s.Totals.Retried += uint64(len(record.Parts)) // the other copy has its own dead letters
		return nil
	}
	var next uint32 // the number of the next part
	if content.IsAggregate() || s.valuesOf(record.Data) != nil {
		next = 1
	}
	for user := range content.Parts {
		add := s.addValues
		if s.decodes() && payload.IsGzip(user.Data) {
			add = s.addGzip
		}
		count, err := add(ctx, &record, user, next)
		if err != nil {
			return err
		}
		next += count
	}
	return nil
}

// valuesOf returns nil if data is a single part.
func (s *Scanner) valuesOf(data []byte) iter.Seq[[]byte] {
	if !s.expectsJSON() {
		return nil
	}
	return payload.JSONValues(data)
}

// addValues adds a user record without decompressing it, and returns how many numbers it takes from first on.
func (s *Scanner) addValues(ctx context.Context, record *Record, user payload.UserRecord, first uint32) (count uint32, _ error) {
	values := s.valuesOf(user.Data)
	if values == nil {
		return 1, s.addIfDue(ctx, record, Part{Number: first}, user.Data)
	}
	for value := range values {
		if err := s.addIfDue(ctx, record, Part{Number: first + count}, value); err != nil {
			return 0, err
		}
		count++
	}
	return count, nil
}

// addGzip is like addValues for gzip data, whose content it decompresses. Each value in the content is the part {first, n}.
//
// The data takes as many numbers as version 2 gives it, so that the parts after it keep their numbers. That is usually one. But
// gzip can store text uncompressed, and version 2 then splits the raw bytes into lines, and may deliver some of them. If a
// redelivery has set record.Parts, the dead letters for these numbers decide what happens:
//   - If all have one, nothing was delivered, so the whole content is added.
//   - If only some have one, the other lines were delivered. Only the failed lines are added, without decompression.
//   - If none has one, only those values of the content are added that have their own dead letters.
func (s *Scanner) addGzip(ctx context.Context, record *Record, user payload.UserRecord, first uint32) (count uint32, _ error) {
	count = 1
	if lines := s.valuesOf(user.Data); lines != nil { // gzip stores some text uncompressed, and version 2 splits that
		count = 0
		for range lines {
			count++
		}
	}
	var failedCompressed uint32 // in a round that did not decompress them
	for number := range count {
		if record.hasFailed(Part{Number: first + number}) {
			failedCompressed++
		}
	}
	add := s.addIfDue
	switch {
	case failedCompressed == count:
		s.Totals.Retried += uint64(count)
		add = s.addPart
	case failedCompressed > 0: // that round has delivered some lines, which decompressing would repeat (D12)
		return s.addValues(ctx, record, user, first)
	case record.Parts != nil && !record.hasFailedWithin(first):
		return count, nil
	}
	decoder := payload.Decoder{MaxGzip: payload.MaxDelivered, SplitJSON: s.expectsJSON()}
	for u := range decoder.Expand(user) {
		part := Part{Number: first, Value: u.Value + 1}
		if !u.Gzip {
			if record.hasFailed(part) {
				s.Totals.Retried++
			}
			return count, s.reject(ctx, record, part, badGzip)
		}
		if err := add(ctx, record, part, u.Data); err != nil {
			return 0, err
		}
	}
	return count, nil
}

// addIfDue adds a part, unless a redelivery has no dead letter for it.
func (s *Scanner) addIfDue(ctx context.Context, record *Record, part Part, data []byte) error {
	if record.Parts != nil {
		if !record.hasFailed(part) {
			return nil
		}
		s.Totals.Retried++
	}
	return s.addPart(ctx, record, part, data)
}

func (s *Scanner) addPart(ctx context.Context, record *Record, part Part, data []byte) error {
	problem, err := s.Add(data)
	if problem != nil {
		return s.reject(ctx, record, part, problem)
	}
	s.Totals.Records++
	return err
}

// hasFailed reports whether a part has a dead letter. It is false outside a redelivery.
func (r *Record) hasFailed(part Part) bool {
	_, found := slices.BinarySearchFunc(r.Parts, part, Part.Compare)
	return found
}

// hasFailedWithin reports whether a value within the gzip data of a part has a dead letter.
func (r *Record) hasFailedWithin(number uint32) bool {
	i, _ := slices.BinarySearchFunc(r.Parts, Part{Number: number, Value: 1}, Part.Compare)
	return i < len(r.Parts) && r.Parts[i].Number == number
}
