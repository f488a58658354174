package broker

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/broker/control/recall"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
	"shardstream/test/harness/form"
	"shardstream/test/harness/memfs"
)

// spares adds n machines whose brokers can join the cluster later.
func spares(n int) func(*bubbleCluster) { return func(c *bubbleCluster) { c.spares = n } }

// join starts a new broker with an empty disk on a machine that is not in the cluster.
func (n *bubbleNode) join() {
	n.killAndWait()
	n.mu.Lock()
	n.dir += "+"
	n.disk = memfs.New()
	makeDirs(n.cluster.t, n.disk, n.dir)
	n.mu.Unlock()
	n.outside.Store(false)
	n.start()
}

// propose proposes a command at any broker that answers. The result may be a refusal.
func (c *bubbleCluster) propose(cmd *pb.Command) *pb.CommandResult {
	c.t.Helper()
	var errs []error
	for _, n := range c.nodes {
		b := n.broker()
		if b == nil || n.outside.Load() {
			continue
		}
		ctx, cancel := context.WithTimeout(context.Background(), 15*time.Second)
		result, err := b.control.Propose(ctx, cmd)
		cancel()
		if err == nil {
			return result
		}
		errs = append(errs, fmt.Errorf("%s: %w", n.name, err))
	}
	c.t.Fatalf("%s: %v", metadata.CommandName(cmd), errors.Join(errs...))
	return nil
}

// mustPropose proposes an operator's command, which must succeed.
func (c *bubbleCluster) mustPropose(cmd *pb.Command) {
	c.t.Helper()
	if r := c.propose(cmd); r.Error != 0 {
		c.t.Fatalf("%s: %v", metadata.CommandName(cmd), r)
	}
}

func drainCommand(node string) *pb.Command {
	return &pb.Command{Op: &pb.Command_DrainBroker{DrainBroker: &pb.DrainBroker{NodeId: node}}}
}

func removeCommand(node string) *pb.Command {
	return &pb.Command{Op: &pb.Command_RemoveBroker{RemoveBroker: &pb.RemoveBroker{NodeId: node}}}
}

// remove waits until the broker is drained, and removes it like `shardstream cluster remove`. It
// returns the reasons for which the removal had to wait.
func (n *bubbleNode) remove() (waited []string) {
	n.cluster.t.Helper()
	n.cluster.await(n.name+" has no replicas", func() bool { return !holdsReplicas(n.cluster.state(), n.name) })
	n.expectErrors()
	for range 120 {
		r := n.cluster.propose(removeCommand(n.name))
		switch r.Error {
		case pb.ErrorKind_ERROR_KIND_NONE:
			n.outside.Store(true)
			return waited
		case pb.ErrorKind_ERROR_KIND_UNAVAILABLE:
			waited = append(waited, r.Detail)
		default:
			n.cluster.t.Fatal(r)
		}
		time.Sleep(time.Second)
	}
	n.cluster.t.Fatalf("%s can't be removed: %s", n.name, waited[len(waited)-1])
	return nil
}

func holdsReplicas(state *metadata.State, node string) bool {
	return slices.ContainsFunc(allShards(state), func(s *pb.Shard) bool { return metadata.ReplicaOn(s, stream.NodeID(node)) != nil })
}

// raftServers returns the names of raft's servers, with brackets around those that do not vote.
func (c *bubbleCluster) raftServers() string {
	var list []string
	for _, s := range c.raftLeader().broker().meta.Servers() {
		name := s.NodeID
		if !s.Voter {
			name = "[" + name + "]"
		}
		list = append(list, name)
	}
	slices.Sort(list)
	return strings.Join(list, " ")
}

func (c *bubbleCluster) awaitRaftServers(want string) {
	c.t.Helper()
	got := ""
	for from := time.Now(); time.Since(from) < 2*time.Minute; time.Sleep(100 * time.Millisecond) {
		if got = c.raftServers(); got == want {
			return
		}
	}
	c.t.Fatalf("raft has %s, want %s", got, want)
}

// TestBubbleScaleOutAndInInAHurry adds four brokers to three, and then removes any four of
// the seven, under load and as fast as the commands allow. Meanwhile, a broker is killed
// and restarted. The operator stops each removed broker at once, and uses its machine again
// in the next round. With SHARDSTREAM_LONG, there are 20 rounds.
func TestBubbleScaleOutAndInInAHurry(t *testing.T) {
	rounds, seed := 1, uint64(1)
	if form.Long() {
		rounds, seed = 20, uint64(time.Now().UnixNano())
	}
	t.Logf("seed %d", seed)
	inLoadedCluster(t, 3, func(c *bubbleCluster, _ *bubbleLoad) {
		random := rand.New(rand.NewPCG(seed, 0))
		all := slices.Clone(c.nodes)
		for range rounds {
			for _, n := range all[3:] {
				n.join()
			}
			victim, after, down := all[random.IntN(len(all))], time.Duration(random.Int64N(int64(5*time.Second))), time.Duration(random.Int64N(int64(time.Second)))
			var killing sync.WaitGroup
			killing.Go(func() {
				time.Sleep(after)
				victim.kill()
				time.Sleep(down)
				victim.restart()
				if victim.outside.Load() {
					victim.expectErrors() // because the node was removed
				}
			})
			for _, n := range all[3:] {
				n.awaitUp()
			}
			c.mustPropose(&pb.Command{Op: &pb.Command_Rebalance{Rebalance: &pb.Rebalance{}}})
			c.await("the cluster is balanced", func() bool { return c.state().Cluster().RebalancingSinceMs == 0 })
			random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
			for _, n := range all[3:] {
				c.mustPropose(drainCommand(n.name))
			}
			for _, n := range all[3:] {
				waited := n.remove()
				n.kill()
				t.Logf("%s was removed; the command waited for %q", n.name, slices.Compact(waited))
			}
			killing.Wait()
			t.Logf("%s was killed after %v, and was down for %v", victim.name, after, down)
		}
		names := []string{all[0].name, all[1].name, all[2].name}
		slices.Sort(names)
		c.awaitRaftServers(strings.Join(names, " "))
	}, spares(4))
}

// TestBubbleRemovedVotersEnd removes three of six brokers, 100 ms apart. They are voters, and one of
// them is the raft leader. Their processes must end once raft has removed their servers, and not before.
func TestBubbleRemovedVotersEnd(t *testing.T) {
	inBubbleCluster(t, 6, func(c *bubbleCluster) {
		c.await("five voters", func() bool { return strings.Count(c.raftServers(), "[") == 1 })
		leader := c.raftLeader()
		var leaving []*bubbleNode
		for _, s := range leader.broker().meta.Servers() {
			if s.Voter && len(leaving) < 3 {
				leaving = append(leaving, c.node(s.NodeID))
			}
		}
		if !slices.Contains(leaving, leader) {
			leaving[0] = leader
		}
		for _, n := range leaving {
			c.mustPropose(drainCommand(n.name))
		}
		for _, n := range leaving {
			n.remove()
			time.Sleep(100 * time.Millisecond)
		}
		for _, n := range leaving {
			c.await(n.name+" ends", func() bool { return n.died() != nil })
			if !strings.Contains(n.died().Error(), n.name+" was removed from the cluster") {
				t.Error(n.died())
			}
			if servers := c.raftServers(); strings.Contains(servers, n.name) {
				t.Errorf("%s ended, but raft still has %s", n.name, servers)
			}
		}
		if got := c.raftServers(); strings.Contains(got, "[") || strings.Count(got, "n") != 3 {
			t.Errorf("raft has %s", got)
		}
	})
}

// TestBubbleOnlyVoterIsRemoved removes the only voter of two brokers. The other broker must get a
// vote first.
func TestBubbleOnlyVoterIsRemoved(t *testing.T) {
	inBubbleCluster(t, 2, func(c *bubbleCluster) {
		only, other := c.raftLeader(), c.follower()
		c.awaitRaftServers(fmt.Sprintf("[%s] %s", other.name, only.name))
		c.mustPropose(drainCommand(only.name))
		if waited := only.remove(); len(waited) == 0 || !strings.Contains(waited[0], "still needs the vote of broker") {
			t.Errorf("the removal waited for %q", waited)
		}
		only.kill()
		c.awaitRaftServers(other.name)
		c.mustPropose(&pb.Command{Op: &pb.Command_CreateStream{CreateStream: &pb.CreateStream{Name: "s", ShardCount: 1}}})
	})
}

// TestBubbleRemovalBesideADeadVoter removes a voter while another voter is dead and two new brokers
// have just joined. The removed voter must keep its vote until the new brokers have theirs.
func TestBubbleRemovalBesideADeadVoter(t *testing.T) {
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		others := c.followers()
		others[0].kill()
		for _, n := range c.nodes[3:] {
			n.join()
			n.awaitUp()
		}
		c.mustPropose(drainCommand(others[1].name))
		others[1].remove()
		others[1].kill()
		c.await("the new brokers vote", func() bool { return strings.HasSuffix(c.raftServers(), " n4 n5") })
		bringUp(others[0])
	}, spares(2))
}

// TestBubbleRemovalRightAfterTheDrain removes a voter without replicas while its drain is
// being committed, and again before its next beat. The metadata must still survive the death
// of another voter.
func TestBubbleRemovalRightAfterTheDrain(t *testing.T) {
	inBubbleCluster(t, 4, func(c *bubbleCluster) {
		time.Sleep(100 * time.Millisecond) // wait for the first beats
		n := c.follower()
		var draining sync.WaitGroup
		draining.Go(func() { c.mustPropose(drainCommand(n.name)) })
		synctest.Wait()
		c.propose(removeCommand(n.name))
		draining.Wait()
		synctest.Wait()
		n.remove()
		if servers := c.raftServers(); strings.Contains(servers, "[n4]") {
			t.Errorf("%s was removed before another broker had its vote: %s", n.name, servers)
		}
	})
}

// TestBubbleRemovedBrokerReturns lets a removed broker join again with an empty disk. With its old
// disk, its process must end with an error that asks for an empty disk.
func TestBubbleRemovedBrokerReturns(t *testing.T) {
	inBubbleCluster(t, 4, func(c *bubbleCluster) {
		c.awaitHealthy()
		n := c.nodes[3]
		for range 2 {
			c.mustPropose(drainCommand(n.name))
			n.remove()
			c.await(n.name+" ends", func() bool { return n.died() != nil })
			n.kill()
			n.restart()
			n.expectErrors()
			c.await(n.name+" ends again", func() bool { return n.died() != nil })
			if !strings.Contains(n.died().Error(), "start it with an empty data directory") {
				t.Errorf("with its old disk, the process ended with: %v", n.died())
			}
			n.join()
			n.awaitUp()
			c.awaitHealthy()
		}
	})
}

// TestBubbleRemovedBrokersReturnInAHurry lets removed brokers join again with empty disks
// while raft still has servers of their previous disks, and removes them again. Raft must
// keep none of these servers.
func TestBubbleRemovedBrokersReturnInAHurry(t *testing.T) {
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		added := c.nodes[3:]
		for range 2 {
			for _, n := range added {
				n.join()
			}
			for _, n := range added {
				n.awaitUp()
				c.mustPropose(drainCommand(n.name))
				n.remove()
			}
		}
		c.awaitRaftServers("n1 n2 n3")
	}, spares(3))
}

// TestBubbleDisksAreReplacedInAHurry replaces the disks of all brokers, one after the other. It
// continues with the next broker as soon as CaughtUp returns nil. The metadata must not lose its
// majority.
func TestBubbleDisksAreReplacedInAHurry(t *testing.T) {
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		for _, n := range c.nodes {
			n.join()
			n.awaitUp()
			c.await(n.name+" has caught up", func() bool { return n.broker().CaughtUp(DefaultCatchUpLimit) == nil })
		}
		c.awaitHealthy()
	})
}

// TestBubbleReturnAfterVotersWereReplaced restarts a node after most of the voters that it
// remembers were replaced.
func TestBubbleReturnAfterVotersWereReplaced(t *testing.T) {
	inBubbleCluster(t, 4, func(c *bubbleCluster) {
		c.awaitHealthy()
		time.Sleep(2 * recall.SaveEvery)
		away := c.nodes[3]
		away.kill()
		for _, n := range c.nodes[4:] {
			n.join()
			n.awaitUp()
		}
		for _, n := range c.nodes[:2] {
			c.mustPropose(drainCommand(n.name))
			n.remove()
			n.kill()
		}
		bringUp(away)
		c.awaitHealthy()
	}, spares(2))
}

// TestBubbleRestartRightAfterVotersChanged restarts two new voters before peers.json has their
// votes. They must not wait for the previous voter, which never returns.
func TestBubbleRestartRightAfterVotersChanged(t *testing.T) {
	inBubbleCluster(t, 1, func(c *bubbleCluster) {
		added := c.nodes[1:]
		for _, n := range added {
			n.join()
			n.awaitUp()
		}
		c.mustPropose(drainCommand("n1"))
		c.awaitRaftServers("n1 n2 n3")
		time.Sleep(100 * time.Millisecond) // until all raft logs have the change
		c.killAll()
		bringUp(added...)
	}, spares(2))
}

// TestBubbleUnregisteredServerIsRemoved removes a broker that was lost after it joined raft and
// before it registered. Only raft knows this broker.
func TestBubbleUnregisteredServerIsRemoved(t *testing.T) {
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if _, err := c.raftLeader().broker().controller.Join(ctx, &pb.JoinRequest{NodeId: "n9", DiskId: "a-lost-disk", RaftAddress: "10.0.0.9:7071", FeatureLevel: metadata.FeatureLevel}); err != nil {
			t.Fatal(err)
		}
		c.awaitRaftServers("[n9] n1 n2 n3")
		c.mustPropose(removeCommand("n9"))
		c.awaitRaftServers("n1 n2 n3")
		if r := c.propose(removeCommand("n9")); r.Error != pb.ErrorKind_ERROR_KIND_NOT_FOUND {
			t.Error(r)
		}
	})
}

// TestBubbleOlderReleaseIsNotAdmitted lets a new broker of an older release join. The cluster
// must refuse it, because its metadata has commands that the older release does not know.
func TestBubbleOlderReleaseIsNotAdmitted(t *testing.T) {
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		_, err := c.raftLeader().broker().controller.Join(ctx, &pb.JoinRequest{NodeId: "n9", DiskId: "an-empty-disk", RaftAddress: "10.0.0.9:7071"})
		if !errors.Is(err, stream.AlreadyExists) || !strings.Contains(err.Error(), "older release") {
			t.Error(err)
		}
		c.awaitRaftServers("n1 n2 n3")
	})
}
