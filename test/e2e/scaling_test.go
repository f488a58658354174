package e2e

import (
	"math/big"
	"math/rand/v2"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// TestScalingAfterAnyReshards splits, merges and scales a stream at random while writers put. Each
// scaling must leave equal ranges, and a consumer must get each key's records in order.
func TestScalingAfterAnyReshards(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(proctest.Seed(t), 0))
	n := start(t, "--ephemeral", "--transition-delay", "0s")
	const name = "scaled"
	c := client(n.endpoint, patient)
	count := 5 + random.Int32N(6)
	proctest.CreateStream(t, c, name, count)
	l := steadyLoad(t, n, name, 4)
	settled := func() []types.Shard {
		proctest.AwaitShards(t, c, name, count)
		l.History.AwaitMore(t, 100)
		open, err := history.Covering(t, c, name, types.ShardFilter{Type: types.ShardFilterTypeAtLatest})
		must(t, err)
		return open
	}
	for range 2 { // each reshard takes a second
		open, i := settled(), random.Int32N(count)
		if i+1 < count && random.IntN(2) == 0 {
			proctest.Merge(t, c, name, *open[i].ShardId, *open[i+1].ShardId)
			count--
		} else {
			first, last := history.HashRange(open[i])
			part := last.Div(last.Sub(last, first), big.NewInt(2+random.Int64N(100)))
			proctest.Split(t, c, name, *open[i].ShardId, first.Add(first, part).String())
			count++
		}
		least := (count + 1) / 2
		count = least + random.Int32N(min(2*count, 12)-least+1)
		resize(t, c, name, count)
		if spread := history.Spread(settled()); spread.Cmp(big.NewInt(1)) > 0 {
			t.Errorf("the sizes of %d shards differ by %v keys", count, spread)
		}
	}
	checkAsConsumer(t, c, l)
}
