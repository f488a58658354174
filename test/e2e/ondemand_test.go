package e2e

import (
	"fmt"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// scaledInSeconds are flags that shorten the times of on-demand streams from days to seconds.
// Their split rate is far below the load of steadyLoad.
var scaledInSeconds = []string{
	"--transition-delay", "0s", "--on-demand-split-rate", "1000", "--on-demand-interval", "1s", "--on-demand-peak-window", "6s", "--on-demand-quiet", "3s",
}

// TestOnDemandStreamFollowsItsLoad puts to an on-demand stream. The node must split the shards
// under load, and merge them afterwards. Each record must exist once, in the order of its key.
func TestOnDemandStreamFollowsItsLoad(t *testing.T) {
	t.Parallel()
	const most = 10
	n := startIn(t, t.TempDir(), append(scaledInSeconds, "--on-demand-max-shards", fmt.Sprint(most))...)
	const name = "clicks"
	c := client(n.endpoint, patient)
	proctest.CreateOnDemand(t, c, name)
	l := steadyLoad(t, n, name, 4)
	proctest.AwaitShards(t, c, name, most)
	l.History.AwaitMore(t, 200) // put to the last children too
	l.Stop()
	proctest.AwaitShards(t, c, name, 4)

	checkAsConsumer(t, c, l)
	if _, err := history.Covering(t, c, name, types.ShardFilter{Type: types.ShardFilterTypeAtLatest}); err != nil {
		t.Error(err)
	}
}

// TestModesOfAStream changes a stream under load to on-demand mode, in which the node splits
// shards, and back to provisioned mode, in which only clients reshard.
func TestModesOfAStream(t *testing.T) {
	t.Parallel()
	n := start(t, append(scaledInSeconds, "--ephemeral", "--on-demand-max-shards", "6")...)
	const name = "modes"
	c := client(n.endpoint, patient)
	proctest.CreateStream(t, c, name, 1)
	l := steadyLoad(t, n, name, 4)
	l.History.AwaitMore(t, 500)
	proctest.AwaitShards(t, c, name, 1)
	arn := proctest.AwaitActive(t, c, name).StreamARN
	become := func(mode types.StreamMode) {
		t.Helper()
		// The call fails while the stream is UPDATING, and a split can begin at any moment.
		proctest.Eventually(t, func() error {
			_, err := c.UpdateStreamMode(t.Context(), &kinesis.UpdateStreamModeInput{
				StreamARN: arn, StreamModeDetails: &types.StreamModeDetails{StreamMode: mode},
			})
			return err
		})
	}
	become(types.StreamModeOnDemand)
	proctest.AwaitShards(t, c, name, 6)
	become(types.StreamModeProvisioned)
	proctest.AwaitShards(t, c, name, 6)
	resize(t, c, name, 3)
	proctest.AwaitShards(t, c, name, 3)
	l.History.AwaitMore(t, 500)
	proctest.AwaitShards(t, c, name, 3)
	l.NoErrors(t)
}
