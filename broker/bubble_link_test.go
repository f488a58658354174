package broker

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// TestBubbleLinkDown cuts the link between two brokers. Both still reach the third, which leads
// raft, so all three are live. A shard led by either broker must continue without the other,
// although no writes reveal the fault.
func TestBubbleLinkDown(t *testing.T) {
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		c.ensureStream("s", 6)
		c.awaitHealthy()
		id := c.state().StreamByName("s").Id
		apart := c.followers()
		link := func(cut bool) {
			c.net.setCut(apart[0].machine, apart[1].machine, cut)
			c.net.setCut(apart[1].machine, apart[0].machine, cut)
		}
		time.Sleep(20 * time.Second) // until each broker leads some shards
		link(true)
		time.Sleep(5 * time.Second)
		// After this restart, leaders on the other broker still remember the state of the
		// previous process.
		apart[0].kill()
		time.Sleep(100 * time.Millisecond)
		bringUp(apart[0])
		time.Sleep(time.Second)
		before := c.state().Index()
		time.Sleep(10 * time.Second)
		// Some entries record the positions of the journals.
		if n := c.state().Index() - before; n > 50 {
			t.Errorf("%d raft entries in 10 s without a change", n)
		}

		if took := c.reshard(&pb.Reshard{StreamId: id, Kind: pb.ReshardKind_RESHARD_KIND_COUNT, TargetCount: 12}); took > 3*time.Second {
			t.Errorf("the reshard took %v", took)
		}
		link(false)
	})
}

// TestBubbleStartAfterALongStop checks that a node starts quickly after it was down for about a
// minute. The raft leader may have tried to dial the node just before the start.
func TestBubbleStartAfterALongStop(t *testing.T) {
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		for stop := 51 * time.Second; stop < time.Minute; stop += 3 * time.Second {
			n := c.follower()
			n.kill()
			time.Sleep(stop)
			began := time.Now()
			bringUp(n)
			if took := time.Since(began); took > afterRestart {
				t.Errorf("after a stop of %v, the node was up only after %v, want %v", stop, took, afterRestart)
			}
		}
	})
}

// TestBubbleCatchUpUnderLoad restarts a follower while clients write twice as fast as the catch-up
// rate. The follower must catch up, and copy the records that it has missed at that rate.
func TestBubbleCatchUpUnderLoad(t *testing.T) {
	const rate, missed = 1 << 20, 12 << 20
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		c.ensureStream("s", 1)
		c.awaitHealthy()
		time.Sleep(time.Second) // until all nodes know that the shard is open
		id := c.state().StreamByName("s").Id
		leader := c.node(metadata.LeaderNode(c.state().Shard(id, 0)))
		follower := c.nodes[slices.IndexFunc(c.nodes, func(n *bubbleNode) bool { return n != leader && n != c.raftLeader() })]
		value := strings.Repeat("v", rate/4)
		put := func() {
			r, err := leader.broker().Data().Append(context.Background(), &pb.AppendRequest{Batches: []*pb.ShardBatch{{
				Shard: &pb.ShardRef{StreamId: id}, Batch: newBubbleBatch(stream.ShardID{Stream: stream.StreamID(id)}, [16]byte{}, value),
			}}})
			if err != nil || r.Results[0].Error != 0 {
				c.t.Fatal(r, err)
			}
		}
		follower.kill()
		for range missed / len(value) {
			put()
		}
		bringUp(follower)
		began := time.Now()
		for !c.healthy() {
			if time.Since(began) > missed/rate*time.Second {
				c.t.Fatalf("after %v, the follower still lacks %d bytes", time.Since(began), leader.broker().host.Remaining())
			}
			put()
			time.Sleep(time.Second / 8)
		}
		// The rate limits neither the first burst nor the batches in the leader's memory.
		if took := time.Since(began); took < 2*time.Second {
			c.t.Errorf("the follower has caught up after only %v", took)
		}
	}, func(c *bubbleCluster) { c.catchUpRate = rate })
}

// TestBubbleLateRepliesExtendNoReadLease_I12 cuts the raft leader and a shard's leader off from the
// other three voters. Their last replies arrive one at a time, and each extends raft's own lease. The
// load checks that the shard's leader stops answering reads before its successor acknowledges puts.
func TestBubbleLateRepliesExtendNoReadLease_I12(t *testing.T) {
	inLoadedCluster(t, 5, func(c *bubbleCluster, l *bubbleLoad) {
		l.slow.Store(true)
		time.Sleep(12 * time.Second) // all five nodes become voters
		l.slow.Store(false)
		time.Sleep(300 * time.Millisecond)
		lead, followers := c.raftLeader(), c.followers()
		beside, majority := followers[0], followers[1:]
		for _, n := range majority {
			c.net.setCut(n.machine, lead.machine, true)
		}
		time.Sleep(200 * time.Millisecond)
		for _, n := range majority {
			c.net.setCut(lead.machine, n.machine, true)
			c.net.setCut(beside.machine, n.machine, true)
			c.net.setCut(n.machine, beside.machine, true)
		}
		time.Sleep(90 * time.Millisecond)
		for _, n := range majority {
			c.net.setCut(n.machine, lead.machine, false)
			time.Sleep(time.Millisecond)
			c.net.setCut(n.machine, lead.machine, true)
			time.Sleep(480 * time.Millisecond)
		}
		time.Sleep(3 * time.Second)
		for _, n := range c.nodes {
			n.stall(false)
		}
	})
}
