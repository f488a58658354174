package sdk

import (
	"errors"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/stream"
)

// Position is where Tail starts to read a shard.
type Position struct {
	kind     types.ShardIteratorType
	at       time.Time // for AT_TIMESTAMP
	sequence string    // for AT_SEQUENCE_NUMBER and AFTER_SEQUENCE_NUMBER
	shard    string    // the id of the shard of AT_SEQUENCE_NUMBER
}

// TrimHorizon is before the oldest record, and Latest after the newest one.
var (
	TrimHorizon = Position{kind: types.ShardIteratorTypeTrimHorizon}
	Latest      = Position{kind: types.ShardIteratorTypeLatest}
)

// At returns the position of the first record that arrived at t or later.
func At(t time.Time) Position { return Position{kind: types.ShardIteratorTypeAtTimestamp, at: t} }

// AtSequence returns the position of the record with a sequence number. The number names its shard.
func AtSequence(number string) (Position, error) {
	parsed, err := stream.ParseSequence(number)
	if err != nil || parsed.Version == 0 {
		return Position{}, errors.New("this is not a sequence number: copy all of its 56 digits")
	}
	return Position{kind: types.ShardIteratorTypeAtSequenceNumber, sequence: number, shard: stream.ShardName(parsed.Shard)}, nil
}

func afterSequence(number string) Position {
	return Position{kind: types.ShardIteratorTypeAfterSequenceNumber, sequence: number}
}

// Time returns the time of a position from At, and otherwise the zero time.
func (p Position) Time() time.Time { return p.at }

// IsSequence reports whether p comes from AtSequence.
func (p Position) IsSequence() bool { return p.shard != "" }

// ForChannel returns p as the value of a channel's tag delivery.FromTag, or "" for Latest.
func (p Position) ForChannel() string {
	switch p.kind {
	case types.ShardIteratorTypeTrimHorizon:
		return "trim-horizon"
	case types.ShardIteratorTypeAtTimestamp:
		return p.at.UTC().Format(time.RFC3339Nano)
	}
	return ""
}

// ForQueue returns p as the starting position of a queue.
func (p Position) ForQueue() *types.QueueStartingPosition {
	start := &types.QueueStartingPosition{Type: types.QueueStartingPositionType(p.kind)}
	if p.kind == types.ShardIteratorTypeAtTimestamp {
		start.Timestamp = &p.at
	}
	return start
}
