package broker

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"shardstream/broker/control/controller"
	"shardstream/broker/membership/member"
	"shardstream/broker/membership/member/memnet"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/test/bench/report"
	"shardstream/test/harness/form"
)

const (
	scaleGateways     = 20
	scaleReplaceAfter = 10 * time.Second
	// scaleIdle covers one comparison of the brokers' metadata.
	scaleIdle = controller.SampleEvery
	// scaleFailover is the longest simulated time from a loss until all shards take puts.
	scaleFailover = 5 * time.Second
	// pairShards is the number of shards of two streams, of which one has doubled and one has halved. Half of them are closed.
	pairShards = 768
)

// TestBubbleGrowth runs large clusters on the simulated clock, and prints counts that do not depend on the machine. Simulated
// time does not advance while code runs, so the times omit CPU time. SHARDSTREAM_SCALE lists the sizes as BROKERS:SHARDS.
func TestBubbleGrowth(t *testing.T) {
	if os.Getenv("SHARDSTREAM_MEASURE") != "1" {
		t.Skip("set SHARDSTREAM_MEASURE=1 to measure")
	}
	table := report.NewTable("simulated brokers:shards")
	sizes := strings.Fields(cmp.Or(os.Getenv("SHARDSTREAM_SCALE"), form.Size("6:1536", "12:6144 36:6144 100:6144")))
	for _, size := range sizes {
		var brokers, shards int
		if _, err := fmt.Sscanf(size, "%d:%d", &brokers, &shards); err != nil || brokers < 6 || shards%pairShards != 0 {
			t.Fatalf("SHARDSTREAM_SCALE has %q, want at least 6 brokers and a multiple of %d shards, such as 12:1536", size, pairShards)
		}
		s := &scaleRun{profiler: newNodeProfiler(t), note: func(row string, value float64) {
			t.Logf("%s: %s: %.4g", size, row, value)
			table.Add(row, size, value)
		}}
		inBubbleCluster(t, 3, func(c *bubbleCluster) { s.run(shards) }, spares(brokers-3), s.prepare)
	}
	fmt.Print(table.String(), table.Ratios(sizes[len(sizes)-1]))
}

// scaleRun is the measurement of one size.
type scaleRun struct {
	*bubbleCluster
	note     func(row string, value float64)
	profiler *nodeProfiler
	planning planningCounter
	gateways []*bubbleGateway
}

// prepare gives the cluster three zones and default placement of leaders, and counts its gossip and its plans.
func (s *scaleRun) prepare(c *bubbleCluster) {
	s.bubbleCluster = c
	c.logger, c.replaceAfter, c.leadersByLoad = slog.New(&s.planning), scaleReplaceAfter, true
	c.configure = func(n *bubbleNode, cfg *Config) {
		cfg.Zone, cfg.Join = s.zoneOf(n), cfg.Join[:3]
		cfg.gossip = func(m *member.Config) {
			m.Transport = countedGossip{c.gossip.Transport(cfg.GossipBind), c.net, n.machine}
		}
	}
}

func (s *scaleRun) zoneOf(n *bubbleNode) string { return fmt.Sprint("z", slices.Index(s.nodes, n)%3) }

func (s *scaleRun) run(shards int) {
	for _, n := range s.nodes[3:] {
		n.outside.Store(false)
		n.start()
	}
	for _, n := range s.nodes {
		n.awaitUp()
	}
	s.awaitRest()
	s.createShards(shards)
	for i := range scaleGateways {
		g := startBubbleGateway(s.bubbleCluster, i)
		defer g.stop()
		s.gateways = append(s.gateways, g)
	}
	putToAllShards(s.gateways)
	time.Sleep(5 * time.Second) // the shard leaders settle
	s.measureIdle()
	s.loseBroker()
	s.loseZone()
}

// poll is like await, but rarely enough for a condition that visits all shards.
func (s *scaleRun) poll(what string, holds func() bool) {
	s.t.Helper()
	for began := time.Now(); !holds(); time.Sleep(100 * time.Millisecond) {
		if time.Since(began) > time.Minute {
			s.t.Fatalf("not within a minute: %s", what)
		}
	}
}

// awaitRest waits until all streams are active, all shards are in sync, and five running brokers are the only voters.
// A dead voter is demoted after its replacement is promoted. In between, the loss of a zone can leave three of six voters.
func (s *scaleRun) awaitRest() {
	s.t.Helper()
	s.poll("the cluster is at rest", func() bool {
		voters, running := 0, 0
		for _, server := range s.raftLeader().broker().meta.Servers() {
			voters += toInt(server.Voter)
			running += toInt(server.Voter && s.node(server.NodeID).broker() != nil)
		}
		isChanging := func(s *pb.Stream) bool { return s.Status != pb.StreamStatus_STREAM_STATUS_ACTIVE }
		return voters == 5 && running == 5 && !slices.ContainsFunc(s.state().Streams(), isChanging) && s.isInSync()
	})
}

// storedShards returns the shards that have replicas. A reshard can also list shards that never had any.
func (s *scaleRun) storedShards() []*pb.Shard {
	return slices.DeleteFunc(allShards(s.state()), func(shard *pb.Shard) bool { return len(shard.Replicas) == 0 })
}

func (s *scaleRun) isInSync() bool {
	return !slices.ContainsFunc(s.storedShards(), func(shard *pb.Shard) bool { return len(shard.InSync) != 3 || len(shard.Replicas) != 3 })
}

func (s *scaleRun) createShards(shards int) {
	first := s.state().Index()
	counts := []uint32{pairShards / 6, pairShards / 3}
	for i := range 2 * shards / pairShards {
		s.mustPropose(&pb.Command{Op: &pb.Command_CreateStream{CreateStream: &pb.CreateStream{Name: fmt.Sprint("s", i), ShardCount: counts[i%2]}}})
	}
	s.awaitRest()
	for i := range 2 * shards / pairShards {
		id := s.state().StreamByName(fmt.Sprint("s", i)).Id
		s.mustPropose(&pb.Command{Op: &pb.Command_Reshard{Reshard: &pb.Reshard{
			StreamId: id, Kind: pb.ReshardKind_RESHARD_KIND_COUNT, TargetCount: counts[(i+1)%2],
		}}})
	}
	s.awaitRest()
	if open, stored := s.state().OpenShards(), len(s.storedShards()); stored != shards || open != shards/2 {
		s.t.Fatalf("%d of %d shards are open, want half of %d", open, stored, shards)
	}
	s.note("listed shards", float64(len(allShards(s.state()))))
	s.note("Raft entries to create 1,000 shards", 1000*float64(s.state().Index()-first)/float64(shards))
}

func (s *scaleRun) measureIdle() {
	var memory runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&memory)
	brokers, seconds := float64(len(s.nodes)), scaleIdle.Seconds()
	s.note("MB of memory per broker, with its simulated disk and its share of the gateways", float64(memory.HeapAlloc+memory.StackInuse)/1e6/brokers)
	s.note("goroutines per broker", float64(runtime.NumGoroutine())/brokers)
	s.note("connections between brokers, per broker", float64(s.connections())/brokers)

	before := s.count()
	cpu := s.profiler.measure(func() { time.Sleep(scaleIdle) })
	after := s.count()
	var messages, bytes []float64
	var followersCPU time.Duration
	for _, n := range s.followers() {
		followersCPU += cpu[n.name]
		messages = append(messages, (after.messages[n.machine]-before.messages[n.machine])/seconds)
		bytes = append(bytes, (after.bytes[n.machine]-before.bytes[n.machine])/seconds)
	}
	leader := s.raftLeader().machine
	s.note("idle: messages/s of the median Raft follower to other brokers", report.Quantile(messages, 0.5))
	s.note("idle: their bytes/s", report.Quantile(bytes, 0.5))
	s.note("idle: messages/s of the Raft leader to other brokers", (after.messages[leader]-before.messages[leader])/seconds)
	if cpu != nil {
		s.note("idle: CPU ms/s of the mean Raft follower", 1000*followersCPU.Seconds()/seconds/(brokers-1))
		s.note("idle: CPU ms/s of the Raft leader", 1000*cpu[s.raftLeader().name].Seconds()/seconds)
	}
	s.note("idle: CPU ms/s of the whole simulation, per broker", 1000*(after.cpu-before.cpu).Seconds()/seconds/brokers)
	s.note("idle: Raft entries", float64(after.index-before.index))
	s.note("idle: shards that plans examine per second", float64(after.examined-before.examined)/seconds)
}

// loseBroker cuts the power of the Raft leader, which is the slowest failover, and waits for the repair.
func (s *scaleRun) loseBroker() {
	lost := s.raftLeader()
	var tally metadata.Tally
	tally.Follow(s.state())
	replicas := float64(tally.Replicas[lost.name])
	s.lose("the Raft leader", lost)

	firstID := s.state().Cluster().NextReplicaId
	var before scaleCounts
	s.poll("the repair begins", func() bool {
		hasBegun := s.state().Cluster().NextReplicaId > firstID
		if !hasBegun {
			before = s.count()
		}
		return hasBegun
	})
	s.poll("the repair ends", s.isInSync)
	after := s.count()
	s.note("repair: replicas", replicas)
	s.note("repair: simulated seconds", after.at.Sub(before.at).Seconds())
	s.note("repair: Raft entries", float64(after.index-before.index))
	s.note("repair: shards that incremental plans examine, per replica", float64(after.incremental-before.incremental)/replicas)
	s.note("repair: full plans", float64(after.fullPlans-before.fullPlans))
	s.awaitRest()
}

func (s *scaleRun) loseZone() {
	zone := s.zoneOf(s.raftLeader())
	isSpared := func(n *bubbleNode) bool { return s.zoneOf(n) != zone || n.outside.Load() }
	s.lose("the Raft leader's zone", slices.DeleteFunc(slices.Clone(s.nodes), isSpared)...)
}

// lose cuts the power of nodes, and measures the time until each open shard has acknowledged a put.
func (s *scaleRun) lose(what string, nodes ...*bubbleNode) {
	began, first := time.Now(), s.state().Index()
	for _, n := range nodes {
		n.cutPower(0, false)
		n.outside.Store(true)
	}
	putToAllShards(s.gateways)
	took := time.Since(began)
	s.note("loss of "+what+": simulated seconds until all shards take puts", took.Seconds())
	s.note("loss of "+what+": Raft entries until then", float64(s.state().Index()-first))
	if took > scaleFailover {
		s.t.Errorf("after the loss of %s, all shards took puts only after %v, want %v", what, took, scaleFailover)
	}
}

// scaleCounts are totals since the cluster's start.
type scaleCounts struct {
	at              time.Time
	cpu             time.Duration      // of this process
	index           uint64             // of Raft
	messages, bytes map[string]float64 // to brokers, by the sender's machine

	examined, incremental, fullPlans int64 // see planningCounter
}

func (s *scaleRun) count() scaleCounts {
	var usage syscall.Rusage
	must(s.t, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	counts := scaleCounts{
		at: time.Now(), cpu: time.Duration(usage.Utime.Nano() + usage.Stime.Nano()), index: s.state().Index(),
		messages: make(map[string]float64), bytes: make(map[string]float64),
		examined: s.planning.examined.Load(), incremental: s.planning.incremental.Load(), fullPlans: s.planning.fullPlans.Load(),
	}
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	for link, sent := range s.net.sent {
		if !isGatewayMachine(link[1]) {
			counts.messages[link[0]] += float64(sent.messages.Load())
			counts.bytes[link[0]] += float64(sent.bytes.Load())
		}
	}
	return counts
}

// connections returns the number of ends of connections between brokers.
func (s *scaleRun) connections() (ends int) {
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	for c := range s.net.conns {
		ends += toInt(!isGatewayMachine(c.local) && !isGatewayMachine(c.remote))
	}
	return ends
}

// planningCounter is a log handler that adds up the controller's reports of its plans.
type planningCounter struct {
	examined, incremental atomic.Int64 // shards, by all plans and by incremental plans
	fullPlans             atomic.Int64
}

func (p *planningCounter) Enabled(context.Context, slog.Level) bool { return true }
func (p *planningCounter) WithAttrs([]slog.Attr) slog.Handler       { return p }
func (p *planningCounter) WithGroup(string) slog.Handler            { return p }

func (p *planningCounter) Handle(_ context.Context, r slog.Record) error {
	if r.Message != "examined shards for a plan" {
		return nil
	}
	values := make(map[string]slog.Value)
	for a := range r.Attrs {
		values[a.Key] = a.Value
	}
	p.examined.Add(values["shards"].Int64())
	if values["kind"].String() == "full" {
		p.fullPlans.Add(1)
	} else {
		p.incremental.Add(values["shards"].Int64())
	}
	return nil
}

// countedGossip counts gossip's packets like the messages of a bubbleNet. It omits the rare exchanges of the full state.
type countedGossip struct {
	*memnet.Transport
	net     *bubbleNet
	machine string
}

func (g countedGossip) WriteToAddress(b []byte, to memberlist.Address) (time.Time, error) {
	host, _, _ := net.SplitHostPort(to.Addr) // the transport has checked all addresses
	g.net.mu.Lock()
	g.net.sentLocked(g.machine, host).add(len(b))
	g.net.mu.Unlock()
	return g.Transport.WriteToAddress(b, to)
}
