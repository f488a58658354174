package cluster

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
	"time"

	harness "shardstream/test/harness/cluster"
	"shardstream/test/harness/form"
	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// TestLargeClusterRecovers puts to 30 brokers in three zones. It kills the zone of the Raft leader, and later starves all
// servers of CPU time for a minute. After each fault, all shards must take puts and the cluster must become healthy.
func TestLargeClusterRecovers(t *testing.T) {
	form.Alone(t, "test-long", "large")
	const brokers, zones, shardsPerBroker, starvation = 30, 3, 8, time.Minute
	c := newCluster(t, zones)
	founders := slices.Clone(c.Brokers)
	for len(c.Brokers) < brokers {
		c.add().Join(founders, 0)
	}
	for i, b := range c.Brokers {
		b.Zone = fmt.Sprint("zone-", i%zones)
	}
	c.addGateway()

	began := time.Now()
	reached := func(what string) {
		t.Helper()
		t.Logf("%s after %.1f s", what, time.Since(began).Seconds())
	}
	for few := range slices.Chunk(c.Brokers, zones) { // many new brokers on one disk would miss each other's deadlines
		harness.Serve(t, few...)
	}
	c.up(t)
	c.createStream(t, stream, brokers*shardsPerBroker)
	c.operate(t, "rebalance", "--wait")
	before := c.awaitHealthy(t)
	for _, n := range before.Nodes {
		if n.Replicas == 0 {
			t.Fatalf("%s has no replica", n.Node)
		}
	}
	l := startLoad(t, c.client(), stream, history.New(), 1)
	l.writable(t, "at first")
	l.History.AwaitMore(t, 500)
	reached("all brokers take puts")
	t.Log(l.Phase())

	lostZone := c.Named(before.Raft.Leader).Zone
	lost := slices.DeleteFunc(slices.Clone(c.Brokers), func(b *broker) bool { return b.Zone != lostZone })
	began = time.Now()
	for _, b := range lost {
		b.Kill(t)
	}
	l.writable(t, "without a zone")
	reached("a zone is lost: all shards take puts")
	l.History.AwaitMore(t, 500)
	began = time.Now()
	for few := range slices.Chunk(lost, zones) {
		harness.Serve(t, few...)
	}
	c.awaitHealthy(t)
	reached("the zone returns: the cluster is healthy")
	t.Log(l.Phase())

	starve(t, starvation)
	began = time.Now()
	t.Log("during the starvation: ", l.Phase())
	l.writable(t, "after the starvation")
	reached("the starvation ends: all shards take puts")
	after := c.awaitHealthy(t)
	reached("the starvation ends: the cluster is healthy")
	t.Logf("Raft terms: %d; metadata entries: %d", after.Raft.Term-before.Raft.Term, after.MetadataIndex-before.MetadataIndex)
	c.verify(t, l)
}

// starve keeps all CPUs busy with other processes for some time.
func starve(t *testing.T, length time.Duration) {
	log := filepath.Join(t.TempDir(), "log")
	for range proctest.Count(t, "SHARDSTREAM_BUSY_PROCESSES", 64*runtime.NumCPU()) {
		busy := proctest.Start(t, "busy", log, exec.Command("sh", "-c", "while :; do :; done"))
		defer busy.End()
	}
	time.Sleep(length) // the fault's duration
}
