package e2e

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/history"
	"shardstream/test/proctest"
)

// scaledInSeconds are flags that shorten the times of on-demand streams from days to seconds.
var scaledInSeconds = []string{
	"--transition-delay", "0s", "--on-demand-split-rate", "5000", "--on-demand-interval", "1s", "--on-demand-peak-window", "6s", "--on-demand-quiet", "3s",
}

// steadyLoad starts four writers, which put until stop is called or the test ends. Their load is
// far above the split rate of scaledInSeconds.
func steadyLoad(t *testing.T, n *node, stream string, h *history.History) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var load sync.WaitGroup
	var longest [4]atomic.Int64
	for w := range longest {
		load.Go(func() {
			if err := writeSteadily(ctx, client(n.endpoint, patient), stream, h, strings.Repeat("w", w+1), &longest[w]); err != nil {
				t.Error(err)
			}
		})
	}
	stop = func() {
		cancel()
		load.Wait()
	}
	t.Cleanup(stop)
	return stop
}

// TestOnDemandStreamFollowsItsLoad puts to an on-demand stream. The node must split the shards
// under load, and merge them afterwards. Each record must exist once, in the order of its key.
func TestOnDemandStreamFollowsItsLoad(t *testing.T) {
	const most = 10
	n := startIn(t, t.TempDir(), append(scaledInSeconds, "--on-demand-max-shards", fmt.Sprint(most))...)
	const name = "clicks"
	c := client(n.endpoint, patient)
	if _, err := c.CreateStream(t.Context(), &kinesis.CreateStreamInput{
		StreamName: aws.String(name), StreamModeDetails: &types.StreamModeDetails{StreamMode: types.StreamModeOnDemand},
	}); err != nil {
		t.Fatal(err)
	}
	proctest.AwaitShards(t, c, name, 4)
	h := history.New()
	stop := steadyLoad(t, n, name, h)
	proctest.AwaitShards(t, c, name, most)
	h.AwaitMore(t, 200) // put to the last children too
	stop()
	proctest.AwaitShards(t, c, name, 4)

	checkAsConsumer(t, c, name, h)
	if err := coversOnce(t.Context(), c, name, &types.ShardFilter{Type: types.ShardFilterTypeAtLatest}); err != nil {
		t.Error(err)
	}
}

// TestModesOfAStream changes a stream under load to on-demand mode, in which the node splits
// shards, and back to provisioned mode, in which only clients reshard.
func TestModesOfAStream(t *testing.T) {
	n := start(t, append(scaledInSeconds, "--ephemeral", "--on-demand-max-shards", "6")...)
	const name = "modes"
	c := client(n.endpoint, patient)
	proctest.CreateStream(t, c, name, 1)
	h := history.New()
	steadyLoad(t, n, name, h)
	h.AwaitMore(t, 500)
	proctest.AwaitShards(t, c, name, 1)
	summary, err := c.DescribeStreamSummary(t.Context(), &kinesis.DescribeStreamSummaryInput{StreamName: aws.String(name)})
	if err != nil {
		t.Fatal(err)
	}
	become := func(mode types.StreamMode) {
		t.Helper()
		// The call fails while the stream is UPDATING, and a split can begin at any moment.
		proctest.Eventually(t, func() error {
			_, err := c.UpdateStreamMode(t.Context(), &kinesis.UpdateStreamModeInput{
				StreamARN: summary.StreamDescriptionSummary.StreamARN, StreamModeDetails: &types.StreamModeDetails{StreamMode: mode},
			})
			return err
		})
	}
	become(types.StreamModeOnDemand)
	proctest.AwaitShards(t, c, name, 6)
	become(types.StreamModeProvisioned)
	proctest.AwaitShards(t, c, name, 6)
	if _, err := c.UpdateShardCount(t.Context(), &kinesis.UpdateShardCountInput{
		StreamName: aws.String(name), TargetShardCount: aws.Int32(3), ScalingType: types.ScalingTypeUniformScaling,
	}); err != nil {
		t.Fatal(err)
	}
	proctest.AwaitShards(t, c, name, 3)
	h.AwaitMore(t, 500)
	proctest.AwaitShards(t, c, name, 3)
}
