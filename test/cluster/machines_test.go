package cluster

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"shardstream/test/harness/proctest"
)

// machines is a cluster with one broker for each disk. The zone of a broker is its machine.
type machines struct {
	*cluster
	zone map[string]string // by node
}

// startMachines starts three machines with two disks each. Neighbours in c.Brokers share a machine.
func startMachines(t *testing.T, flags ...string) machines {
	t.Helper()
	m := machines{newCluster(t, 6, flags...), map[string]string{}}
	for i, n := range m.Brokers {
		m.zone[n.Name] = fmt.Sprintf("machine-%d", i/2+1)
		n.Flags = []string{"--zone", m.zone[n.Name]}
	}
	m.addGateway(patientGateway...)
	m.up(t)
	return m
}

// awaitCopies waits until each shard has three in-sync replicas and none on the brokers that are
// gone. It returns how many shards have two replicas on one machine.
func (m machines) awaitCopies(t *testing.T, gone ...*broker) (doubled int) {
	t.Helper()
	proctest.Eventually(t, func() error {
		doubled = 0
		for i, shard := range m.describe(t, stream) {
			if len(shard.Replicas) != 3 || len(shard.InSync) != 3 || slices.ContainsFunc(gone, func(n *broker) bool { return slices.Contains(shard.InSync, n.Name) }) {
				return fmt.Errorf("shard %d is %+v", i, shard)
			}
			zones := map[string]bool{}
			for _, node := range shard.InSync {
				zones[m.zone[node]] = true
			}
			doubled += 3 - len(zones)
		}
		return nil
	})
	return doubled
}

// wantSpread checks that each machine has one replica of each shard, and no majority of the voters.
// It returns the number of voters on each machine.
func (m machines) wantSpread(t *testing.T, when string, gone ...*broker) map[string]int {
	t.Helper()
	if doubled := m.awaitCopies(t, gone...); doubled > 0 {
		t.Fatalf("%s, %d shards have two replicas on one machine: %+v", when, doubled, m.describe(t, stream))
	}
	voters := map[string]int{}
	for _, n := range m.awaitStatus(t, func(status) error { return nil }).Nodes {
		if n.RaftRole == "leader" || n.RaftRole == "voter" {
			voters[m.zone[n.Node]]++
		}
	}
	if len(voters) != 3 || slices.Max(slices.Collect(maps.Values(voters))) > 2 {
		t.Fatalf("%s, the machines have these voters: %v", when, voters)
	}
	return voters
}

// replaceDisks starts brokers that are down on empty disks, and rebalances, as docs/operate/operations.md says.
func (m machines) replaceDisks(t *testing.T, nodes ...*broker) {
	t.Helper()
	for _, n := range nodes {
		n.Wipe(t)
		n.Start(t)
	}
	for _, n := range nodes {
		n.AwaitReady(t)
	}
	m.awaitHealthy(t)
	m.repeat(t, "rebalance", "--wait")
	m.awaitEven(t, slices.Collect(maps.Keys(m.zone))...)
}

// TestOneBrokerForEachDisk loses and replaces a disk, and then a machine with two voters, while
// writers put.
func TestOneBrokerForEachDisk(t *testing.T) {
	t.Parallel()
	m := startMachines(t, "--replace-after", "5s", "--leaders", "spread")
	l := m.createWithLoad(t, 8, 2)
	l.writable(t, "before")
	m.wantSpread(t, "at the start")

	disk := m.Brokers[0]
	disk.Kill(t)
	l.writable(t, "without a disk")
	m.wantSpread(t, "without a disk", disk)
	m.replaceDisks(t, disk)
	voters := m.wantSpread(t, "with a new disk")

	lost := m.Brokers[2:4]
	if voters[m.zone[lost[0].Name]] < 2 {
		lost = m.Brokers[4:]
	}
	for _, n := range lost {
		n.Kill(t)
	}
	l.writable(t, "without a machine")
	m.createStream(t, "needs-a-majority", 1)
	if doubled := m.awaitCopies(t, lost...); doubled != len(l.shards) {
		t.Errorf("two machines hold three replicas of each shard, but %d shards have two on one machine", doubled)
	}
	m.replaceDisks(t, lost...)
	m.wantSpread(t, "with a new machine")
	m.verify(t, l)
}
