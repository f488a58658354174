package cluster

import (
	"fmt"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/history"
	"shardstream/test/proctest"
)

// TestOnDemand makes an on-demand stream grow under load while the raft leader is killed. The next
// raft leader must continue with the loads that the brokers report. When the load ends, the stream
// must shrink. No acknowledged record may be lost.
func TestOnDemand(t *testing.T) {
	t.Parallel()
	const most = 8
	c := startClusterOf(t, 3, []string{
		"--on-demand-split-rate", "10000", "--on-demand-max-shards", fmt.Sprint(most), "--on-demand-interval", "1s",
		"--on-demand-peak-window", "6s", "--on-demand-quiet", "3s",
	})
	const stream = "clicks"
	k := c.client()
	name := stream
	if _, err := k.CreateStream(t.Context(), &kinesis.CreateStreamInput{
		StreamName: &name, StreamModeDetails: &types.StreamModeDetails{StreamMode: types.StreamModeOnDemand},
	}); err != nil {
		t.Fatal(err)
	}
	proctest.AwaitShards(t, k, stream, 4)
	victim := c.named(c.awaitHealthy(t).Raft.Leader)
	h := history.New()
	l := c.startLoad(t, stream, h, 8)
	victim.Kill(t)
	proctest.AwaitShards(t, k, stream, most)
	victim.start(t)
	victim.awaitReady(t)
	c.awaitHealthy(t)
	l.Stop()
	proctest.AwaitShards(t, k, stream, 4)
	t.Log(l.Phase())
	h.Verify(t, c.client(), stream)
}
