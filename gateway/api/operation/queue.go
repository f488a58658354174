package operation

import (
	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/kinesis/address"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Queue is a queue as one view of the metadata shows it.
type Queue struct {
	address.Queue
	Metadata *metadata.View
	Ledger   *metadata.Stream // has the queue's status, and its settings in Ledger.Queue
	Source   *metadata.Stream // the stream whose records the queue delivers
}

// FindQueue returns the queue, in any state, and whether it exists.
func FindQueue(m *metadata.View, a address.Queue) (Queue, bool) {
	ledger, source, exists := a.Find(m)
	return Queue{Queue: a, Metadata: m, Ledger: ledger, Source: source}, exists
}

// Serves reports whether the queue's status allows record operations.
func (q Queue) Serves() bool {
	return q.Ledger.Status == pb.StreamStatus_STREAM_STATUS_ACTIVE || q.Ledger.Status == pb.StreamStatus_STREAM_STATUS_UPDATING
}

// Target returns the only shard of the ledger. Its leader is the queue leader.
func (q Queue) Target() leaders.Target {
	return leaders.Target{Metadata: q.Metadata, Stream: q.Ledger, Shard: q.Ledger.Shard(0), Account: q.Account}
}

// LocateQueue returns the queue that a control operation names, from up-to-date metadata.
func (c *Call) LocateQueue(arn string) (Queue, *kinesis.Error) {
	a, ok := address.ParseQueue(arn)
	if !ok {
		return Queue{}, kinesis.ForeignARN(arn)
	}
	m, failure := c.Linearizable()
	if failure != nil {
		return Queue{}, failure
	}
	q, ok := FindQueue(m, a)
	if !ok {
		return Queue{}, a.NotFound()
	}
	return q, nil
}

// ServingQueue returns the queue that a record operation names. It uses the cached metadata, but
// refuses a call only if up-to-date metadata shows that the queue does not serve.
func (c *Call) ServingQueue(arn string) (Queue, *kinesis.Error) {
	if a, ok := address.ParseQueue(arn); ok {
		if q, ok := FindQueue(c.Metacache.Load(), a); ok && q.Serves() {
			return q, nil
		}
	}
	q, failure := c.LocateQueue(arn)
	if failure == nil && !q.Serves() {
		return Queue{}, q.NotFound()
	}
	return q, failure
}

// NewQueueID returns an id with 85 random bits, and notes it for the audit log.
func (c *Call) NewQueueID() string {
	c.audited.newQueueID = address.NewQueueID()
	return c.audited.newQueueID
}

// QueueRefused returns AWS's error for a refused command about a queue's ledger, or nil if the
// command succeeded.
func (c *Call) QueueRefused(q Queue, r *pb.CommandResult) *kinesis.Error {
	switch stream.Kind(r.Error) {
	case stream.NotFound:
		return q.NotFound()
	case stream.WrongState:
		return kinesis.QueueState(q.Ledger.Queue.Name, q.Account, StatusName(r.Status))
	}
	return c.Refused(r, Subject{Name: q.Ledger.Name, Account: q.Account})
}
