package cluster

import (
	"syscall"
	"testing"
	"time"
)

// TestReplaceDisksAndBrokers follows the steps of docs/operations.md without a pause, while writers
// put. It replaces
//   - the disk of each broker,
//   - a broker whose machine is lost with a new one,
//   - a running broker with the lost one, which comes back with an empty disk.
//
// No client may get an error. In the end, none of the disks that got the first records is in use.
func TestReplaceDisksAndBrokers(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, patientGateway...)
	l := c.createWithLoad(t, shards, writers)
	began := time.Now()
	done := func(what string) { t.Logf("%s after %s", what, time.Since(began).Round(time.Millisecond)) }
	for _, n := range c.nodes {
		n.Stop(t, syscall.SIGTERM)
		c.emptyDisk(t, n)
		n.start(t)
		n.awaitHealthyCluster(t)
		done(n.name + " has another disk")
	}

	replace := func(old, by *broker) {
		t.Helper()
		by.args = c.args(by, 0)
		by.start(t)
		c.repeat(t, "drain", old.name, "--wait")
		c.repeat(t, "remove", old.name)
		done(by.name + " replaces " + old.name)
	}
	lost, running := c.nodes[0], c.nodes[1]
	lost.Kill(t)
	c.emptyDisk(t, lost)
	replace(lost, c.add(t))
	replace(running, lost)
	running.Wait(t) // a removed broker exits by itself
	c.nodes = []*broker{c.nodes[0], c.nodes[2], c.nodes[3]}
	c.awaitHealthy(t)
	l.NoErrors(t)
	c.verify(t, l)
	for _, n := range c.nodes {
		n.Stop(t, syscall.SIGTERM)
	}
}
