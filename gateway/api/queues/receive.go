package queues

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"time"

	"shardstream/gateway/access/kms"
	"shardstream/gateway/access/permission"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/api/records"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/kinesis/address"
	"shardstream/gateway/transport"
	"shardstream/internal/wait"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Behaviour: a receive answers as soon as one record is visible, or with an empty list after
// WaitTimeSeconds (9). It returns up to Limit (10) records and 10 MiB, or one larger record.
//   - If the gateway stops, waiting receives get an empty list. If the queue is deleted, they get
//     ResourceNotFoundException.
//   - If the gateway can read only some of the granted records, it answers with those. If it can
//     read none, it tries other records until the wait ends, and then fails. An error of the key
//     service fails the call at once.

const (
	defaultLimit       = 10
	defaultWaitSeconds = 9
	maxAnswerBytes     = 10 << 20

	// After its wait, a receive has answerGrace to answer and then returnGrace to return grants. The
	// Java SDK gives up 10 s after the longest wait.
	answerGrace = 4 * time.Second
	returnGrace = time.Second
	// minWait is the time that a new queue leader has to find the records of a lost answer.
	minWait = 250 * time.Millisecond
	// unreadablePause is how long a receive keeps grants if it could read none of them. Otherwise
	// waiting receives would pass an unreadable record around as fast as the ledger commits.
	unreadablePause = 100 * time.Millisecond
)

// poll is a running receive.
type poll struct {
	queueCall
	cache      *cache
	limit      uint32
	visibility time.Duration
	until      time.Time // the end of the wait
	attemptID  []byte
	attempt    uint64 // the number of the latest call to the queue leader

	client  context.Context // ends when the client disconnects
	waiting context.Context // also ends when the gateway stops
}

// receive writes the answer to c.Out itself, because the records' memory stays reserved until then.
func receive(c *operation.Call, cache *cache, in *kinesis.ReceiveQueueRecordsInput) *kinesis.Error {
	until := time.Now().Add(time.Duration(cmp.Or(operation.Deref(in.WaitTimeSeconds), defaultWaitSeconds)) * time.Second)
	c.Within(c.Client, until.Add(answerGrace))
	q, failure := c.ServingQueue(*in.QueueARN)
	if failure != nil {
		return failure
	}
	p := &poll{
		queueCall: newQueueCall(c, q), cache: cache, until: until, limit: uint32(cmp.Or(operation.Deref(in.Limit), defaultLimit)),
		visibility: time.Duration(q.Ledger.Queue.VisibilityS) * time.Second,
	}
	if in.VisibilityTimeoutSeconds != nil {
		p.visibility = time.Duration(*in.VisibilityTimeoutSeconds) * time.Second
	}
	// A call that is going to fail must not take records.
	if failure := c.Payer().ChargeRead(0); failure != nil {
		return failure
	}
	if err := c.Keys.Check(c.Context(), q.Metadata, q.Source, q.Source.DataKey); err != nil {
		return p.fail(err)
	}
	p.attemptID, p.attempt = attemptOf(c)

	client, end := c.BeginLongPoll()
	defer end()
	waiting, cancel := context.WithCancel(client)
	defer cancel()
	defer context.AfterFunc(c.Draining, cancel)()
	p.client, p.waiting = client, waiting
	return p.run()
}

// attemptOf returns the id that all attempts of the client's call share, and a number above those of its earlier attempts. The
// queue leader gives the records of an attempt to a later attempt with the same id, because the earlier response was lost. The id
// includes the access key, so that nobody can take over the records of another caller.
//
// The SDK's attempt is in the upper 32 bits of the number. The lower bits count this request's calls to the queue leader.
func attemptOf(c *operation.Call) (id []byte, number uint64) {
	invocation, attempt := records.InvocationOf(c)
	if attempt == 0 {
		return bytes.Clone(c.ID[:]), 0
	}
	sum := sha256.Sum256(append(invocation[:], string(c.Op)+" "+c.Owner...))
	return sum[:16], uint64(attempt) << 32
}

// run asks for grants until it can read a granted record or the wait ends, and writes the response.
func (p *poll) run() *kinesis.Error {
	var unreadable error
	for {
		deliveries, err := p.grant()
		if err != nil && p.waiting.Err() == nil {
			return p.fail(err)
		}
		if len(deliveries) == 0 {
			unreadable = nil
			break
		}
		a := p.collect(deliveries)
		if len(a.records) > 0 {
			return p.answer(a)
		}
		var pause time.Duration
		unreadable = a.err
		if unreadable != nil {
			pause = unreadablePause
		}
		// Give the records back by the end of their visibility timeout. After that, another receive could get them, and this
		// delivery would count towards MaxReceiveCount. The rest of the pause follows afterwards.
		_ = wait.For(p.waiting, min(pause, p.visibility))
		p.giveBack(a.rest, answerGrace)
		_ = wait.For(p.waiting, pause-p.visibility)
		if _, ofKey := errors.AsType[*kms.Error](unreadable); ofKey || p.waiting.Err() != nil || time.Until(p.until) <= 0 {
			break
		}
	}
	if unreadable != nil && p.waiting.Err() == nil {
		return p.fail(unreadable)
	}
	p.Out = kinesis.AppendOutput(p.Out, p.Format, &kinesis.ReceiveQueueRecordsOutput{})
	return nil
}

// grant waits at the queue leader. Each call has a higher attempt number, and so takes over the
// records of an earlier call whose answer was lost.
func (p *poll) grant() ([]*pb.Delivery, error) {
	p.Within(p.waiting, p.until.Add(answerGrace))
	var response *pb.ReceiveResponse
	err := p.atQueueLeader(func(ctx context.Context, data pb.DataClient) (_ pb.ErrorKind, _ string, err error) {
		p.attempt++
		response, err = data.Receive(ctx, &pb.ReceiveRequest{
			Ledger: p.ledger, Dead: p.dead, Limit: p.limit, VisibilityMs: uint32(p.visibility.Milliseconds()),
			WaitMs:  uint32(max(minWait, time.Until(p.until)).Milliseconds() + 1),
			Attempt: &pb.Attempt{Id: p.attemptID, Number: p.attempt},
		})
		return response.GetError(), response.GetDetail(), err
	})
	return response.GetDeliveries(), err
}

// collected is the result of reading one grant's records.
type collected struct {
	records  []kinesis.QueueRecord
	receipts []*pb.Receipt    // of records
	bytes    int              // of the records' data and keys; reserved from ReadMemory.Receives
	rest     []*pb.Settlement // for the other deliveries
	err      error            // why the first unreadable record is unreadable
}

// leave notes that a delivery goes back to the queue.
func (a *collected) leave(r *pb.Receipt) {
	a.rest = append(a.rest, &pb.Settlement{Action: pb.Settlement_ACTION_RETURN, Receipt: r})
}

var errBusy = stream.Errorf(stream.Throttled, "gateway.receive", "no memory for the records of queues")

// collect reads the granted records. It copies them, so that an answer does not keep whole batches in
// memory.
func (p *poll) collect(deliveries []*pb.Delivery) *collected {
	q, err := p.current()
	if err != nil {
		return &collected{err: err}
	}
	a := &collected{records: make([]kinesis.QueueRecord, 0, len(deliveries)), receipts: make([]*pb.Receipt, 0, len(deliveries))}
	r := finder{poll: p, queue: q, source: p.Reader(q.Source.Name)}
	signer, limit := newSigner(q, p.dead), r.source.ReadLimit(maxAnswerBytes)
	full := false
	for _, d := range deliveries {
		if full {
			a.leave(d.Receipt)
			continue
		}
		found, goneTo, err := r.find(d)
		size := len(found.Data) + len(found.PartitionKey)
		switch {
		case err != nil:
			a.err = cmp.Or(a.err, err)
			a.leave(d.Receipt)
		case goneTo > 0:
			a.rest = append(a.rest, &pb.Settlement{Action: pb.Settlement_ACTION_GONE, Receipt: d.Receipt, GoneTo: uint64(goneTo)})
		case len(a.records) > 0 && a.bytes+size > limit, !p.ReadMemory.Receives.For(p.Owner).TryAcquire(int64(size)):
			full, a.err = true, cmp.Or[error](a.err, errBusy)
			a.leave(d.Receipt)
		default:
			record := kinesis.QueueRecord{
				ReceiptHandle: signer.handle(d.Receipt), RecordId: recordID(q.Metadata.Cluster.Id, found.batch, found.offset),
				Data: bytes.Clone(found.Data), ApproximateArrivalTimestamp: kinesis.Timestamp(found.batch.Origin(found.offset).ArrivalMs),
				FirstReceiveTimestamp: kinesis.Timestamp(d.FirstReceivedMs), ReceiveCount: int32(d.Count),
			}
			if len(found.PartitionKey) > 0 {
				record.PartitionKey = new(string(found.PartitionKey))
			}
			a.records, a.receipts, a.bytes = append(a.records, record), append(a.receipts, d.Receipt), a.bytes+size
		}
	}
	return a
}

// answer writes the records to p.Out, or returns them to the queue. Once they are in p.Out, they may
// reach the client even if the transport fails.
func (p *poll) answer(a *collected) *kinesis.Error {
	defer p.ReadMemory.Receives.For(p.Owner).Release(int64(a.bytes))
	p.giveBack(a.rest, returnGrace)
	p.Within(p.client, p.until.Add(answerGrace))
	p.Out = transport.GetBuffer(0)
	// The estimate allows for base64 and for the other members of each record.
	failure := p.Reserve(a.bytes*4/3 + len(a.records)*300)
	var source string
	if failure == nil {
		source, failure = p.checkRights()
	}
	if failure == nil && p.client.Err() == nil {
		err := p.Reader(source).Pay(p.client, a.bytes)
		if err == nil {
			p.Out = kinesis.AppendOutput(p.Out, p.Format, &kinesis.ReceiveQueueRecordsOutput{QueueRecords: a.records})
			return nil
		}
		failure = p.Fail(err, operation.Subject{})
	}
	a.rest = nil
	for _, r := range a.receipts {
		a.leave(r)
	}
	p.giveBack(a.rest, answerGrace)
	p.Out = kinesis.AppendOutput(p.Out, p.Format, &kinesis.ReceiveQueueRecordsOutput{})
	return failure
}

// checkRights returns the name of the queue's stream, if the caller may still receive its records.
func (p *poll) checkRights() (source string, _ *kinesis.Error) {
	q, err := p.current()
	if err != nil {
		return "", p.fail(err)
	}
	queue := permission.ResourceRef{Stream: address.Stream{Name: q.Source.Name, Account: q.Account}, Queue: q.ID}
	return q.Source.Name, p.Reauthorize(queue, q.Metadata)
}

// giveBack settles deliveries that the client does not get, even if the client has disconnected. If
// that fails, the records come back after their visibility timeout.
func (p *poll) giveBack(settlements []*pb.Settlement, timeout time.Duration) {
	if len(settlements) == 0 {
		return
	}
	p.Within(context.Background(), time.Now().Add(min(timeout, time.Until(p.until)+answerGrace+returnGrace)))
	if _, err := p.settle(settlements); err != nil {
		p.Log.Debug("cannot return records to their queue", "queue", p.address.ID, "request", p.RequestID(), "error", err)
	}
}
