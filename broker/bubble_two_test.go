package broker

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"shardstream/admin/health"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

func withTwo(c *bubbleCluster) { c.acknowledgeTwo = true }

// awaitSpare waits until the cluster is healthy, and all its shards have this spare.
func (c *bubbleCluster) awaitSpare(spare uint32) {
	c.t.Helper()
	c.await(fmt.Sprint("all shards have the spare ", spare), func() bool {
		return c.healthy() && !slices.ContainsFunc(allShards(c.state()), func(s *pb.Shard) bool { return s.Spare != spare })
	})
}

// members returns the nodes of a stream's first shard: its leader, the follower that an election would
// choose, and the other follower.
func (c *bubbleCluster) members(id uint64) (leader, next, third *bubbleNode) {
	shard := c.state().Shard(id, 0)
	followers := slices.DeleteFunc(slices.Clone(shard.Replicas), func(r *pb.Replica) bool { return r.Id == shard.Leader })
	return c.node(metadata.LeaderNode(shard)), c.node(followers[0].NodeId), c.node(followers[1].NodeId)
}

// logEnd returns the end of the node's copy of a stream's first shard.
func (n *bubbleNode) logEnd(id uint64) stream.Offset {
	records := n.broker().records
	return records.Replica(records.KeysOf(stream.ShardID{Stream: stream.StreamID(id)})[0]).End()
}

// stallDisk makes the syncs of the node's records wait, for a while from now on.
func (n *bubbleNode) stallDisk(d time.Duration) {
	until := time.Now().Add(d)
	n.disk.OnSync(func() { time.Sleep(time.Until(until)) })
}

// failOverToLaggard calls write while the next leader of a stream's first shard gets nothing. Then it
// kills the leader, and returns it when the member that lacks those records was elected.
func (c *bubbleCluster) failOverToLaggard(id uint64, write func()) (killed *bubbleNode) {
	c.t.Helper()
	c.awaitSpare(1)
	time.Sleep(100 * time.Millisecond) // until all members know the high watermark
	leader, next, third := c.members(id)
	c.net.setCut(leader.machine, next.machine, true)
	write()
	if next.logEnd(id) >= third.logEnd(id) || c.state().Shard(id, 0).Spare != 1 {
		c.t.Fatalf("no member lacks records: %v", c.state().Shard(id, 0))
	}
	third.disk.OnSync(func() { time.Sleep(20 * time.Millisecond) }) // so that the comparison takes a while
	leader.killAndWait()
	c.net.setCut(leader.machine, next.machine, false)
	c.await("the laggard is elected", func() bool { return metadata.LeaderNode(c.state().Shard(id, 0)) == next.name })
	return leader
}

// slowest returns the longest time that one of the acknowledged puts since a moment has taken.
func (l *bubbleLoad) slowest(since time.Time) (d time.Duration) {
	for _, s := range l.shards {
		s.mu.Lock()
		for _, a := range s.acks {
			if a.at.After(since) {
				d = max(d, a.at.Sub(s.put[a.value].begun))
			}
		}
		s.mu.Unlock()
	}
	return d
}

// TestBubbleTwoHidesAHangingDisk gives each node a turn, and so each role: the leader, the prompt follower and the late one.
func TestBubbleTwoHidesAHangingDisk(t *testing.T) {
	inLoadedCluster(t, 3, func(c *bubbleCluster, l *bubbleLoad) {
		c.awaitSpare(1)
		for _, n := range c.nodes {
			fault := time.Now()
			n.stallDisk(300 * time.Millisecond)
			time.Sleep(400 * time.Millisecond)
			if took := l.slowest(fault); took > 15*time.Millisecond || !c.healthy() {
				t.Errorf("while the disk of %s hung, a put took %v; healthy: %v", n.name, took, c.healthy())
			}
		}
	}, withTwo)
}

func TestBubbleTwoFailsOverToTheLaggard_I2(t *testing.T) {
	inLoadedCluster(t, 3, func(c *bubbleCluster, l *bubbleLoad) {
		killed := c.failOverToLaggard(l.stream.Id, func() { time.Sleep(200 * time.Millisecond) })
		l.expectWritesWithin(time.Now(), afterKill)
		bringUp(killed)
		c.awaitSpare(1)
	}, withTwo)
}

// TestBubbleRollingRestartChangesTheSetting also checks that the stops delay no put for long.
func TestBubbleRollingRestartChangesTheSetting(t *testing.T) {
	inLoadedCluster(t, 3, func(c *bubbleCluster, l *bubbleLoad) {
		began := time.Now()
		for _, spare := range []uint32{1, 0} {
			c.acknowledgeTwo = spare == 1
			for _, n := range c.nodes {
				l.slow.Store(false)
				must(t, n.broker().Close(c.t.Context()))
				l.slow.Store(true)
				bringUp(n)
				c.awaitHealthy()
				if status, err := n.broker().Cluster().NodeStatus(c.t.Context(), &pb.NodeStatusRequest{}); err != nil || status.AcknowledgeTwo != c.acknowledgeTwo {
					t.Errorf("%s reports %v, %v", n.name, status, err)
				}
			}
			c.awaitSpare(spare)
			if got := countShards(c.state()).spare; got != int(spare)*len(l.shards) {
				t.Errorf("the metric counts %d shards with a spare", got)
			}
		}
		if took := l.slowest(began); took > 2*slowPace {
			t.Errorf("a put took %v", took)
		}
	}, func(c *bubbleCluster) { c.acknowledgeTwo = false })
}

// TestBubbleTwoStopWaitsForItsEviction stops the only follower that has the newest records. It must stay until
// the other follower has them too, because only then can the leader do without it.
func TestBubbleTwoStopWaitsForItsEviction(t *testing.T) {
	inLoadedCluster(t, 3, func(c *bubbleCluster, l *bubbleLoad) {
		c.awaitSpare(1)
		_, slow, stopping := c.members(l.stream.Id)
		slow.stallDisk(900 * time.Millisecond)
		time.Sleep(50 * time.Millisecond)
		b := stopping.broker()
		must(t, b.Close(c.t.Context()))
		for _, shard := range allShards(b.meta.State()) {
			if slices.Contains(shard.InSync, metadata.ReplicaOn(shard, stream.NodeID(stopping.name)).Id) {
				t.Errorf("%s has stopped as a member of %v", stopping.name, shard)
			}
		}
		bringUp(stopping)
	}, withTwo)
}

// putTo puts records into a stream's first shard, each when the previous one is acknowledged.
func (c *bubbleCluster) putTo(id uint64, values ...string) {
	c.t.Helper()
	for _, value := range values {
		var request [16]byte
		copy(request[:], value)
		c.await("a put is acknowledged", func() bool {
			r, err := c.leaderData(id).Append(c.t.Context(), &pb.AppendRequest{Batches: []*pb.ShardBatch{{
				Shard: &pb.ShardRef{StreamId: id}, Batch: newBubbleBatch(stream.ShardID{Stream: stream.StreamID(id)}, request, value),
			}}})
			return err == nil && r.Results[0].Error == 0
		})
	}
}

// leaderData waits until a stream's first shard has a leader that runs, and returns that node's client.
func (c *bubbleCluster) leaderData(id uint64) pb.DataClient {
	c.t.Helper()
	var n *bubbleNode
	c.await("the shard has a leader", func() bool {
		n = c.node(metadata.LeaderNode(c.state().Shard(id, 0)))
		return n != nil && n.broker() != nil
	})
	return n.broker().Data()
}

// view returns what an operator's command sees.
func (c *bubbleCluster) view() *health.View {
	v := &health.View{Meta: new(metadata.View).Apply(metadata.Diff(nil, c.state()))}
	v.AskNodesWith(func(m *pb.Broker) (*pb.NodeStatusResponse, string) {
		b := c.node(m.NodeId).broker()
		if b == nil {
			return nil, "it is down"
		}
		status, _ := b.Cluster().NodeStatus(c.t.Context(), &pb.NodeStatusRequest{Replicas: true, OnDisk: true})
		return status, ""
	})
	return v
}

// TestBubbleTwoLoneSurvivor kills the two members that have the newest record. Five brokers keep the metadata's majority.
func TestBubbleTwoLoneSurvivor(t *testing.T) {
	for name, want := range map[string][]string{"a member returns": {"old", "newest", "later"}, "recover": {"old", "later"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inBubbleCluster(t, 5, func(c *bubbleCluster) {
				t := c.t
				c.ensureStream("s", 1)
				id := c.state().StreamByName("s").Id
				c.putTo(id, "old")
				c.awaitSpare(1)
				time.Sleep(100 * time.Millisecond)
				leader, survivor, third := c.members(id)
				c.net.setCut(leader.machine, survivor.machine, true)
				c.putTo(id, "newest")
				leader.kill()
				third.kill()
				c.net.setCut(leader.machine, survivor.machine, false)
				c.await("the shard is offline", func() bool {
					if log, err := survivor.broker().host.Leader(stream.ShardID{Stream: stream.StreamID(id)}); err == nil {
						if end, err := log.Latest(); err == nil {
							t.Fatalf("the survivor takes %d for the shard's end", end)
						}
					}
					return metadata.IsOffline(c.state().Shard(id, 0))
				})
				if name == "recover" {
					loss := health.Losses(c.view(), nil, []string{leader.name, third.name})[0]
					if !loss.Recoverable() || !loss.MayLag || loss.EndKnown {
						t.Fatalf("the loss is %+v", loss)
					}
					propose(t, c.raftLeader().broker(), loss.Command("ann", ""))
				}
				bringUp(third)
				c.putTo(id, "later")
				r, err := c.leaderData(id).Read(c.t.Context(), &pb.ReadRequest{Shard: &pb.ShardRef{StreamId: id}, MaxRecords: 10, MaxBytes: 1 << 20})
				must(t, err)
				if got, err := valuesOf(r.Batches, 0); !slices.Equal(got, want) {
					t.Errorf("the shard has %q, want %q; %v", got, want, err)
				}
				bringUp(leader)
				c.awaitSpare(1)
			}, withTwo)
		})
	}
}

func (c *bubbleCluster) brokers() (running []*Broker) {
	for _, n := range c.nodes {
		if b := n.broker(); b != nil {
			running = append(running, b)
		}
	}
	return running
}

func TestBubbleTwoLeasesFailOverToTheLaggard_L2(t *testing.T) {
	for name, bytes := range map[string]int{"of entries": 1, "of a compaction": 30_000} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inBubbleCluster(t, 3, func(c *bubbleCluster) {
				c.awaitHealthy()
				createLeaseTable(c.t, c.brokers())
				c.failOverToLaggard(1, func() {
					leader, _, _ := c.members(1)
					for i := range int64(20) {
						leaseAt(c.t, []*Broker{leader.broker()}, putLease(i, 1))
						leaseAt(c.t, []*Broker{leader.broker()}, putLease(-1, bytes))
					}
				})
				if r, _ := leaseAt(c.t, c.brokers(), listTables); len(r.Tables) != 1 || r.Tables[0].Items != 21 {
					c.t.Errorf("the next leader has %v", r)
				}
			}, withTwo)
		})
	}
}

// TestBubbleTwoLedgerIsTrimmedOnlyWhenAllHaveTheCompaction checks that a lone survivor would lack only the
// newest entries of a ledger, and not the older state that a compaction has replaced.
func TestBubbleTwoLedgerIsTrimmedOnlyWhenAllHaveTheCompaction(t *testing.T) {
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		c.awaitHealthy()
		createLeaseTable(c.t, c.brokers())
		c.awaitSpare(1)
		leader, laggard, _ := c.members(1)
		log, err := leader.broker().host.Leader(stream.ShardID{Stream: 1})
		must(c.t, err)
		laggard.stallDisk(500 * time.Millisecond)
		for range 20 {
			leaseAt(c.t, c.brokers(), putLease(-1, 30_000))
		}
		if start := log.Status().Start; start > 0 {
			c.t.Errorf("the ledger starts at %d, although a member lacks the compaction", start)
		}
		c.await("the ledger is trimmed", func() bool { return log.Status().Start > 0 })
	}, withTwo)
}

func TestBubbleTwoQueueFailsOverToTheLaggard_Q2(t *testing.T) {
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		t := c.t
		c.ensureStream("s", 1)
		id := c.state().StreamByName("s").Id
		queue := c.createQueue("q", id)
		receive := func() (r *pb.ReceiveResponse) {
			c.await("a receive gets a record", func() bool {
				r, _ = c.leaderData(queue).Receive(c.t.Context(), &pb.ReceiveRequest{Ledger: queue, Limit: 1, WaitMs: 50, VisibilityMs: 3600_000})
				return len(r.GetDeliveries()) > 0
			})
			return r
		}
		c.putTo(id, "a", "b", "c")
		receive()
		c.failOverToLaggard(queue, func() { receive() })
		if got := receive().Deliveries[0]; got.Receipt.Offset != 2 || got.Count != 1 {
			t.Errorf("after two deliveries and a failover, the queue delivers %v", got)
		}
	}, withTwo)
}
