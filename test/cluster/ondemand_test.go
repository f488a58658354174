package cluster

import (
	"fmt"
	"testing"

	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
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
	k := c.client()
	proctest.CreateOnDemand(t, k, stream)
	victim := c.Named(c.awaitHealthy(t).Raft.Leader)
	l := startLoad(t, k, stream, history.New(), 8)
	victim.Kill(t)
	proctest.AwaitShards(t, k, stream, most)
	victim.StartAndWait(t)
	c.awaitHealthy(t)
	l.Stop()
	proctest.AwaitShards(t, k, stream, 4)
	c.verify(t, l)
}
