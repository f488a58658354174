package broker

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"shardstream/admin/health"
	"shardstream/broker/replication/shards"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// TestBubbleLastCopyOutlivesItsReplica_I29 drains the only intact broker while it is down, so that no leader
// shakes hands with its copy.
func TestBubbleLastCopyOutlivesItsReplica_I29(t *testing.T) {
	inBubbleCluster(t, 4, func(c *bubbleCluster) {
		t := c.t
		c.ensureStream("s", 1)
		id := c.state().StreamByName("s").Id
		c.putTo(id, "old")
		late, intact := c.continueWithout(id, func(_, _ *bubbleNode) { c.putTo(id, "a", "b", "c") })
		c.replace(id, intact)

		bringUp(intact)
		c.await("the metric counts a last copy", func() bool { return countShards(c.state()).lastCopies == 1 })
		intact.killAndWait()
		bringUp(intact)
		time.Sleep(3 * time.Second)
		if f := health.Examine(c.view()).Findings[0]; f.Severity != health.Critical || !strings.Contains(f.What, intact.name+" has the last copy of 3 records") {
			t.Errorf("the first finding is %+v", f)
		}
		remove := &pb.Command{Op: &pb.Command_RemoveBroker{RemoveBroker: &pb.RemoveBroker{NodeId: intact.name}}}
		if r, err := late.broker().control.Propose(t.Context(), remove); !strings.Contains(r.GetDetail(), "cluster salvage") {
			t.Errorf("the broker's removal returns %v, %v", r, err)
		}
		ref := c.view().LastCopies()[0].Ref
		r, err := shards.Salvage{Host: func() *shards.Host { return intact.broker().host }}.ReadCopy(t.Context(), &pb.ReadCopyRequest{Copy: ref})
		must(t, err)
		if got, err := valuesOf(r.Batches, 1); !slices.Equal(got, []string{"a", "b", "c"}) {
			t.Errorf("the copy has %q; %v", got, err)
		}
		propose(t, late.broker(), &pb.Command{Op: &pb.Command_ReleaseCopy{ReleaseCopy: &pb.ReleaseCopy{StreamId: id, ReplicaId: ref.ReplicaId}}})
		c.await("the copy is set aside", func() bool { return !intact.broker().host.Holds(id) && countShards(c.state()).lastCopies == 0 })
	}, withTwo)
}

// continueWithout lets a stream's first shard lose what write puts, and take a new record. Only intact, which is down, has the lost ones.
func (c *bubbleCluster) continueWithout(id uint64, write func(older, intact *bubbleNode)) (late, intact *bubbleNode) {
	c.awaitSpare(1)
	time.Sleep(100 * time.Millisecond)
	older, late, intact := c.members(id)
	snapshot := older.disk.Clone()
	c.net.setCut(older.machine, late.machine, true)
	write(older, intact)
	for _, n := range c.nodes {
		n.kill()
	}
	older.process.Wait()
	older.disk = snapshot
	c.net.setCut(older.machine, intact.machine, false)
	c.net.setCut(older.machine, late.machine, false)
	bringUp(slices.DeleteFunc(slices.Clone(c.nodes), func(n *bubbleNode) bool { return n == intact })...)
	c.putTo(id, "new")
	return late, intact
}

// replace drains a node, and waits until a stream's first shard has no replica there.
func (c *bubbleCluster) replace(id uint64, n *bubbleNode) {
	propose(c.t, c.raftLeader().broker(), &pb.Command{Op: &pb.Command_DrainBroker{DrainBroker: &pb.DrainBroker{NodeId: n.name}}})
	c.await("the replica is replaced", func() bool { return metadata.ReplicaOn(c.state().Shard(id, 0), stream.NodeID(n.name)) == nil })
}

// TestBubbleLastCopyAfterARecovery_I29 loses the first records after a recovery, whose offsets an operator had given up.
func TestBubbleLastCopyAfterARecovery_I29(t *testing.T) {
	inBubbleCluster(t, 5, func(c *bubbleCluster) {
		c.ensureStream("s", 1)
		id := c.state().StreamByName("s").Id
		c.putTo(id, "old")
		c.awaitSpare(1)
		time.Sleep(100 * time.Millisecond)
		leader, _, third := c.members(id)
		leader.kill()
		third.kill()
		c.await("the shard is offline", func() bool { return metadata.IsOffline(c.state().Shard(id, 0)) })
		propose(c.t, c.raftLeader().broker(), health.Losses(c.view(), nil, []string{leader.name, third.name})[0].Command("operator", ""))
		bringUp(leader, third)

		_, intact := c.continueWithout(id, func(_, _ *bubbleNode) { c.putTo(id, "a", "b", "c") })
		c.replace(id, intact)
		bringUp(intact)
		time.Sleep(5 * time.Second)
		if got := c.view().LastCopies(); len(got) != 1 || got[0].Records != 3 {
			c.t.Errorf("the last copies are %+v", got)
		}
	}, withTwo)
}

// TestBubbleLastCopyBehindATrim_I29 lets the shard trim the offsets of the lost records, as it does with an archive.
func TestBubbleLastCopyBehindATrim_I29(t *testing.T) {
	for name, nodes := range map[string]int{"kept": 4, "replaced": 4, "all replicas are new": 7} {
		t.Run(name, func(t *testing.T) {
			inBubbleCluster(t, nodes, func(c *bubbleCluster) {
				c.ensureStream("s", 1)
				id := c.state().StreamByName("s").Id
				c.putTo(id, "old")
				_, intact := c.continueWithout(id, func(_, _ *bubbleNode) { c.putTo(id, "a", "b", "c") })
				if name != "kept" {
					c.replace(id, intact)
				}
				c.putTo(id, "2", "3", "4")
				leader := c.node(metadata.LeaderNode(c.state().Shard(id, 0)))
				leader.killAndWait() // so that the trim passes a whole epoch
				bringUp(leader)
				c.putTo(id, "5", "6")
				time.Sleep(time.Second)
				for _, n := range c.nodes {
					if n != intact {
						n.expectErrors() // the leader's alarm
						for _, log := range n.broker().records.Replicas() {
							log.TrimTo(6)
						}
					}
				}
				if name == "all replicas are new" {
					for _, r := range c.state().Shard(id, 0).Replicas {
						c.replace(id, c.node(r.NodeId))
					}
					time.Sleep(5 * time.Second)
					others := slices.DeleteFunc(slices.Clone(c.nodes), func(n *bubbleNode) bool { return n == intact })
					for _, n := range others {
						n.killAndWait()
					}
					bringUp(others...)
				}
				bringUp(intact)
				time.Sleep(5 * time.Second)
				if got := c.view().LastCopies(); len(got) != 1 || got[0].Start != 1 || got[0].Records != 3 {
					c.t.Errorf("the last copies are %+v", got)
				}
			}, withTwo)
		})
	}
}

// TestBubbleLossWithoutProofIsLogged_I29 cuts the only intact broker off before it hears of the commit.
func TestBubbleLossWithoutProofIsLogged_I29(t *testing.T) {
	for _, replaced := range []bool{false, true} {
		t.Run(fmt.Sprint("replaced=", replaced), func(t *testing.T) {
			log, err := os.Create(filepath.Join(t.TempDir(), "log"))
			must(t, err)
			defer log.Close()
			inBubbleCluster(t, 4, func(c *bubbleCluster) {
				c.ensureStream("s", 1)
				id := c.state().StreamByName("s").Id
				_, intact := c.continueWithout(id, func(older, intact *bubbleNode) {
					c.putTo(id, "a")
					c.net.setCut(older.machine, intact.machine, true)
				})
				if replaced {
					c.replace(id, intact)
				}
				bringUp(intact)
				time.Sleep(5 * time.Second)
			}, withTwo, func(c *bubbleCluster) { c.logger = slog.New(slog.NewTextHandler(log, nil)) })
			lines, err := os.ReadFile(log.Name())
			must(t, err)
			if got := string(lines); strings.Count(got, "dropped the records of unfinished puts") != 1 || !strings.Contains(got, "offset=0 records=1 ") {
				t.Errorf("the log does not name the record once:\n%s", got)
			}
		})
	}
}
