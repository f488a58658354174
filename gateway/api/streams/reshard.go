package streams

import (
	"shardstream/gateway/api/operation"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/kinesis/address"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Behaviour: SplitShard, MergeShards and UpdateShardCount start a reshard of an
// ACTIVE stream. The stream is UPDATING until the children
// are open, and at least for TransitionDelay. Until then, lists show the old
// shards. The stream takes records throughout.
//   - The gateway first parses the shard ids, leniently. The error for a
//     malformed id quotes it unchanged.
//   - The other checks follow in this order: the stream exists, is ACTIVE, and
//     is not on demand; the shards exist; the shard quota; the arguments.
//   - SplitShard: the new key must be above the shard's first key plus one, and
//     below its last key. The lower child gets the smaller id.
//   - MergeShards: ShardToMerge must be the shard with the lower range.
//   - UpdateShardCount: the target must be between half and double the open
//     shards. CurrentShardCount is the count before the change. The open shards
//     get equal ranges, also if the target is that count.

func splitShard(c *operation.Call, in *kinesis.SplitShardInput) (*operation.Empty, *kinesis.Error) {
	numbers, failure := shardNumbers(c, in.StreamName, in.StreamARN, *in.ShardToSplit)
	if failure != nil {
		return nil, failure
	}
	// Replace an out-of-range key with MaxHashKey, which the metadata refuses as
	// a split point for every shard.
	at, ok := stream.ParseHashKey(*in.NewStartingHashKey)
	if !ok {
		at = stream.MaxHashKey
	}
	_, _, failure = reshard(c, in.StreamName, in.StreamARN, &pb.Reshard{
		Kind: pb.ReshardKind_RESHARD_KIND_SPLIT, Shard: numbers[0], SplitAtHi: at.Hi, SplitAtLo: at.Lo,
	}, *in.NewStartingHashKey)
	return nil, failure
}

func mergeShards(c *operation.Call, in *kinesis.MergeShardsInput) (*operation.Empty, *kinesis.Error) {
	numbers, failure := shardNumbers(c, in.StreamName, in.StreamARN, *in.ShardToMerge, *in.AdjacentShardToMerge)
	if failure != nil {
		return nil, failure
	}
	_, _, failure = reshard(c, in.StreamName, in.StreamARN, &pb.Reshard{
		Kind: pb.ReshardKind_RESHARD_KIND_MERGE, Shard: numbers[0], AdjacentShard: numbers[1],
	}, "")
	return nil, failure
}

func updateShardCount(c *operation.Call, in *kinesis.UpdateShardCountInput) (*kinesis.UpdateShardCountOutput, *kinesis.Error) {
	t, current, failure := reshard(c, in.StreamName, in.StreamARN, &pb.Reshard{
		Kind: pb.ReshardKind_RESHARD_KIND_COUNT, TargetCount: uint32(*in.TargetShardCount), DailyLimit: c.AccountLimit(awsShardCountChanges),
	}, "")
	if failure != nil {
		return nil, failure
	}
	return &kinesis.UpdateShardCountOutput{
		StreamName: new(t.v.Name), StreamARN: new(t.v.ARN(c.Region(), t.account)),
		CurrentShardCount: new(int32(current)), TargetShardCount: new(*in.TargetShardCount),
	}, nil
}

func shardNumbers(c *operation.Call, name, arn *string, ids ...string) ([]uint32, *kinesis.Error) {
	a, failure := address.OfStream(operation.Deref(name), operation.Deref(arn))
	if failure != nil {
		return nil, failure
	}
	numbers := make([]uint32, len(ids))
	for i, id := range ids {
		n, ok := stream.ParseShardName(id)
		if !ok {
			return nil, c.ShardNotFound(id, a)
		}
		numbers[i] = n
	}
	return numbers, nil
}

// reshard proposes a reshard and returns the previous number of open shards.
// key is the client's NewStartingHashKey, for error texts.
func reshard(c *operation.Call, name, arn *string, command *pb.Reshard, key string) (t updateTarget, current uint64, failure *kinesis.Error) {
	m, v, failure := c.Locate(name, arn)
	if failure != nil {
		return t, 0, failure
	}
	t = updateTarget{v: v, account: m.Cluster.AccountId}
	command.StreamId, command.TransitionAfterMs = v.Id, c.TransitionEnd()
	r, failure := c.ProposeWithinQuota(&pb.Command{Op: &pb.Command_Reshard{Reshard: command}}, operation.Subject{Name: v.Name, Account: t.account})
	if failure != nil {
		return t, 0, failure
	}
	if r.Error != pb.ErrorKind_ERROR_KIND_NONE {
		return t, 0, reshardRefused(c, t, command, r, key)
	}
	c.AwaitTransition(v.Id)
	return t, r.Current, nil
}

func reshardRefused(c *operation.Call, t updateTarget, command *pb.Reshard, r *pb.CommandResult, key string) *kinesis.Error {
	name, account := t.v.Name, t.account
	shard, target := stream.ShardName(r.Shard), int32(command.TargetCount)
	switch r.Refusal {
	case pb.Refusal_REFUSAL_ON_DEMAND:
		return kinesis.Errorf(kinesis.CodeValidation, "Request is invalid. Stream %s under account %s is in On-Demand mode.", name, account)
	case pb.Refusal_REFUSAL_SHARD_UNKNOWN:
		return kinesis.ShardNotFound(shard, name, account)
	case pb.Refusal_REFUSAL_SHARD_NOT_OPEN:
		return kinesis.Errorf(kinesis.CodeInvalidArgument,
			"Shard %s in stream %s under account %s has already been merged or split, and thus is not eligible for merging or splitting.", shard, name, account)
	case pb.Refusal_REFUSAL_NOT_ADJACENT:
		return kinesis.Errorf(kinesis.CodeInvalidArgument,
			"Shards %s and %s in stream %s under account %s are not an adjacent pair of shards eligible for merging",
			stream.ShardName(command.Shard), stream.ShardName(command.AdjacentShard), name, account)
	case pb.Refusal_REFUSAL_SPLIT_POINT:
		// Use the latest metadata, because the shard may be newer than t.v.
		v := c.Metacache.Load().Stream(t.v.Id)
		if command.Kind != pb.ReshardKind_RESHARD_KIND_SPLIT || v == nil || v.Shard(r.Shard) == nil {
			return kinesis.ShardNotDivisible(shard, name, account)
		}
		keys := metadata.HashRange(v.Shard(r.Shard))
		return kinesis.Errorf(kinesis.CodeInvalidArgument, "NewStartingHashKey %s used in SplitShard() on shard %s in stream %s under account %s "+
			"is not both greater than one plus the shard's StartingHashKey %s and less than the shard's EndingHashKey %s.",
			key, shard, name, account, keys.Start.String(), keys.End.String())
	case pb.Refusal_REFUSAL_ABOVE_DOUBLE:
		return kinesis.Errorf(kinesis.CodeInvalidArgument,
			"UpdateShardCount cannot scale up over double your current open shard count. Current open shard count: %d Target shard count: %d",
			r.Current, target)
	case pb.Refusal_REFUSAL_BELOW_HALF:
		return kinesis.Errorf(kinesis.CodeInvalidArgument,
			"UpdateShardCount cannot scale down below half your current open shard count. Current open shard count: %d Target shard count: %d",
			r.Current, target)
	case pb.Refusal_REFUSAL_ABOVE_MAXIMUM:
		return kinesis.Errorf(kinesis.CodeLimitExceeded,
			"Target shard count or number of open shards cannot be greater than %d. Current open shard count: %d, Target shard count: %d",
			r.Limit, r.Current, target)
	case pb.Refusal_REFUSAL_DAILY_LIMIT:
		return kinesis.TooManyShardCountUpdates(name, account)
	case pb.Refusal_REFUSAL_SHARD_QUOTA:
		return kinesis.ShardLimitExceeded(account, c.Region(), int(r.Current), int(r.Limit), int(r.Additional))
	}
	return c.Refused(r, operation.Subject{Name: name, Account: account})
}
