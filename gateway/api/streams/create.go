// Package streams implements the operations on streams and on the account.
package streams

import (
	"shardstream/gateway/api/operation"
	"shardstream/gateway/api/resources"
	"shardstream/gateway/kinesis"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Behaviour: CreateStream starts to create a stream and returns an empty
// answer. The stream is CREATING until its shards are on disk, and at least for
// TransitionDelay.
//   - The default mode is PROVISIONED with a ShardCount, and ON_DEMAND without.
//   - PROVISIONED requires a ShardCount. ON_DEMAND forbids it and starts with 4
//     shards.
//   - If a stream in any state has the name, the error is ResourceInUse.
//     Exceeding the shard quota is LimitExceeded.
//   - If a deleted stream had the name in this second, the call waits for the next second.
//   - WarmThroughputMiBps above 0 requires an on-demand stream and an account
//     with a commitment.

const onDemandShards = 4

func createStream(c *operation.Call, in *kinesis.CreateStreamInput) (*operation.Empty, *kinesis.Error) {
	command, failure := createCommand(c, in)
	if failure != nil {
		return nil, failure
	}
	m, failure := c.Cached()
	if failure != nil {
		return nil, failure
	}
	name, account := *in.StreamName, m.Cluster.AccountId
	if failure := resources.CheckTags(in.Tags, name, account); failure != nil {
		return nil, failure
	}
	if len(in.Tags) > resources.MaxTags {
		return nil, kinesis.TooManyTags(name, account)
	}
	if command.WarmMibps > maxWarmMibps {
		return nil, kinesis.WarmThroughputTooHigh(command.WarmMibps, maxWarmMibps)
	}
	r, failure := c.ProposeWithinQuota(&pb.Command{Op: &pb.Command_CreateStream{CreateStream: command}}, operation.Subject{Name: name, Account: account})
	if failure != nil {
		return nil, failure
	}
	switch r.Refusal {
	case pb.Refusal_REFUSAL_ON_DEMAND_LIMIT:
		return nil, kinesis.TooManyOnDemand(account, int(r.Limit))
	case pb.Refusal_REFUSAL_SHARD_QUOTA:
		return nil, kinesis.ShardLimitExceeded(account, c.Region(), int(r.Current), int(r.Limit), int(r.Additional))
	case pb.Refusal_REFUSAL_CREATING_LIMIT:
		return nil, kinesis.TooManyCreating(account, int(r.Limit))
	case pb.Refusal_REFUSAL_AUTO_DISTRIBUTION:
		return nil, kinesis.AutoNeedsOnDemand(name)
	case pb.Refusal_REFUSAL_WARM_THROUGHPUT:
		return nil, kinesis.WarmThroughputRefused(name, account)
	}
	if failure := c.Refused(r, operation.Subject{Name: name, Account: account}); failure != nil {
		return nil, failure
	}
	c.AwaitTransition(r.StreamId)
	return nil, nil
}

func createCommand(c *operation.Call, in *kinesis.CreateStreamInput) (*pb.CreateStream, *kinesis.Error) {
	mode := kinesis.StreamModeOnDemand
	if in.StreamModeDetails != nil {
		mode = operation.Deref(in.StreamModeDetails.StreamMode)
	} else if in.ShardCount != nil {
		mode = kinesis.StreamModeProvisioned
	}
	command := &pb.CreateStream{
		Name: *in.StreamName, Tags: in.Tags, MaxRecordKib: uint32(operation.Deref(in.MaxRecordSizeInKiB)),
		TransitionAfterMs: c.TransitionEnd(), WarmMibps: uint32(operation.Deref(in.WarmThroughputMiBps)), CreatingLimit: c.AccountLimit(awsCreatingStreams),
		AutoDistribution: operation.Deref(in.RecordDistributionStrategy) == kinesis.RecordDistributionStrategyAuto,
	}
	switch {
	case mode == kinesis.StreamModeOnDemand && in.ShardCount != nil:
		return nil, kinesis.InvalidArgument("ShardCount cannot be set while creating stream in On-Demand StreamMode")
	case mode == kinesis.StreamModeOnDemand:
		command.Mode, command.ShardCount = pb.StreamMode_STREAM_MODE_ON_DEMAND, onDemandShards
	case in.ShardCount == nil:
		return nil, kinesis.InvalidArgument("ShardCount is a required field for StreamMode=PROVISIONED")
	default:
		command.Mode, command.ShardCount = pb.StreamMode_STREAM_MODE_PROVISIONED, uint32(*in.ShardCount)
	}
	return command, nil
}

// Behaviour: DeleteStream starts to delete a stream in any state and returns an
// empty answer. The stream is DELETING until the raft leader has deleted its own
// replicas, and at least for TransitionDelay. Then its name is free. A stream
// with consumers requires EnforceConsumerDeletion, which deletes them too.
// Deleting a DELETING stream succeeds and changes nothing. Unlike AWS, it refuses
// a stream that an operator has protected.

func deleteStream(c *operation.Call, in *kinesis.DeleteStreamInput) (*operation.Empty, *kinesis.Error) {
	m, v, failure := c.Locate(in.StreamName, in.StreamARN)
	if failure != nil {
		return nil, failure
	}
	r, err := c.Metacache.Propose(c.Context(), &pb.Command{Op: &pb.Command_DeleteStream{DeleteStream: &pb.DeleteStream{
		Name: v.Name, StreamId: v.Id, TransitionAfterMs: c.TransitionEnd(), WithConsumers: operation.Deref(in.EnforceConsumerDeletion),
	}}})
	if err != nil {
		return nil, c.Fail(err, operation.Subject{Name: v.Name, Account: m.Cluster.AccountId})
	}
	if r.Refusal == pb.Refusal_REFUSAL_HAS_CONSUMERS {
		return nil, kinesis.StreamHasConsumers(v.Name, m.Cluster.AccountId)
	}
	if r.Refusal == pb.Refusal_REFUSAL_PROTECTED {
		return nil, kinesis.StreamIsProtected(v.Name, m.Cluster.AccountId)
	}
	if stream.Kind(r.Error) == stream.LimitExceeded {
		return nil, kinesis.Errorf(kinesis.CodeLimitExceeded, "Stream %s under account %s was not deleted, because the cluster keeps too many deleted streams. "+
			"An operator can make room with 'shardstream stream list --deleted' and 'shardstream stream purge NAME --all'. "+
			"A lower --keep-deleted prevents a repeat.", v.Name, m.Cluster.AccountId)
	}
	deleting := stream.Kind(r.Error) == stream.WrongState && r.Status == pb.StreamStatus_STREAM_STATUS_DELETING
	if deleting || r.Error == pb.ErrorKind_ERROR_KIND_NONE {
		c.AwaitTransition(v.Id)
		return nil, nil
	}
	return nil, c.Refused(r, operation.Subject{Name: v.Name, Account: m.Cluster.AccountId})
}

func Operations() operation.Table {
	return operation.Table{
		kinesis.CreateStream:                  operation.Typed(createStream),
		kinesis.DecreaseStreamRetentionPeriod: operation.Typed(decreaseRetention),
		kinesis.DeleteStream:                  operation.Typed(deleteStream),
		kinesis.DescribeAccountSettings:       operation.Typed(describeAccountSettings),
		kinesis.DescribeLimits:                operation.Typed(describeLimits),
		kinesis.DescribeStream:                operation.Typed(describeStream),
		kinesis.DescribeStreamSummary:         operation.Typed(describeStreamSummary),
		kinesis.DisableEnhancedMonitoring:     operation.Typed(disableEnhancedMonitoring),
		kinesis.EnableEnhancedMonitoring:      operation.Typed(enableEnhancedMonitoring),
		kinesis.IncreaseStreamRetentionPeriod: operation.Typed(increaseRetention),
		kinesis.ListShards:                    operation.Typed(listShards),
		kinesis.ListStreams:                   operation.Typed(listStreams),
		kinesis.MergeShards:                   operation.Typed(mergeShards),
		kinesis.SplitShard:                    operation.Typed(splitShard),
		kinesis.StartStreamEncryption:         operation.Typed(startStreamEncryption),
		kinesis.StopStreamEncryption:          operation.Typed(stopStreamEncryption),
		kinesis.UpdateAccountSettings:         operation.Typed(updateAccountSettings),
		kinesis.UpdateMaxRecordSize:           operation.Typed(updateMaxRecordSize),
		kinesis.UpdateShardCount:              operation.Typed(updateShardCount),
		kinesis.UpdateStreamMode:              operation.Typed(updateStreamMode),
		kinesis.UpdateStreamWarmThroughput:    operation.Typed(updateStreamWarmThroughput),

		kinesis.UpdateStreamRecordDistributionStrategy: operation.Typed(updateDistribution),
	}
}
