package load

import (
	"context"
	"errors"
	"math/big"
	"math/rand/v2"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/internal/wait"
)

// Reshard makes a random split, merge or UpdateShardCount that keeps the number of open shards in
// [from, to]. If the call is accepted, Reshard waits until the stream is ACTIVE again.
// With Style.Auto, it only waits.
func (l *Load) Reshard(ctx context.Context, rnd *rand.Rand, from, to int) error {
	if l.cfg.Auto {
		wait.For(ctx, 200*time.Millisecond)
		return l.awaitActive(ctx)
	}
	gateway := rnd.IntN(len(l.clients))
	if l.cfg.Quiet {
		gateway = 0
	}
	var open []types.Shard
	for _, s := range l.listShards(ctx, gateway) {
		if s.SequenceNumberRange.EndingSequenceNumber == nil {
			open = append(open, s)
		}
	}
	if len(open) == 0 {
		return errors.New("ListShards returned no open shard")
	}
	k := l.client(gateway)
	one, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	var err error
	switch what := rnd.IntN(3); {
	case what == 0 && len(open) < to:
		s := open[rnd.IntN(len(open))]
		_, err = k.SplitShard(one, &kinesis.SplitShardInput{
			StreamName: &l.cfg.Stream, ShardToSplit: s.ShardId, NewStartingHashKey: aws.String(middle(s.HashKeyRange)),
		})
	case what == 1 && len(open) > from:
		low, high := neighbours(open, rnd)
		_, err = k.MergeShards(one, &kinesis.MergeShardsInput{StreamName: &l.cfg.Stream, ShardToMerge: low, AdjacentShardToMerge: high})
	default:
		least, most := max(from, (len(open)+1)/2), min(to, 2*len(open))
		if most < least {
			return nil
		}
		_, err = k.UpdateShardCount(one, &kinesis.UpdateShardCountInput{
			StreamName: &l.cfg.Stream, TargetShardCount: aws.Int32(int32(least + rnd.IntN(most-least+1))), ScalingType: types.ScalingTypeUniformScaling,
		})
	}
	var busy *types.ResourceInUseException
	if errors.As(err, &busy) {
		return nil // an earlier reshard, whose answer was lost, is still running
	}
	if err != nil {
		return err
	}
	return l.awaitActive(ctx)
}

func middle(r *types.HashKeyRange) string {
	a, _ := new(big.Int).SetString(*r.StartingHashKey, 10)
	b, _ := new(big.Int).SetString(*r.EndingHashKey, 10)
	return a.Add(a, b).Rsh(a, 1).String()
}

// neighbours returns two shards with adjacent hash ranges.
func neighbours(open []types.Shard, rnd *rand.Rand) (low, high *string) {
	starts := make(map[string]*string)
	for _, s := range open {
		starts[*s.HashKeyRange.StartingHashKey] = s.ShardId
	}
	for {
		s := open[rnd.IntN(len(open))]
		end, _ := new(big.Int).SetString(*s.HashKeyRange.EndingHashKey, 10)
		if next := starts[end.Add(end, big.NewInt(1)).String()]; next != nil {
			return s.ShardId, next
		}
	}
}
