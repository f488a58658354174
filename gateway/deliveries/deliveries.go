// Package deliveries serves the seven record operations of queues. The queue leader decides who gets
// which record. This package reads the records from their shards, and issues and checks handles.
//
// The gateway returns a grant only if the client certainly did not get the record (Q5). It reports a
// record as gone only if the shard's leader or the metadata has said so (Q1).
package deliveries

import (
	"context"
	"strings"

	"shardstream/gateway/kinesis"
	"shardstream/gateway/operation"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Operations returns the record operations of queues.
func Operations() operation.Table {
	cache := newCache(maxCacheBytes)
	return operation.Table{
		kinesis.ReceiveQueueRecords: operation.Typed(func(c *operation.Call, in *kinesis.ReceiveQueueRecordsInput) (*operation.Empty, *kinesis.Error) {
			return nil, receive(c, cache, in)
		}),
		kinesis.ReceiveDeadLetterQueueRecords: operation.Typed(func(c *operation.Call, in *kinesis.ReceiveDeadLetterQueueRecordsInput) (*operation.Empty, *kinesis.Error) {
			return nil, receive(c, cache, (*kinesis.ReceiveQueueRecordsInput)(in))
		}),
		kinesis.AcknowledgeQueueRecords: operation.Typed(func(c *operation.Call, in *kinesis.AcknowledgeQueueRecordsInput) (*results, *kinesis.Error) {
			return settleEntries(c, *in.QueueARN, pb.Settlement_ACTION_ACKNOWLEDGE, plainEntries(in.Entries))
		}),
		kinesis.AcknowledgeDeadLetterQueueRecords: operation.Typed(func(c *operation.Call, in *kinesis.AcknowledgeDeadLetterQueueRecordsInput) (*results, *kinesis.Error) {
			return settleEntries(c, *in.QueueARN, pb.Settlement_ACTION_ACKNOWLEDGE, plainEntries(in.Entries))
		}),
		kinesis.RestoreDeadLetterQueueRecords: operation.Typed(func(c *operation.Call, in *kinesis.RestoreDeadLetterQueueRecordsInput) (*results, *kinesis.Error) {
			return settleEntries(c, *in.QueueARN, pb.Settlement_ACTION_RESTORE, plainEntries(in.Entries))
		}),
		kinesis.UpdateQueueRecordsVisibility: operation.Typed(func(c *operation.Call, in *kinesis.UpdateQueueRecordsVisibilityInput) (*results, *kinesis.Error) {
			return settleEntries(c, *in.QueueARN, pb.Settlement_ACTION_HIDE, in.Entries)
		}),
		kinesis.UpdateDeadLetterQueueRecordsVisibility: operation.Typed(func(c *operation.Call, in *kinesis.UpdateDeadLetterQueueRecordsVisibilityInput) (*results, *kinesis.Error) {
			return settleEntries(c, *in.QueueARN, pb.Settlement_ACTION_HIDE, in.Entries)
		}),
	}
}

// queueCall is a call of a record operation.
type queueCall struct {
	*operation.Call
	// address and ledger identify the queue. The call keeps no view of the metadata, because each of
	// many long polls could keep another view in memory.
	address operation.QueueAddress
	ledger  uint64
	dead    bool // the operation is about dead letters
}

func newQueueCall(c *operation.Call, q operation.Queue) queueCall {
	return queueCall{Call: c, address: q.QueueAddress, ledger: q.Ledger.Id, dead: strings.Contains(string(c.Op), "DeadLetter")}
}

var errDeleted = stream.Errorf(stream.NotFound, "gateway.queue", "the queue was deleted")

// current returns the queue from the mirror, or errDeleted. The mirror has already shown that the
// queue serves, so lag cannot cause the error.
func (c queueCall) current() (operation.Queue, error) {
	q, ok := c.address.Find(c.Mirror.Load())
	if !ok || !q.Serves() {
		return q, errDeleted
	}
	return q, nil
}

// atQueueLeader works like Call.AtLeader, but returns errDeleted as soon as the queue is DELETING.
func (c queueCall) atQueueLeader(f func(context.Context, pb.DataClient) (pb.ErrorKind, string, error)) error {
	patience := operation.Patience{Call: c.Call, Stream: c.ledger}
	for {
		q, err := c.current()
		if err != nil {
			return err
		}
		err = c.OnceAtLeader(q.Metadata, stream.ShardID{Stream: stream.StreamID(c.ledger)}, f)
		if operation.KindOf(err) == stream.NotFound {
			// Either the leader's or the gateway's metadata lags.
			if _, err = c.Mirror.Linearizable(c.Context()); err == nil {
				err = stream.Errorf(stream.Stale, "gateway.queue", "the leader does not know queue %s", c.address.ID)
			}
		}
		if kind := operation.KindOf(err); !operation.MayRetry(kind) || c.Client.Err() != nil || !patience.Wait(c.Mirror.Load(), kind) {
			return err
		}
	}
}

func (c queueCall) fail(err error) *kinesis.Error {
	q, deleted := c.current()
	if deleted != nil {
		return c.address.NotFound()
	}
	return c.Fail(err, operation.Subject{Name: q.Source.Name, Account: q.Account})
}
