package values

import (
	"errors"
	"strings"
	"time"

	"shardstream/stream"
)

// StreamPosition is a place in a stream. Exactly one of Oldest, Latest, At and Sequence is set.
type StreamPosition struct {
	Oldest, Latest bool
	At             time.Time
	// Sequence is a valid sequence number, which also identifies a shard.
	Sequence string
	// After means that the position follows the record of Sequence.
	After bool
}

// Position reads the oldest record (trim-horizon, earliest), the end (latest), a Time, or a SequencePosition.
func Position(s string, now time.Time) (StreamPosition, error) {
	switch Word(s) {
	case "trim-horizon", "trimhorizon", "earliest", "oldest", "start", "beginning":
		return StreamPosition{Oldest: true}, nil
	case "latest", "newest", "end":
		return StreamPosition{Latest: true}, nil
	}
	if IsSequence(s) {
		return SequencePosition(s)
	}
	at, err := Time(s, now)
	if err == errTime {
		err = errors.New("want trim-horizon, latest, or " + timeForms)
	}
	return StreamPosition{At: at}, err
}

// AfterPrefix precedes a sequence number whose own record is excluded.
const AfterPrefix = "after:"

// IsSequence reports whether s is meant as a SequencePosition: it has AfterPrefix, or more digits than any Unix time.
func IsSequence(s string) bool {
	number, after := cutAfter(s)
	return after || (len(number) > 20 && strings.Trim(number, "0123456789") == "")
}

// SequencePosition reads a sequence number, with or without AfterPrefix.
func SequencePosition(s string) (StreamPosition, error) {
	number, after := cutAfter(s)
	parsed, err := stream.ParseSequence(number)
	if err != nil || parsed.Version == 0 {
		return StreamPosition{}, errors.New("this is not a sequence number: copy all of its 56 digits")
	}
	return StreamPosition{Sequence: number, After: after}, nil
}

func cutAfter(s string) (number string, after bool) {
	number, after = strings.CutPrefix(strings.ToLower(strings.TrimSpace(s)), AfterPrefix)
	return strings.TrimSpace(number), after
}

// Number returns the fields of Sequence.
func (p StreamPosition) Number() stream.SequenceNumber {
	parsed, _ := stream.ParseSequence(p.Sequence)
	return parsed.SequenceNumber
}
