package sdk

import (
	"context"
	"fmt"
	"math/big"
	"slices"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/stream"
)

// Shard is a shard as the Kinesis API shows it.
type Shard struct {
	Name       string
	Start, End *big.Int // hash keys, inclusive
	Parents    []string
	Open       bool
}

// Shards returns the stream's shards that have not expired, in the order of their names.
func (s *Stream) Shards(ctx context.Context) (all []Shard, err error) {
	if s.StreamStatus == types.StreamStatusCreating {
		return nil, nil
	}
	for in := (&kinesis.ListShardsInput{StreamName: s.StreamName, StreamARN: s.StreamARN}); ; {
		out, err := Call(ctx, s.client.ListShards, in)
		if err != nil {
			return nil, err
		}
		for _, listed := range out.Shards {
			start, startOK := new(big.Int).SetString(*listed.HashKeyRange.StartingHashKey, 10)
			end, endOK := new(big.Int).SetString(*listed.HashKeyRange.EndingHashKey, 10)
			if !startOK || !endOK {
				return nil, fmt.Errorf("the endpoint sent an invalid range of hash keys for %s", *listed.ShardId)
			}
			shard := Shard{*listed.ShardId, start, end, []string{}, listed.SequenceNumberRange.EndingSequenceNumber == nil}
			for _, parent := range []*string{listed.ParentShardId, listed.AdjacentParentShardId} {
				if parent != nil {
					shard.Parents = append(shard.Parents, *parent)
				}
			}
			all = append(all, shard)
		}
		if out.NextToken == nil {
			return all, nil
		}
		in = &kinesis.ListShardsInput{NextToken: out.NextToken, StreamARN: s.StreamARN}
	}
}

// scaleSteps returns the counts through which a stream gets from one number of shards to another,
// because one step can at most double or halve the number.
func scaleSteps(from, to int32) (steps []int32) {
	for {
		from = min(max(to, (from+1)/2), 2*max(from, 1))
		steps = append(steps, from)
		if from == to {
			return steps
		}
	}
}

// Scale reshards the stream into target shards with equal ranges. It calls announce before each step.
func (s *Stream) Scale(ctx context.Context, target int32, announce func(from, to int32)) error {
	if err := s.awaitProvisioned(ctx); err != nil {
		return err
	}
	for _, count := range scaleSteps(*s.OpenShardCount, target) {
		announce(*s.OpenShardCount, count)
		err := ChangeStream(ctx, s, s.client.UpdateShardCount, &kinesis.UpdateShardCountInput{
			StreamName: s.StreamName, StreamARN: s.StreamARN, TargetShardCount: &count, ScalingType: types.ScalingTypeUniformScaling,
		})
		switch {
		case ctx.Err() != nil && count != target: // the server completes at most this step
			return fmt.Errorf("interrupted before stream %s had %d shards: run the command again for the remaining steps", *s.StreamName, target)
		case err != nil:
			return err
		case *s.OpenShardCount != count:
			return fmt.Errorf("stream %s has %d shards instead of %d: somebody else may be changing it", *s.StreamName, *s.OpenShardCount, count)
		}
	}
	return nil
}

// Split splits a shard at a hash key, or in the middle if at is nil. It returns the two children.
func (s *Stream) Split(ctx context.Context, number uint32, at *big.Int) ([]Shard, error) {
	chosen, err := s.openShards(ctx, number)
	if err != nil {
		return nil, err
	}
	parent := chosen[0]
	if at == nil {
		at = new(big.Int).Add(parent.Start, parent.End)
		at.Add(at, big.NewInt(1)).Rsh(at, 1)
	}
	in := &kinesis.SplitShardInput{StreamName: s.StreamName, StreamARN: s.StreamARN, ShardToSplit: &parent.Name, NewStartingHashKey: new(at.String())}
	if err := ChangeStream(ctx, s, s.client.SplitShard, in); err != nil {
		return nil, err
	}
	return s.childrenOf(ctx, parent)
}

// Merge merges two neighbours, in any order. It returns their child.
func (s *Stream) Merge(ctx context.Context, a, b uint32) ([]Shard, error) {
	pair, err := s.openShards(ctx, a, b)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(pair, func(x, y Shard) int { return x.Start.Cmp(y.Start) })
	in := &kinesis.MergeShardsInput{StreamName: s.StreamName, StreamARN: s.StreamARN, ShardToMerge: &pair[0].Name, AdjacentShardToMerge: &pair[1].Name}
	if err := ChangeStream(ctx, s, s.client.MergeShards, in); err != nil {
		return nil, err
	}
	return s.childrenOf(ctx, pair[0])
}

// awaitProvisioned waits until the stream can be resharded by hand.
func (s *Stream) awaitProvisioned(ctx context.Context) error {
	if s.OnDemand() {
		return fmt.Errorf("stream %[1]s is on demand, so it chooses its shards itself; to choose them, run: shardstream stream mode %[1]s provisioned", *s.StreamName)
	}
	return s.awaitStatus(ctx, types.StreamStatusActive)
}

// openShards returns the shards with these numbers, which must be open.
func (s *Stream) openShards(ctx context.Context, numbers ...uint32) (chosen []Shard, _ error) {
	if err := s.awaitProvisioned(ctx); err != nil {
		return nil, err
	}
	all, err := s.Shards(ctx)
	if err != nil {
		return nil, err
	}
	for _, n := range numbers {
		i := slices.IndexFunc(all, func(shard Shard) bool { return shard.Open && shard.Name == stream.ShardName(n) })
		if i < 0 {
			return nil, fmt.Errorf("stream %[1]s has no open shard %[2]d (see 'shardstream stream describe %[1]s')", *s.StreamName, n)
		}
		chosen = append(chosen, all[i])
	}
	return chosen, nil
}

func (s *Stream) childrenOf(ctx context.Context, parent Shard) ([]Shard, error) {
	all, err := s.Shards(ctx)
	return slices.DeleteFunc(all, func(shard Shard) bool { return !slices.Contains(shard.Parents, parent.Name) }), err
}
