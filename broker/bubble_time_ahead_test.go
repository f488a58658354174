package broker

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// TestBubbleLocateAboutNow locates times whose earlier records have not all arrived, or are not all committed.
func TestBubbleLocateAboutNow(t *testing.T) {
	t.Parallel()
	inBubbleCluster(t, 5, func(c *bubbleCluster) {
		// The raft leader gets no replica, so that cuts between the replicas fence nobody.
		var id uint64
		for i := 0; id == 0 || metadata.ReplicaOn(c.state().Shard(id, 0), stream.NodeID(c.raftLeader().name)) != nil; i++ {
			c.ensureStream(fmt.Sprint("s", i), 1)
			id = c.state().StreamByName(fmt.Sprint("s", i)).Id
		}
		c.awaitHealthy()
		time.Sleep(time.Second)
		leader := c.node(metadata.LeaderNode(c.state().Shard(id, 0)))
		others := slices.DeleteFunc(c.followers(), func(n *bubbleNode) bool { return n == leader })
		expect := func(what string, ahead time.Duration, want uint64, put func()) {
			done := make(chan struct{})
			go func() { defer close(done); put() }()
			time.Sleep(50 * time.Millisecond)
			got, err := leader.broker().Data().Locate(c.t.Context(), &pb.LocateRequest{
				Shard: &pb.ShardRef{StreamId: id}, Position: pb.Position_POSITION_AT_TIME, TimeMs: time.Now().Add(ahead).UnixMilli(),
			})
			if got.GetOffset() != want {
				c.t.Errorf("%s: %v, %v; want offset %d", what, got, err, want)
			}
			<-done
		}
		slowPut := func(d time.Duration) func() {
			return func() {
				for _, n := range others {
					c.net.setCut(n.machine, leader.machine, true)
					time.AfterFunc(d, func() { c.net.setCut(n.machine, leader.machine, false) })
				}
				c.putTo(id, d.String())
			}
		}
		expect("a time between the third and the fourth put", 700*time.Millisecond, 3, func() {
			for i := range 5 {
				c.putTo(id, fmt.Sprint(i))
				time.Sleep(300 * time.Millisecond)
			}
		})
		expect("a slow commit", 0, 6, slowPut(200*time.Millisecond))
		expect("a stalled commit", 0, 6, slowPut(700*time.Millisecond))
	})
}
