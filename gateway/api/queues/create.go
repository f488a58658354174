package queues

import (
	"cmp"

	"google.golang.org/protobuf/proto"

	"shardstream/gateway/api/consumers"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/api/records"
	"shardstream/gateway/api/resources"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/kinesis/address"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Behaviour: CreateQueue adds a queue to an on-demand stream that is ACTIVE or UPDATING. The queue is CREATING until its
// ledger, the internal stream that holds its state, is on disk, and at least for TransitionDelay.
//   - The queue delivers every record that is put after the answer.
//   - LATEST and AT_TIMESTAMP need the shards' leaders, so they fail while a shard is offline.
//   - If a queue of any stream and in any state has the name, the error is ResourceInUse.

const (
	defaultVisibilityS = 30
	defaultMaxReceives = 6
	awsChangingQueues  = 5 // may be CREATING or DELETING at once, with Config.AccountLimits
	createAttempts     = 3
)

func createQueue(c *operation.Call, in *kinesis.CreateQueueInput) (*kinesis.CreateQueueOutput, *kinesis.Error) {
	queue, failure := newQueue(in, c.WantsStandby())
	if failure != nil {
		return nil, failure
	}
	if failure := records.AwaitTime(c, queue.PositionMs); failure != nil {
		return nil, failure
	}
	m, v, failure := c.Locate(nil, in.StreamConfigurationList[0].StreamARN)
	if failure != nil {
		return nil, failure
	}
	if obstacle := c.StandbyObstacle(m, v); obstacle != "" {
		return nil, kinesis.Validation(obstacle)
	}
	account := m.Cluster.AccountId
	if failure := resources.CheckTags(in.Tags, v.Name, account); failure != nil {
		return nil, failure
	}
	if len(in.Tags) > resources.MaxTags {
		return nil, kinesis.TooManyQueueTags(queue.Name, account, resources.MaxTags)
	}
	if failure := operation.MustBeActive(v, account); failure != nil && v.Status != pb.StreamStatus_STREAM_STATUS_UPDATING {
		return nil, failure
	}
	queue.StreamId, queue.HorizonMs = v.Id, max(v.CreatedMs, metadata.ExpiredBefore(m.Cluster, v.Stream, c.Clock.NowMs()))
	if queue.Starts, failure = locateStarts(c, m, v, queue); failure != nil {
		return nil, failure
	}
	a := address.Queue{ID: c.NewQueueID(), Account: account}
	n := &pb.NewQueue{Queue: queue, Limit: consumers.Limit(c, m), ChangingLimit: c.AccountLimit(awsChangingQueues), OnProvisioned: c.Config.QueuesOnProvisioned}
	r, failure := proposeLedger(c, operation.Subject{Name: v.Name, Account: account}, &pb.CreateStream{
		Name: metadata.LedgerName(a.ID), ShardCount: 1, Tags: in.Tags, TransitionAfterMs: c.TransitionEnd(), NewQueue: n,
	})
	if failure != nil {
		return nil, failure
	}
	c.WarnOfDoubleProcessing(v, metadata.KindQueue, queue.Name)
	c.AwaitTransition(r.StreamId)
	ledger := &pb.Stream{Queue: queue, CreatedMs: int64(r.Current), Status: pb.StreamStatus_STREAM_STATUS_CREATING}
	out := &kinesis.CreateQueueOutput{QueueDescription: describe(c, a, v, ledger)}
	return operation.WithStandbyField(c, out, "ShardstreamStandby", true), nil
}

// newQueue returns the name, settings and position that the input asks for.
func newQueue(in *kinesis.CreateQueueInput, standby bool) (*pb.Queue, *kinesis.Error) {
	if len(in.StreamConfigurationList) != 1 {
		return nil, kinesis.Validation("StreamConfigurationList must have exactly one entry.")
	}
	set, failure := settings(operation.Deref(in.QueueAttributes))
	if failure != nil {
		return nil, failure
	}
	p := operation.Deref(in.StreamConfigurationList[0].StartingPosition)
	position := kinesis.QueueStartingPositionTypeLatest
	if standby {
		position = kinesis.QueueStartingPositionTypeTrimHorizon
	}
	q := &pb.Queue{
		Name: *in.QueueName, Standby: standby, VisibilityS: defaultVisibilityS, MaxReceives: defaultMaxReceives,
		Position: cmp.Or(operation.Deref(p.Type), position), PositionMs: int64(operation.Deref(p.Timestamp)),
	}
	if (q.Position == kinesis.QueueStartingPositionTypeAtTimestamp) != (p.Timestamp != nil) {
		return nil, kinesis.Validation("Timestamp is required with AT_TIMESTAMP, and not allowed with other types of StartingPosition.")
	}
	return metadata.WithSettings(q, set), nil
}

// locateStarts returns the queue's first offset in each shard where that offset is above 0.
//
// The shards and their numbers of recoveries come from v, which is older than the offsets. That order keeps the queue from
// skipping a record. The children of a concurrent reshard are not in v, so they start at 0. A concurrent recovery can give new
// records offsets below the start, and the queue leader notices it because the stored number is then too low.
func locateStarts(c *operation.Call, m *metadata.View, v *metadata.Stream, q *pb.Queue) (map[uint32]*pb.QueueStart, *kinesis.Error) {
	if q.Position == kinesis.QueueStartingPositionTypeTrimHorizon {
		return nil, nil
	}
	offsets, failure := records.Positions(c, m, v, q.Position, kinesis.Timestamp(q.PositionMs))
	starts := make(map[uint32]*pb.QueueStart)
	for i, s := range v.Shards {
		if offsets[i] > 0 {
			starts[s.Number] = &pb.QueueStart{Offset: uint64(offsets[i]), Recoveries: uint32(len(s.Recoveries))}
		}
	}
	return starts, failure
}

// proposeLedger proposes a queue's ledger, and converts a refusal to AWS's error. s is the queue's
// stream.
//
// If raft loses its leader, the outcome is unknown. A client's retry might then get ResourceInUse for
// its own queue. So the gateway repeats the command, which the metadata recognises by the ledger's name.
func proposeLedger(c *operation.Call, s operation.Subject, command *pb.CreateStream) (*pb.CommandResult, *kinesis.Error) {
	var r *pb.CommandResult
	var failure *kinesis.Error
	for range createAttempts {
		// A broker in this process may still use the previous attempt's messages.
		r, failure = c.ProposeWithinQuota(&pb.Command{Op: &pb.Command_CreateStream{CreateStream: proto.CloneOf(command)}}, s)
		if failure == nil || failure.Code != kinesis.CodeInternalFailure || c.Context().Err() != nil {
			break
		}
	}
	switch {
	case failure != nil:
		return nil, failure
	case stream.Kind(r.Error) == stream.AlreadyExists:
		return nil, kinesis.Errorf(kinesis.CodeResourceInUse, "Queue %s under account %s already exists.", command.NewQueue.Queue.Name, s.Account)
	case r.Refusal == pb.Refusal_REFUSAL_QUEUE_MODE:
		return nil, kinesis.Errorf(kinesis.CodeValidation,
			"Stream %s under account %s is in Provisioned mode. Queues need On-Demand mode, unless Shardstream runs with --queues-on-provisioned.",
			s.Name, s.Account)
	case r.Refusal == pb.Refusal_REFUSAL_CONSUMER_LIMIT:
		return nil, kinesis.TooManyConsumers(s.Name, s.Account, int(r.Limit))
	case r.Refusal == pb.Refusal_REFUSAL_CREATING_LIMIT:
		return nil, kinesis.Errorf(kinesis.CodeLimitExceeded,
			"Limit of %d queues in CREATING or DELETING state exceeded for account %s.", r.Limit, s.Account)
	}
	return r, c.Refused(r, s)
}
