package cluster

import (
	"fmt"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"shardstream/test/harness/history"
)

// TestRollingRestart stops each broker with SIGTERM and starts it again, one after the other, while
// writers without retries put. No client may get an error. The test prints how long the slowest puts
// took.
func TestRollingRestart(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, patientGateway...)
	l := c.createWithLoad(t, shards, writers)
	times := 1
	if long() {
		times = 10
	}
	for range times {
		for _, n := range c.nodes {
			c.awaitHealthy(t)
			began := time.Now()
			n.Stop(t, syscall.SIGTERM)
			stopped := time.Since(began)
			n.startAndWait(t)
			t.Logf("%s stopped within %s and was back after %s", n.name, stopped.Round(time.Millisecond), time.Since(began).Round(time.Millisecond))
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
	dir := t.TempDir()
	c := &cluster{dir: dir}
	first := c.add(t)
	port := freePorts(t, 2)
	c.endpoint = "http://" + hostPort(port)
	dev := &process{
		name: "dev", log: filepath.Join(dir, "dev.log"), ready: c.endpoint + "/_shardstream/readyz",
		args: []string{"dev", "--listen", hostPort(port), "--data-dir", filepath.Join(dir, first.name), "--stream", stream + ":6"},
	}
	ps := []*process{dev}
	showLogs(t, dir, func() []*process { return ps })
	dev.startAndWait(t)
	l := startLoad(t, c.client(), stream, history.New(), 0)
	l.writable(t, "dev")
	dev.Stop(t, syscall.SIGTERM)

	// The directory has the node's name, which differs from the one in args.
	first.args = slices.DeleteFunc(c.args(first, 1), func(a string) bool { return a == "--node-id" || a == first.name })
	ps = append(ps, &first.process)
	first.startAndWait(t)
	gateway := &process{
		name: "gateway", log: filepath.Join(dir, "gateway.log"), ready: dev.ready,
		args: append([]string{"gateway", "--listen", hostPort(port), "--brokers", c.brokers(), "--http-listen", hostPort(port + 1)}, patientGateway...),
	}
	ps = append(ps, gateway)
	gateway.startAndWait(t)
	c.awaitHealthy(t)
	l = startLoad(t, c.client(), stream, l.History, writers)
	for range 2 {
		n := c.grow(t)
		ps = append(ps, &n.process)
		c.awaitStatus(t, func(s status) error {
			for _, node := range s.Nodes {
				if node.InSync != shards {
					return fmt.Errorf("%s has %d replicas in sync", node.Node, node.InSync)
				}
			}
			return nil
		})
		l.writable(t, n.name)
	}
	c.awaitHealthy(t) // waits for three voters
	l.NoErrors(t)
	// The cluster survives the loss of any broker now.
	first.Kill(t)
	l.writable(t, "without the first")
	c.verify(t, l)
}
