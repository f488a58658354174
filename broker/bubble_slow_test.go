package broker

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"shardstream/admin/health"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const (
	slowSync        = 300 * time.Millisecond
	avoidSlowWithin = 20 * time.Second
)

// withoutCheckpoints is needed for slowDisk. A checkpoint holds a mutex while it syncs, and fake time stops while a goroutine
// waits for a mutex.
func withoutCheckpoints(c *bubbleCluster) { c.journalBudget = 64 << 20 }

func (n *bubbleNode) slowDisk() { n.disk.OnSync(func() { time.Sleep(slowSync) }) }

// slowVerdicts returns how often the running brokers have declared a broker slow.
func (c *bubbleCluster) slowVerdicts() (n int64) {
	for _, b := range c.brokers() {
		n += b.host.Slow().Decided()
	}
	return n
}

// expectAvoided checks that a node soon leads nothing, and delays no put.
func (l *bubbleLoad) expectAvoided(n *bubbleNode) {
	c := l.c
	c.t.Helper()
	time.Sleep(avoidSlowWithin)
	if c.raftLeader() == n || slices.ContainsFunc(allShards(c.state()), func(s *pb.Shard) bool { return metadata.LeaderNode(s) == n.name }) {
		c.t.Errorf("%s leads Raft or a shard", n.name)
	}
	from := time.Now()
	l.awaitWrites(from)
	if took := l.slowest(from); took > slowSync/10 {
		c.t.Errorf("a put took %v", took)
	}
}

func TestBubbleSlowDiskLeadsNothing(t *testing.T) {
	for name, option := range map[string]func(*bubbleCluster){"spread": func(*bubbleCluster) {}, "gathered": withLeadersByLoad, "two": withTwo} {
		t.Run(name, func(t *testing.T) {
			inLoadedCluster(t, 3, func(c *bubbleCluster, l *bubbleLoad) {
				l.slow.Store(true)
				createLeaseTable(c.t, c.brokers())
				c.createQueue("q", l.stream.Id)
				for _, n := range c.nodes { // each leadership is on one of them when its turn comes
					n.slowDisk()
					l.expectAvoided(n)
					n.disk.OnSync(nil)
					c.await("the verdict ends", func() bool { return !n.broker().host.Slow().IsSlow(stream.NodeID(n.name)) })
					c.awaitHealthy()
				}
				if got := c.slowVerdicts(); got != 3 {
					c.t.Errorf("%d verdicts, want 3", got)
				}
			}, option, withoutCheckpoints)
		})
	}
}

func TestBubbleSlowDiskServesOnlyWhileItIsNeeded(t *testing.T) {
	inLoadedCluster(t, 3, func(c *bubbleCluster, l *bubbleLoad) {
		l.slow.Store(true)
		slow, leader := c.follower(), c.raftLeader()
		slow.slowDisk()
		l.expectAvoided(slow)
		leader.kill()
		l.expectWritesWithin(time.Now(), 5*time.Second)
		time.Sleep(15 * time.Second)
		bringUp(leader)
		l.expectAvoided(slow)
		slow.disk.OnSync(nil)
	}, withoutCheckpoints)
}

func TestBubbleSlowDiskIsMeasuredWithoutPuts(t *testing.T) {
	t.Parallel()
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		c.ensureStream("s", 1)
		time.Sleep(5 * time.Second)
		n := c.raftLeader()
		isSlow := func() bool { return n.broker().host.Slow().IsSlow(stream.NodeID(n.name)) }
		n.slowDisk()
		c.putTo(c.state().StreamByName("s").Id, "the only put")
		time.Sleep(time.Minute)
		if !isSlow() || c.slowVerdicts() != 1 {
			c.t.Fatalf("slow: %t, after %d verdicts", isSlow(), c.slowVerdicts())
		}
		n.disk.OnSync(nil)
		time.Sleep(30 * time.Second)
		before := n.broker().records.Stats().Fdatasyncs
		time.Sleep(5 * time.Second)
		if syncs := n.broker().records.Stats().Fdatasyncs - before; isSlow() || syncs > 0 {
			c.t.Errorf("after the recovery: slow: %t, and %d idle syncs", isSlow(), syncs)
		}
	}, withoutCheckpoints)
}

func TestBubbleEquallySlowDisksChangeNothing(t *testing.T) {
	inLoadedCluster(t, 3, func(c *bubbleCluster, l *bubbleLoad) {
		l.slow.Store(true)
		time.Sleep(10 * time.Second) // the leaders settle
		epochs := countShards(c.state()).epochs
		for _, n := range c.nodes {
			n.slowDisk()
		}
		time.Sleep(time.Minute)
		for _, n := range c.nodes {
			n.disk.OnSync(nil)
		}
		time.Sleep(10 * time.Second)
		if elections := countShards(c.state()).epochs - epochs; elections > 0 || c.slowVerdicts() > 0 {
			c.t.Errorf("%d elections and %d verdicts", elections, c.slowVerdicts())
		}
	}, withoutCheckpoints)
}

func TestBubbleSlowerHealthyDiskStaysInSync(t *testing.T) {
	inLoadedCluster(t, 3, func(c *bubbleCluster, _ *bubbleLoad) {
		n := c.follower()
		n.disk.OnSync(func() { time.Sleep(45 * time.Millisecond) })
		time.Sleep(10 * time.Second)
		if c.slowVerdicts() > 0 || !c.healthy() {
			c.t.Errorf("%d verdicts; healthy: %t", c.slowVerdicts(), c.healthy())
		}
		n.disk.OnSync(nil)
	}, withoutCheckpoints)
}

func TestBubbleSlowSyncsFollowTheLeader(t *testing.T) {
	for name, option := range map[string]func(*bubbleCluster){"spread": func(*bubbleCluster) {}, "gathered": withLeadersByLoad} {
		t.Run(name, func(t *testing.T) {
			inLoadedCluster(t, 3, func(c *bubbleCluster, l *bubbleLoad) {
				l.slow.Store(true)
				var loaded atomic.Pointer[bubbleNode]
				for _, n := range c.nodes {
					n.disk.OnSync(func() {
						if loaded.Load() == n {
							time.Sleep(slowSync)
						}
					})
				}
				loadLeader := func(seconds int) {
					for range seconds {
						loaded.Store(c.node(metadata.LeaderNode(c.state().Shard(l.stream.Id, 0))))
						time.Sleep(time.Second)
					}
				}
				isReported := func() bool {
					return slices.ContainsFunc(health.Examine(c.view()).Findings, func(f health.Finding) bool {
						return strings.Contains(f.What, "the disks are saturated")
					})
				}
				loadLeader(90)
				epochs := countShards(c.state()).epochs
				loadLeader(70)
				elections := countShards(c.state()).epochs - epochs
				inSync := c.state().Shard(l.stream.Id, 0).InSync // in other shards, the loaded broker can be barred after a stall
				if elections > 0 || c.slowVerdicts() > 2 || len(inSync) < 3 || !isReported() {
					c.t.Errorf("%d late elections and %d verdicts; status: %v", elections, c.slowVerdicts(), health.Examine(c.view()).Findings)
				}
				loaded.Store(nil)
				time.Sleep(15 * time.Second)
				if isReported() || slices.ContainsFunc(c.brokers(), func(b *Broker) bool { return b.host.IsSaturated() }) {
					c.t.Error("the disks count as saturated after the load has ended")
				}
			}, option, withoutCheckpoints)
		})
	}
}
