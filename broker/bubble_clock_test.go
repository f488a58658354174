package broker

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/test/harness/form"
)

// wrongBy is the clock offset in these tests. It exceeds the retention period.
const wrongBy = 10 * 24 * time.Hour

// setClock sets how far the machine's clock is ahead.
func (n *bubbleNode) setClock(ahead time.Duration) { n.clockAhead.Store(int64(ahead)) }

func (c *bubbleCluster) killAll() {
	for _, n := range c.nodes {
		n.kill()
	}
}

// downFor kills all processes and waits for d, plus a minute in which idle clients wake up.
func (c *bubbleCluster) downFor(d time.Duration) {
	c.killAll()
	for _, l := range c.loads {
		l.idle.Store(true)
	}
	time.Sleep(d)
	for _, l := range c.loads {
		l.idle.Store(false)
	}
	time.Sleep(time.Minute)
}

// restartFrom restarts all nodes one after the other, beginning with node i, with a pause
// after each.
func (c *bubbleCluster) restartFrom(i int, stagger time.Duration) {
	for j := range c.nodes {
		c.nodes[(i+j)%len(c.nodes)].restart()
		time.Sleep(stagger)
	}
	for _, n := range c.nodes {
		n.awaitUp()
	}
}

// TestBubbleWrongClock_I17 checks that a wrong clock deletes no records, whichever clock is wrong
// and in whatever order the nodes start. Afterwards, the cluster's time must be right, and new
// streams must be created and split as quickly as before (I17).
func TestBubbleWrongClock_I17(t *testing.T) {
	for _, c := range []struct {
		name  string
		nodes int
		quick int // which of the 6 runs belongs to the quick tests; -1 if none does
		act   func(c *bubbleCluster, i int, wrong time.Duration)
	}{
		{"two of three restart", 3, form.Size(-1, 0), func(c *bubbleCluster, i int, wrong time.Duration) {
			third := c.nodes[(i+2)%3]
			third.kill()
			c.await("the other nodes serve all shards without the third", func() bool {
				return !slices.ContainsFunc(allShards(c.state()), func(s *pb.Shard) bool { return len(s.InSync) != 2 || s.Leader == 0 })
			})
			c.killAll()
			c.nodes[i].setClock(wrong)
			for j := range 2 {
				c.nodes[(i+j)%3].restart()
				time.Sleep(time.Duration(i) * 200 * time.Millisecond)
			}
			for j := range 2 {
				c.nodes[(i+j)%3].awaitUp()
			}
			time.Sleep(time.Minute)
			bringUp(third)
		}},
		{"all restart", 3, 1, func(c *bubbleCluster, i int, wrong time.Duration) {
			c.killAll()
			c.nodes[i].setClock(wrong)
			c.restartFrom(i, time.Duration(i)*200*time.Millisecond)
		}},
		{"all restart after days", 3, -1, func(c *bubbleCluster, i int, wrong time.Duration) {
			c.downFor(3 * 24 * time.Hour)
			c.nodes[i].setClock(wrong)
			c.restartFrom(i, 0)
		}},
		{"while all run", 3, -1, func(c *bubbleCluster, i int, wrong time.Duration) {
			c.nodes[i].setClock(wrong)
		}},
		{"all clocks, then they are corrected", 3, -1, func(c *bubbleCluster, i int, wrong time.Duration) {
			c.loads[0].slow.Store(false) // so that the kill interrupts puts, which are then repeated
			time.Sleep(time.Second)
			c.killAll()
			for _, n := range c.nodes {
				n.setClock(wrong)
			}
			c.restartFrom(i, 0)
			time.Sleep(time.Minute)
			for _, n := range c.nodes {
				n.setClock(0)
			}
		}},
		{"a lone node, then its clock is corrected", 1, form.Size(-1, 0), func(c *bubbleCluster, i int, wrong time.Duration) {
			if i == 0 {
				c.killAll()
			}
			c.nodes[0].setClock(wrong)
			if i == 0 {
				c.restartFrom(0, 0)
			}
			time.Sleep(time.Minute)
			c.nodes[0].setClock(0)
		}},
		{"a lone node after days", 1, 0, func(c *bubbleCluster, _ int, _ time.Duration) {
			c.downFor(3 * 24 * time.Hour)
			c.restartFrom(0, 0)
		}},
	} {
		for run := range 6 {
			i, wrong := run%3, wrongBy
			if run >= 3 {
				wrong = -wrong
			}
			if c.nodes == 1 && i > 1 {
				continue
			}
			t.Run(fmt.Sprint(c.name, ", n", i+1, " by ", wrong), func(t *testing.T) {
				longUnless(t, run == c.quick)
				inLoadedCluster(t, c.nodes, func(bc *bubbleCluster, l *bubbleLoad) {
					l.slow.Store(true)
					time.Sleep(3 * time.Second)
					c.act(bc, i, wrong)
					time.Sleep(time.Minute + 5*time.Second)
					bc.awaitHealthy()
					bc.checkTime()
					bc.checkCreateAndSplit("new")
				})
			})
		}
	}
}

// TestBubbleOneClockIsNoMajority_I17 kills one of three brokers. A second broker is fenced but
// still votes, as during its start or its stop. The wrong clock of the third must not become the
// cluster's time.
func TestBubbleOneClockIsNoMajority_I17(t *testing.T) {
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		time.Sleep(time.Second) // until the nodes agree on the time
		leader := c.raftLeader()
		leader.setClock(wrongBy)
		others := c.followers()
		others[0].kill()
		time.Sleep(5 * time.Second)
		others[1].broker().stop() // stops the broker's beats, but not raft
		time.Sleep(2 * time.Second)
		if ahead := leader.broker().clock.AgreedMs() - time.Now().UnixMilli(); ahead > 100 {
			t.Errorf("the cluster's time is ahead by %v", time.Duration(ahead)*time.Millisecond)
		}
	})
}

// TestBubbleRepeatAfterWrongClocks_I22 stores a request and restarts all nodes with wrong clocks.
// No node may store a repeat, even after the cluster's time has followed the clocks.
func TestBubbleRepeatAfterWrongClocks_I22(t *testing.T) {
	for nodes, quick := range map[int]bool{1: true, 3: false} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			longUnless(t, quick)
			inLoadedCluster(t, nodes, func(c *bubbleCluster, l *bubbleLoad) {
				l.slow.Store(true)
				s := l.shards[0]
				request := s.newRequest("repeated", bubblePut{mustSucceed: true})
				put := func() (offset uint64) {
					c.await("the request is answered", func() (ok bool) {
						offset, ok = l.put(s, "repeated", request, true)
						return ok
					})
					return offset
				}
				first := put()
				s.acknowledge("repeated", first)
				c.killAll()
				for _, n := range c.nodes {
					n.setClock(wrongBy)
				}
				c.restartFrom(0, 0)
				for range 10 {
					if again := put(); again != first {
						t.Fatalf("stored at offset %d, and again at %d", first, again)
					}
					time.Sleep(10 * time.Second)
				}
			})
		})
	}
}

// refreshEvery is how often an idle controller updates the time in the metadata.
const refreshEvery = metadata.MaxStep * 2 / 3

// TestBubbleIdleTimeIsLived_I17 checks that the metadata does not record idle time as a gap.
func TestBubbleIdleTimeIsLived_I17(t *testing.T) {
	for nodes, d := range map[int]time.Duration{1: form.Size(3*refreshEvery, 24*time.Hour), 3: refreshEvery + time.Minute} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			longUnless(t, nodes == 1 || form.Long())
			inBubbleCluster(t, nodes, func(c *bubbleCluster) {
				index := c.state().Index()
				time.Sleep(d)
				c.checkTime()
				if gaps := c.state().Cluster().GetGapsMs(); len(gaps) > 0 {
					t.Errorf("gaps %v", gaps)
				}
				if n := c.state().Index() - index; nodes == 1 && n > uint64(d/refreshEvery) {
					t.Errorf("an idle node proposed %d commands in %v", n, d)
				}
			})
		})
	}
}

// TestBubbleTimeGoesOnWithoutRaftLeader_I17 checks that the cluster's time advances on isolated
// nodes. Arrival times and signature checks depend on that time.
func TestBubbleTimeGoesOnWithoutRaftLeader_I17(t *testing.T) {
	longUnless(t, false)
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		time.Sleep(time.Second) // until the nodes agree on the time
		for _, n := range c.nodes {
			n.partition(true, true, true)
		}
		for range 4 {
			time.Sleep(10 * time.Minute)
			c.checkClocks()
		}
		for _, n := range c.nodes {
			n.partition(true, true, false)
		}
		c.awaitHealthy()
		time.Sleep(5 * time.Second)
		c.checkTime()
	})
}

func (c *bubbleCluster) checkTime() {
	c.t.Helper()
	now := time.Now().UnixMilli()
	if ahead := c.state().Cluster().GetNowMs() - now; ahead > metadata.TimeSlack.Milliseconds() || ahead < -refreshEvery.Milliseconds() {
		c.t.Errorf("the metadata's time is ahead by %v", time.Duration(ahead)*time.Millisecond)
	}
	c.checkClocks()
}

func (c *bubbleCluster) checkClocks() {
	c.t.Helper()
	now := time.Now().UnixMilli()
	for _, n := range c.nodes {
		if ahead := n.broker().clock.ClusterMs() - now; max(ahead, -ahead) > 100 {
			c.t.Errorf("the cluster's time on %s is ahead by %v", n.name, time.Duration(ahead)*time.Millisecond)
		}
	}
}

// checkCreateAndSplit creates a stream and splits its shard. Both must finish within seconds, and
// the stream's creation time must be right.
func (c *bubbleCluster) checkCreateAndSplit(name string) {
	c.t.Helper()
	began := time.Now()
	c.ensureStream(name, 1)
	s := c.state().StreamByName(name)
	if off := s.CreatedMs - began.UnixMilli(); off < -1000 || off > metadata.TimeSlack.Milliseconds() {
		c.t.Errorf("the creation time of a new stream is off by %d ms", off)
	}
	c.reshard(&pb.Reshard{StreamId: s.Id, Kind: pb.ReshardKind_RESHARD_KIND_SPLIT, SplitAtHi: 1 << 63})
	if took := time.Since(began); took > 5*time.Second {
		c.t.Errorf("it took %v to create and split a stream", took)
	}
}
