// Package queues serves the operations of queues. It uses these terms:
//   - In the metadata, a queue is its ledger: an internal stream with one shard. That shard's leader is the queue leader, which
//     decides who gets which record.
//   - A grant is the queue leader's response to a receive. It has deliveries, each of which names a record by a receipt but has
//     no data. This package reads the records from their shards.
//   - A handle is a signed receipt, which the client gets with the record.
//   - A settlement tells the queue leader what to do with a delivery, such as to acknowledge it or to take it back.
//
// The gateway gives a delivery back only if the client certainly did not get the record, because that delivery then does not
// count towards MaxReceiveCount. It reports a record as gone only if the shard leader or the metadata has said so, because the
// queue then skips the record permanently.
package queues

import (
	"cmp"
	"slices"

	"shardstream/gateway/access/permission"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/kinesis/address"
	"shardstream/gateway/kinesis/token"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// Operations returns the operations of queues, which share a cache of records.
func Operations(cacheBytes int) operation.Table {
	cache := newCache(cacheBytes)
	return operation.Table{
		kinesis.CreateQueue:   operation.Typed(createQueue),
		kinesis.DeleteQueue:   operation.Typed(deleteQueue),
		kinesis.DescribeQueue: operation.Typed(describeQueue),
		kinesis.ListQueues:    operation.Typed(listQueues),
		kinesis.UpdateQueue:   operation.Typed(updateQueue),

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

// Behaviour: DescribeQueue describes a queue in any state, with all defaults. While the queue is
// CREATING, its StartingPosition is the caller's. Later it has the time of the effective start.

func describeQueue(c *operation.Call, in *kinesis.DescribeQueueInput) (*kinesis.DescribeQueueOutput, *kinesis.Error) {
	q, failure := c.LocateQueue(*in.QueueARN)
	if failure != nil {
		return nil, failure
	}
	out := &kinesis.DescribeQueueOutput{QueueDescription: describe(c, q.Queue, q.Source, q.Ledger.Stream)}
	if wantsBacklog(c) && q.Serves() {
		return withBacklog(c, q, out)
	}
	return out, nil
}

// describe returns a queue's description. source is the stream that the queue reads, and ledger holds the queue's settings.
func describe(c *operation.Call, a address.Queue, source *metadata.Stream, ledger *pb.Stream) *kinesis.QueueDescription {
	q := ledger.Queue
	start := &kinesis.QueueStartingPosition{Type: new(q.Position)}
	switch {
	case ledger.Status == pb.StreamStatus_STREAM_STATUS_CREATING:
		if q.Position == kinesis.QueueStartingPositionTypeAtTimestamp {
			start.Timestamp = new(kinesis.Timestamp(q.PositionMs))
		}
	case q.Position == kinesis.QueueStartingPositionTypeLatest:
		start.Timestamp = new(kinesis.Timestamp(ledger.CreatedMs))
	default:
		start.Timestamp = new(kinesis.Timestamp(max(q.PositionMs, q.HorizonMs)))
	}
	dead := &kinesis.DeadLetterConfiguration{TargetType: new(kinesis.TargetTypeNone)}
	if q.MaxReceives > 0 {
		dead.TargetType, dead.MaxReceiveCount = new(kinesis.TargetTypeBuiltIn), new(int32(q.MaxReceives))
	}
	return &kinesis.QueueDescription{
		QueueName: q.Name, QueueARN: a.ARN(c.Region()), QueueStatus: operation.StatusName(ledger.Status),
		QueueCreationTimestamp:  kinesis.Timestamp(ledger.CreatedMs),
		StreamConfigurationList: []kinesis.QueueStreamConfiguration{{StreamARN: new(source.ARN(c.Region(), a.Account)), StartingPosition: start}},
		QueueAttributes:         &kinesis.QueueAttributes{VisibilityTimeoutSeconds: new(int32(q.VisibilityS)), DeadLetterConfiguration: dead},
	}
}

// Behaviour: UpdateQueue changes the given attributes of an ACTIVE queue. They take effect at once,
// and the queue is UPDATING for TransitionDelay.

func updateQueue(c *operation.Call, in *kinesis.UpdateQueueInput) (*kinesis.UpdateQueueOutput, *kinesis.Error) {
	set, failure := settings(*in.QueueAttributes)
	if failure != nil {
		return nil, failure
	}
	q, failure := c.LocateQueue(*in.QueueARN)
	if failure != nil {
		return nil, failure
	}
	r, err := c.Metacache.Propose(c.Context(), &pb.Command{Op: &pb.Command_UpdateStream{UpdateStream: &pb.UpdateStream{
		StreamId: q.Ledger.Id, TransitionAfterMs: c.TransitionEnd(), Change: &pb.UpdateStream_SetQueue{SetQueue: set},
	}}})
	if err != nil {
		return nil, c.Fail(err, operation.Subject{Name: q.Ledger.Name, Account: q.Account})
	}
	if failure := c.QueueRefused(q, r); failure != nil {
		return nil, failure
	}
	ledger := &pb.Stream{Queue: metadata.WithSettings(q.Ledger.Queue, set), CreatedMs: q.Ledger.CreatedMs, Status: pb.StreamStatus_STREAM_STATUS_UPDATING}
	return &kinesis.UpdateQueueOutput{QueueDescription: describe(c, q.Queue, q.Source, ledger)}, nil
}

// settings converts a request's attributes to a change, which leaves the absent ones as they are.
func settings(a kinesis.QueueAttributes) (*pb.SetQueue, *kinesis.Error) {
	set := &pb.SetQueue{}
	if a.VisibilityTimeoutSeconds != nil {
		set.VisibilityS = new(uint32(*a.VisibilityTimeoutSeconds))
	}
	switch dead := a.DeadLetterConfiguration; {
	case dead == nil:
	case *dead.TargetType == kinesis.TargetTypeNone:
		set.MaxReceives = new(uint32(0))
	case dead.MaxReceiveCount == nil:
		return nil, kinesis.Validation("MaxReceiveCount is required with TargetType BUILT_IN.")
	default:
		set.MaxReceives = new(uint32(*dead.MaxReceiveCount))
	}
	return set, nil
}

// Behaviour: DeleteQueue starts to delete a queue in any state and returns an empty answer. Deleting
// a DELETING queue succeeds and changes nothing. The stream keeps its records.

func deleteQueue(c *operation.Call, in *kinesis.DeleteQueueInput) (*operation.Empty, *kinesis.Error) {
	q, failure := c.LocateQueue(*in.QueueARN)
	if failure != nil {
		return nil, failure
	}
	r, err := c.Metacache.Propose(c.Context(), &pb.Command{Op: &pb.Command_DeleteStream{DeleteStream: &pb.DeleteStream{
		StreamId: q.Ledger.Id, TransitionAfterMs: c.TransitionEnd(),
	}}})
	if err != nil {
		return nil, c.Fail(err, operation.Subject{Name: q.Ledger.Name, Account: q.Account})
	}
	if failure := c.QueueRefused(q, r); failure != nil && r.Status != pb.StreamStatus_STREAM_STATUS_DELETING {
		return nil, failure
	}
	c.AwaitTransition(q.Ledger.Id)
	return nil, nil
}

// Behaviour: ListQueues returns up to 100 queues in any state, sorted by name. A queue must match
// one entry of StreamFilter, if there is a filter. An access key with a list of streams sees only
// the queues that its list covers.

const maxListed = 100

func listQueues(c *operation.Call, in *kinesis.ListQueuesInput) (*kinesis.ListQueuesOutput, *kinesis.Error) {
	m, failure := c.Linearizable()
	if failure != nil {
		return nil, failure
	}
	var after string // the last name on the previous page
	if in.NextToken != nil {
		if failure := c.Tokens.OpenPage(m, token.ListQueues, *in.NextToken, &after); failure != nil {
			return nil, failure
		}
	}
	wanted := make(map[*metadata.Stream]bool)
	for _, f := range in.StreamFilter {
		wanted[address.Filtered(m, *f.StreamARN, f.StreamCreationTimestamp)] = true
	}
	var queues []operation.Queue
	for _, name := range m.LedgerNames() {
		q, ok := operation.FindQueue(m, address.Queue{ID: metadata.QueueID(m.StreamByName(name).Stream), Account: m.Cluster.AccountId})
		if !ok || q.Ledger.Queue.Name <= after {
			continue
		}
		passesFilter := len(in.StreamFilter) == 0 || wanted[q.Source]
		if passesFilter && mayList(c, q) {
			queues = append(queues, q)
		}
	}
	slices.SortFunc(queues, func(a, b operation.Queue) int { return cmp.Compare(a.Ledger.Queue.Name, b.Ledger.Queue.Name) })
	out := &kinesis.ListQueuesOutput{QueueSummaries: []kinesis.QueueSummary{}}
	if limit := operation.PageSize(in.MaxResults, maxListed); len(queues) > limit {
		next, failure := c.Tokens.SealPage(m, token.ListQueues, queues[limit-1].Ledger.Queue.Name)
		if failure != nil {
			return nil, failure
		}
		queues, out.NextToken = queues[:limit], &next
	}
	region := c.Region()
	for _, q := range queues {
		out.QueueSummaries = append(out.QueueSummaries, kinesis.QueueSummary{
			QueueName: q.Ledger.Queue.Name, QueueARN: q.ARN(region), QueueStatus: operation.StatusName(q.Ledger.Status),
			QueueCreationTimestamp: kinesis.Timestamp(q.Ledger.CreatedMs),
			Streams:                []kinesis.QueueStreamIdentifier{{StreamARN: q.Source.ARN(region, q.Account), StreamCreationTimestamp: kinesis.Timestamp(q.Source.CreatedMs)}},
		})
	}
	return out, nil
}

// mayList reports whether the caller's list of streams covers a queue.
func mayList(c *operation.Call, q operation.Queue) bool {
	return c.Allows(c.Op, permission.ResourceRef{Stream: address.Stream{Name: q.Source.Name}, Queue: q.ID, InList: true}, q.Metadata)
}
