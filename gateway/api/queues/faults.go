package queues

import (
	"shardstream/gateway/api/operation/faults"
	pb "shardstream/proto/shardstream/v1"
)

// injectRedeliveries applies the fault Redeliver: some acknowledgements succeed, but give their records back to the queue. Such a
// delivery does not count towards MaxReceiveCount, so the fault never turns a finished record into a dead letter.
func (c queueCall) injectRedeliveries(streamName string, settlements []*pb.Settlement) {
	active := c.Config.Faults.OfStream(streamName)
	if active == nil || c.dead {
		return
	}
	hasStruck := false
	for _, s := range settlements {
		record := faults.Record{Queue: c.ledger, Shard: s.Receipt.Shard, Offset: s.Receipt.Offset}
		if s.Action == pb.Settlement_ACTION_ACKNOWLEDGE && active.Repeats(record) {
			s.Action, hasStruck = pb.Settlement_ACTION_RETURN, true
		}
	}
	if hasStruck {
		active.Count(faults.Redeliver)
	}
}
