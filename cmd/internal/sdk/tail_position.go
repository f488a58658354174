package sdk

import (
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/internal/values"
	"shardstream/stream"
)

// TrimHorizon is before the oldest record, and Latest after the newest one.
var (
	TrimHorizon = values.StreamPosition{Oldest: true}
	Latest      = values.StreamPosition{Latest: true}
)

// StartOf returns the API's type for a position, and its timestamp if it has one. Iterators, queues and mappings share the types' names.
func StartOf(p values.StreamPosition) (types.ShardIteratorType, *time.Time) {
	switch {
	case p.Oldest:
		return types.ShardIteratorTypeTrimHorizon, nil
	case p.Latest:
		return types.ShardIteratorTypeLatest, nil
	case p.Sequence == "":
		return types.ShardIteratorTypeAtTimestamp, &p.At
	case p.After:
		return types.ShardIteratorTypeAfterSequenceNumber, nil
	}
	return types.ShardIteratorTypeAtSequenceNumber, nil
}

func afterSequence(number string) values.StreamPosition {
	return values.StreamPosition{Sequence: number, After: true}
}

// shardOf returns the id of the shard that a position's sequence number names, or "".
func shardOf(p values.StreamPosition) string {
	if p.Sequence == "" {
		return ""
	}
	return stream.ShardName(p.Number().Shard)
}
