package records

import (
	"shardstream/gateway/kinesis"
	"shardstream/gateway/leaders"
	"shardstream/gateway/operation"
	"shardstream/metadata"
	"shardstream/stream"
)

// Behaviour: after the recovery of an offline shard, new records take the offsets of the lost records. A reader
// can't continue after a lost record, because it would skip them. It can't be moved back either, because the KCL
// drops records whose sequence numbers decrease. So it gets an error until an operator rewinds it.

// StartOfReader is like Position, but refuses the sequence number of a record whose offset a recovery has reused.
func StartOfReader(c *operation.Call, t leaders.Target, kind string, number *string, at *kinesis.Timestamp) (stream.Offset, *kinesis.Error) {
	offset, failure := Position(c, t, kind, number, at)
	if failure != nil || number == nil {
		return offset, failure
	}
	n, isExact := stream.ParseExactSequence(*number)
	isCopied := t.Shard.Mirrored && n.Created != metadata.PromotedSecond(t.Shard) // its record is copied again
	lacksTime := n.Behind && n.Arrival <= n.Created                               // as after a rewind
	if isExact && !isCopied && !lacksTime && n.IsOlderThan(offsetsReusedAt(c, t, offset)) {
		return 0, kinesis.SequenceOfLostRecord(*number, stream.ShardName(t.Shard.Number), t.Stream.Name)
	}
	return offset, nil
}

// offsetsReusedAt is like metadata.OffsetsReusedAt. It returns 0 for a time in the future, which a wrong
// clock has recorded, because every new position would seem older.
func offsetsReusedAt(c *operation.Call, t leaders.Target, next stream.Offset) int64 {
	if ms := metadata.OffsetsReusedAt(t.Shard, uint64(next)); ms > 0 && ms <= c.Clock.LatestMs() {
		return ms
	}
	return 0
}
