package queues

import (
	"context"
	"strings"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/kinesis/address"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// queueCall is a call of a record operation.
type queueCall struct {
	*operation.Call
	// address and ledger identify the queue. The call keeps no view of the metadata, because each of
	// many long polls could keep another view in memory.
	address address.Queue
	ledger  uint64
	dead    bool // the operation is about dead letters
}

func newQueueCall(c *operation.Call, q operation.Queue) queueCall {
	return queueCall{Call: c, address: q.Queue, ledger: q.Ledger.Id, dead: strings.Contains(string(c.Op), "DeadLetter")}
}

var errDeleted = stream.Errorf(stream.NotFound, "gateway.queue", "the queue was deleted")

// current returns the queue from the metacache, or errDeleted. The metacache has already shown that the
// queue serves, so lag cannot cause the error.
func (c queueCall) current() (operation.Queue, error) {
	q, ok := operation.FindQueue(c.Metacache.Load(), c.address)
	if !ok || !q.Serves() {
		return q, errDeleted
	}
	return q, nil
}

// atQueueLeader works like Call.AtLeader, but returns errDeleted as soon as the queue is DELETING.
func (c queueCall) atQueueLeader(f func(context.Context, pb.DataClient) (pb.ErrorKind, string, error)) error {
	backoff := c.Leaders.Backoff(c.ledger)
	for {
		q, err := c.current()
		if err != nil {
			return err
		}
		err = c.OnceAtLeader(q.Metadata, stream.ShardID{Stream: stream.StreamID(c.ledger)}, f)
		if operation.KindOf(err) == stream.NotFound {
			// Either the leader's or the gateway's metadata lags.
			if _, err = c.Metacache.Linearizable(c.Context()); err == nil {
				err = stream.Errorf(stream.Stale, "gateway.queue", "the leader does not know queue %s", c.address.ID)
			}
		}
		kind := operation.KindOf(err)
		if !leaders.MayRetry(kind) || c.Client.Err() != nil || !backoff.Wait(c.Context(), c.Metacache.Load(), kind) {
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
