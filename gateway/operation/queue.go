package operation

import (
	"crypto/rand"
	"strings"

	"shardstream/gateway/kinesis"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// QueueAddress identifies the queue that a request names by its ARN.
type QueueAddress struct{ ID, Account string }

// ParseQueueARN parses arn:PARTITION:kinesis:REGION:ACCOUNT:queue/ID. It ignores the partition and
// the region.
func ParseQueueARN(arn string) (a QueueAddress, ok bool) {
	a.ID, a.Account, ok = CutARN(arn, "queue/")
	return a, ok
}

func (a QueueAddress) ARN(region string) string {
	return stream.ARN("kinesis", region, a.Account, "queue/"+a.ID)
}

func (a QueueAddress) NotFound() *kinesis.Error { return kinesis.QueueNotFound(a.ID, a.Account) }

// Queue is a queue as one view of the metadata shows it.
type Queue struct {
	QueueAddress
	Metadata *metadata.View
	Ledger   *metadata.Stream // has the queue's status, and its settings in Ledger.Queue
	Source   *metadata.Stream // the stream whose records the queue delivers
}

// Find returns the queue, in any state, and whether it exists.
func (a QueueAddress) Find(m *metadata.View) (Queue, bool) {
	ledger := m.StreamByName(metadata.LedgerName(a.ID))
	if ledger == nil || a.Account != m.Cluster.GetAccountId() {
		return Queue{}, false
	}
	source := m.Stream(ledger.Queue.GetStreamId())
	return Queue{QueueAddress: a, Metadata: m, Ledger: ledger, Source: source}, source != nil
}

// Serves reports whether the queue's status allows record operations.
func (q Queue) Serves() bool {
	return q.Ledger.Status == pb.StreamStatus_STREAM_STATUS_ACTIVE || q.Ledger.Status == pb.StreamStatus_STREAM_STATUS_UPDATING
}

// Target returns the only shard of the ledger. Its leader is the queue leader.
func (q Queue) Target() Target {
	return Target{Metadata: q.Metadata, Stream: q.Ledger, Shard: q.Ledger.Shard(0), Account: q.Account}
}

// LocateQueue returns the queue that a control operation names, from up-to-date metadata.
func (c *Call) LocateQueue(arn string) (Queue, *kinesis.Error) {
	a, ok := ParseQueueARN(arn)
	if !ok {
		return Queue{}, kinesis.ForeignARN(arn)
	}
	m, failure := c.Linearizable()
	if failure != nil {
		return Queue{}, failure
	}
	q, ok := a.Find(m)
	if !ok {
		return Queue{}, a.NotFound()
	}
	return q, nil
}

// ServingQueue returns the queue that a record operation names. It uses the cached metadata, but
// refuses a call only if up-to-date metadata shows that the queue does not serve.
func (c *Call) ServingQueue(arn string) (Queue, *kinesis.Error) {
	if a, ok := ParseQueueARN(arn); ok {
		if q, ok := a.Find(c.Metacache.Load()); ok && q.Serves() {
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
	c.newQueueID = strings.ToLower(rand.Text()[:17])
	return c.newQueueID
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
