package broker

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"shardstream/broker/control/restart"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// withSlowBroker runs f in a loaded cluster, in which f makes one disk slow. It does so with syncs below and
// above the stall limit, and with --acknowledge two.
func withSlowBroker(t *testing.T, spareNodes int, f func(c *bubbleCluster, l *bubbleLoad, slowDown func(*bubbleNode))) {
	for _, variant := range []struct {
		sync time.Duration
		two  bool
	}{{slowSync, false}, {450 * time.Millisecond, false}, {slowSync, true}} {
		t.Run(fmt.Sprintf("%v,two=%t", variant.sync, variant.two), func(t *testing.T) {
			inLoadedCluster(t, 3, func(c *bubbleCluster, l *bubbleLoad) {
				l.slow.Store(true)
				f(c, l, func(n *bubbleNode) { n.disk.OnSync(func() { time.Sleep(variant.sync) }) })
				for _, n := range c.nodes {
					n.disk.OnSync(nil)
				}
			}, withoutCheckpoints, spares(spareNodes), func(c *bubbleCluster) { c.acknowledgeTwo = variant.two })
		})
	}
}

// within fails the test unless a condition holds within a minute.
func (c *bubbleCluster) within(what string, holds func() bool) {
	c.t.Helper()
	for began := time.Now(); !holds(); time.Sleep(50 * time.Millisecond) {
		if time.Since(began) > time.Minute {
			c.t.Fatalf("not within a minute: %s", what)
		}
	}
}

func (n *bubbleNode) isInEverySet() bool {
	return !slices.ContainsFunc(allShards(n.cluster.state()), func(s *pb.Shard) bool {
		return !metadata.IsIntactMember(s, metadata.ReplicaOn(s, stream.NodeID(n.name)))
	})
}

func TestBubbleRollingRestartBesideASlowBroker(t *testing.T) {
	withSlowBroker(t, 0, func(c *bubbleCluster, l *bubbleLoad, slowDown func(*bubbleNode)) {
		slow, maintained, stopped := c.nodes[0], c.nodes[1], c.nodes[2]
		slow.killAndWait()
		bringUp(slow)
		slowDown(slow)
		l.expectAvoided(slow)
		must(c.t, slow.broker().CaughtUp(time.Hour))

		c.mustPropose(&pb.Command{Op: &pb.Command_EnterMaintenance{EnterMaintenance: &pb.EnterMaintenance{NodeId: maintained.name}}})
		time.Sleep(10 * time.Second)
		for range 50 {
			if !slow.isInEverySet() {
				c.t.Fatal("the slow broker is out of sync while another broker is in maintenance")
			}
			time.Sleep(100 * time.Millisecond)
		}
		c.mustPropose(&pb.Command{Op: &pb.Command_LeaveMaintenance{LeaveMaintenance: &pb.LeaveMaintenance{NodeId: maintained.name}}})
		l.expectAvoided(slow)

		if verdict := restart.Check(stopped.broker().RestartFacts()); !verdict.Safe {
			c.t.Fatal(verdict)
		}
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		must(c.t, stopped.broker().Close(ctx))
		if ctx.Err() != nil || !slow.isInEverySet() {
			c.t.Error("a broker has stopped before the slow broker took its place")
		}
		bringUp(stopped)
	})
}

func TestBubbleMovesFinishBesideASlowBroker(t *testing.T) {
	withSlowBroker(t, 1, func(c *bubbleCluster, l *bubbleLoad, slowDown func(*bubbleNode)) {
		c.ensureStream("wide", 360) // more than one round of copies
		dead, slow := c.nodes[0], c.nodes[3]
		slow.join()
		slow.awaitUp()
		slowDown(slow)
		for range 2 { // the second rebalance begins with avoided replicas
			c.mustPropose(&pb.Command{Op: &pb.Command_Rebalance{Rebalance: &pb.Rebalance{}}})
			c.within("the rebalance ends", func() bool { return c.state().Cluster().RebalancingSinceMs == 0 })
			if slices.ContainsFunc(allShards(c.state()), func(s *pb.Shard) bool { return len(s.Replicas) != 3 }) {
				c.t.Error("the rebalance has ended before its moves")
			}
			time.Sleep(10 * time.Second)
		}
		dead.kill()
		dead.outside.Store(true)
		c.mustPropose(drainCommand(dead.name))
		c.within("the drain ends", func() bool { return !holdsReplicas(c.state(), dead.name) })
		l.expectAvoided(slow)
	})
}
