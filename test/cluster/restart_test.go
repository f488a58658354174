package cluster

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	harness "shardstream/test/harness/cluster"
	"shardstream/test/harness/form"
	"shardstream/test/harness/history"
)

// TestSmokeRollingRestart stops each broker with SIGTERM and starts it again, one after the other, while
// writers without retries put. No client may get an error. The test prints how long the slowest puts
// took.
func TestSmokeRollingRestart(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, patientGateway...)
	l := c.createWithLoad(t, shards, writers)
	times := 1
	if form.Long() {
		times = 10
	}
	for range times {
		for _, n := range c.Brokers {
			c.awaitHealthy(t)
			began := time.Now()
			n.Stop(t, syscall.SIGTERM)
			stopped := time.Since(began)
			n.StartAndWait(t)
			t.Logf("%s stopped within %s and was back after %s", n.Name, stopped.Round(time.Millisecond), time.Since(began).Round(time.Millisecond))
		}
	}
	c.awaitHealthy(t)
	l.NoErrors(t)
	c.verify(t, l)
}

// TestClusterFromDevDirectory puts into `shardstream dev`, and then starts a broker with its directory. Two
// more brokers join under load. Then the cluster must survive the loss of the first broker, and no
// record may be lost.
func TestClusterFromDevDirectory(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 0)
	dev := harness.New(t, program).Add(harness.Dev, "dev", "--stream", stream+":6")
	c.endpoint = dev.Endpoint()
	dev.StartAndWait(t)
	l := startLoad(t, c.client(), stream, history.New(), 0)
	l.writable(t, "dev")
	dev.Stop(t, syscall.SIGTERM)

	first := c.AddFounders("node-1")[0]
	first.Dir, first.Flags = dev.Dir, []string{"--node-id="} // the directory has the node's name
	c.addGateway(patientGateway...)
	c.up(t)
	l = startLoad(t, c.client(), stream, l.History, writers)
	for range 2 {
		n := c.grow(t)
		c.awaitStatus(t, func(s status) error {
			for _, node := range s.Nodes {
				if node.InSync != shards {
					return fmt.Errorf("%s has %d replicas in sync", node.Node, node.InSync)
				}
			}
			return nil
		})
		l.writable(t, n.Name)
	}
	c.awaitHealthy(t) // waits for three voters
	l.NoErrors(t)
	// The cluster survives the loss of any broker now.
	first.Kill(t)
	l.writable(t, "without the first")
	c.verify(t, l)
}
