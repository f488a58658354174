package cluster

import (
	"syscall"
	"testing"
	"time"
)

// TestReplaceDisksAndBrokers follows the steps of docs/operate/operations.md without a pause, while writers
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
	for _, n := range c.Brokers {
		n.Stop(t, syscall.SIGTERM)
		n.Wipe(t)
		n.Start(t)
		awaitHealthyCluster(t, n)
		done(n.Name + " has another disk")
	}

	replace := func(old, by *broker) {
		t.Helper()
		by.Join(c.Brokers, 0)
		by.Start(t)
		c.repeat(t, "drain", old.Name, "--wait")
		c.repeat(t, "remove", old.Name, "--yes")
		done(by.Name + " replaces " + old.Name)
	}
	lost, running := c.Brokers[0], c.Brokers[1]
	lost.Kill(t)
	lost.Wipe(t)
	replace(lost, c.add())
	replace(running, lost)
	running.Wait(t) // a removed broker exits by itself
	c.Brokers = []*broker{c.Brokers[0], c.Brokers[2], c.Brokers[3]}
	c.awaitHealthy(t)
	l.NoErrors(t)
	c.verify(t, l)
	for _, n := range c.Brokers {
		n.Stop(t, syscall.SIGTERM)
	}
}
