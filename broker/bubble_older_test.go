package broker

import (
	"slices"
	"strings"
	"testing"
	"time"

	"shardstream/admin/health"
	"shardstream/broker/shards"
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
		c.awaitSpare(1)
		time.Sleep(100 * time.Millisecond)
		older, late, intact := c.members(id)
		snapshot := older.disk.Clone()
		c.net.setCut(older.machine, late.machine, true)
		c.putTo(id, "a", "b", "c")
		for _, n := range c.nodes {
			n.kill()
		}
		older.process.Wait()
		older.disk = snapshot
		c.net.setCut(older.machine, late.machine, false)
		bringUp(slices.DeleteFunc(slices.Clone(c.nodes), func(n *bubbleNode) bool { return n == intact })...)
		c.putTo(id, "new")
		propose(t, late.broker(), &pb.Command{Op: &pb.Command_DrainBroker{DrainBroker: &pb.DrainBroker{NodeId: intact.name}}})
		c.await("the replica is replaced", func() bool { return metadata.ReplicaOn(c.state().Shard(id, 0), stream.NodeID(intact.name)) == nil })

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
