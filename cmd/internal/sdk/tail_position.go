package sdk

import (
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/internal/values"
	"shardstream/stream"
)

// Position is a position in the terms of the Kinesis API.
type Position struct {
	kind     types.ShardIteratorType
	at       time.Time // for AT_TIMESTAMP
	sequence string    // for AT_SEQUENCE_NUMBER and AFTER_SEQUENCE_NUMBER
	shard    string    // the id of the shard of a user's sequence number
}

// TrimHorizon is before the oldest record, and Latest after the newest one.
var (
	TrimHorizon = Position{kind: types.ShardIteratorTypeTrimHorizon}
	Latest      = Position{kind: types.ShardIteratorTypeLatest}
)

// At returns the position of the first record that arrived at t or later.
func At(t time.Time) Position { return Position{kind: types.ShardIteratorTypeAtTimestamp, at: t} }

// PositionOf converts a position that a user has given.
func PositionOf(p values.StreamPosition) Position {
	switch {
	case p.Oldest:
		return TrimHorizon
	case p.Latest:
		return Latest
	case p.Sequence == "":
		return At(p.At)
	}
	kind := types.ShardIteratorTypeAtSequenceNumber
	if p.After {
		kind = types.ShardIteratorTypeAfterSequenceNumber
	}
	return Position{kind: kind, sequence: p.Sequence, shard: stream.ShardName(p.Number().Shard)}
}

func afterSequence(number string) Position {
	return Position{kind: types.ShardIteratorTypeAfterSequenceNumber, sequence: number}
}

// Time returns the time of a position from At, and otherwise the zero time.
func (p Position) Time() time.Time { return p.at }

// IsSequence reports whether p is a sequence number from PositionOf.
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
