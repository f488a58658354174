package queues

import (
	"shardstream/gateway/api/operation/faults"
	pb "shardstream/proto/shardstream/v1"
)

// injectRedeliveries makes some acknowledgements hand their records back instead, and still succeed. That delivery does not count
// (Q5), so the fault makes no dead letter of a record that a worker has finished.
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
