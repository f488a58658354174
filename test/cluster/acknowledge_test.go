package cluster

import (
	"fmt"
	"slices"
	"syscall"
	"testing"

	"shardstream/test/harness/proctest"
)

// leader returns the broker that leads a shard of the test's stream.
func (c *cluster) leader(t *testing.T, shard int) (b *broker) {
	t.Helper()
	proctest.Eventually(t, func() error {
		all := c.describe(t, stream)
		name := all[shard%len(all)].Leader
		if name == "" {
			return fmt.Errorf("shard %d has no leader", shard)
		}
		b = c.Named(name)
		return nil
	})
	return b
}

// victim returns a leader of shards or a follower. The brokers of a calm cluster may lead nothing,
// so a fault that visits them in turn could miss the leader.
func (c *cluster) victim(t *testing.T, round int, leads bool) *broker {
	t.Helper()
	leader := c.leader(t, round)
	if leads {
		return leader
	}
	return c.Brokers[(slices.Index(c.Brokers, leader)+1+round%(len(c.Brokers)-1))%len(c.Brokers)]
}

// awaitReplicated waits until each follower of the test's stream has all records that are committed now.
// With --acknowledge two, an in-sync replica may lack the newest ones.
func (c *cluster) awaitReplicated(t *testing.T) {
	t.Helper()
	committed := make(map[string]uint64)
	proctest.Eventually(t, func() (err error) {
		for _, shard := range c.describe(t, stream) {
			if len(shard.Replicas) == 0 {
				continue // only the archive has its records
			}
			if shard.HighWatermark == nil {
				return fmt.Errorf("the leader of %s does not answer", shard.Shard)
			}
			if _, known := committed[shard.Shard]; !known {
				committed[shard.Shard] = *shard.HighWatermark
			}
			for _, r := range shard.Replicas {
				if r.Node != shard.Leader && r.DurableEnd < committed[shard.Shard] {
					err = fmt.Errorf("%s has %d of %d records of %s", r.Node, r.DurableEnd, committed[shard.Shard], shard.Shard)
				}
			}
		}
		return err
	})
}

// awaitTwo waits until all shards of the test's stream commit on any two disks.
func (c *cluster) awaitTwo(t *testing.T) {
	t.Helper()
	proctest.Eventually(t, func() error {
		for _, shard := range c.describe(t, stream) {
			if shard.Acknowledge != "two" {
				return fmt.Errorf("%s acknowledges %q", shard.Shard, shard.Acknowledge)
			}
		}
		return nil
	})
}

// TestAcknowledgeTwo pauses a follower, puts records without it, and kills the leader. The two other
// brokers must then have all records.
func TestAcknowledgeTwo(t *testing.T) {
	t.Parallel()
	c := startClusterOf(t, 3, []string{"--acknowledge", "two"}, patientGateway...)
	l := c.createWithLoad(t, shards, 0)
	c.awaitTwo(t)
	l.writable(t, "before")
	leader := c.leader(t, 0)
	follower := c.Brokers[(slices.Index(c.Brokers, leader)+1)%len(c.Brokers)]
	follower.Signal(t, syscall.SIGSTOP)
	l.writable(t, "without a follower")
	leader.Kill(t)
	follower.Signal(t, syscall.SIGCONT)
	l.writable(t, "without the leader")
	c.verify(t, l)
}
