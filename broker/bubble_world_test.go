package broker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path"
	"path/filepath"
	"runtime/pprof"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/broker/membership/member"
	"shardstream/broker/membership/member/memnet"
	"shardstream/broker/replication/archive"
	"shardstream/metadata"
	"shardstream/placement"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
	"shardstream/test/harness/form"
	"shardstream/test/harness/memfs"
)

// bubbleCluster is a cluster of whole brokers in one process, with fake time. Each node has
// its own machine. The machine has an address, a disk in memory for records, which loses
// unsynced data in a power cut, and a real directory for other files.
type bubbleCluster struct {
	t      *testing.T
	net    *bubbleNet
	gossip *memnet.Network
	nodes  []*bubbleNode
	logger *slog.Logger
	loads  []*bubbleLoad

	archive            func(node string) archive.Config // nil without an archive
	configure          func(*bubbleNode, *Config)       // nil, or changes the configuration of each process
	replaceAfter       time.Duration
	keepDeleted        time.Duration
	catchUpRate        int64
	diskReserve        int64
	journalBudget      int64
	acknowledgeTwo     bool // the setting of the processes that start from now on
	hasVolumes         bool // see bubbleVolume
	leadersByLoad      bool // otherwise the leaders are spread, so that a fault of any node meets leaders and followers
	spares             int  // machines that do not form the cluster, but can join it later
	killsWhileFounding bool // inBubbleCluster must not wait until the nodes are up
}

// bubbleNode is a machine and the process on it.
type bubbleNode struct {
	cluster    *bubbleCluster
	name       string
	machine    string // IP
	dir        string
	usedCores  atomic.Int64 // of the machine's two
	clockAhead atomic.Int64 // how far the machine's clock is ahead, in ns
	outside    atomic.Bool  // the node has not joined the cluster, or was removed from it

	mu      sync.Mutex
	disk    *memfs.FS
	log     *bubbleLog
	running *Broker // nil while no broker serves
	ended   error   // why the last process ended by itself
	opening context.CancelFunc
	process sync.WaitGroup
}

// bubbleTimeout is how long a test waits for an event, in fake time.
const bubbleTimeout = 10 * time.Minute

// underRaceDetector lists the cluster tests that run with the race detector even without
// SHARDSTREAM_LONG.
var underRaceDetector = []string{"TestBubbleKill/of_the_raft_leader,_3_nodes", "TestSmokeBubblePartition/of_the_raft_leader,_both_ways"}

func inBubbleCluster(t *testing.T, nodes int, f func(c *bubbleCluster), options ...func(*bubbleCluster)) {
	form.Slow(t)
	dir := t.TempDir()
	if raceDetector && !form.Long() && !slices.Contains(underRaceDetector, t.Name()) {
		t.Skip("too slow with the race detector; make test-slow runs it without, and SHARDSTREAM_LONG=1 with it")
	}
	synctest.Test(t, func(t *testing.T) {
		c := &bubbleCluster{t: t, net: newBubbleNet(), gossip: new(memnet.Network), logger: slog.New(slog.DiscardHandler)}
		if os.Getenv("SHARDSTREAM_BUBBLE_LOG") != "" {
			c.logger = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug}))
		}
		c.acknowledgeTwo = os.Getenv("SHARDSTREAM_ACKNOWLEDGE") == "two"
		for _, o := range options {
			o(c)
		}
		for i := range nodes + c.spares {
			n := &bubbleNode{
				cluster: c, name: fmt.Sprintf("n%d", i+1), machine: fmt.Sprintf("10.0.0.%d", i+1),
				dir: filepath.Join(dir, fmt.Sprintf("n%d", i+1)), disk: memfs.New(),
			}
			makeDirs(t, n.disk, n.dir)
			n.outside.Store(i >= nodes)
			c.nodes = append(c.nodes, n)
		}
		defer c.end()
		for _, n := range c.nodes[:nodes] {
			n.start()
		}
		for _, n := range c.nodes[:nodes] {
			if !c.killsWhileFounding {
				n.awaitUp()
			}
		}
		f(c)
	})
}

// makeDirs durably creates a directory and its parents.
func makeDirs(t *testing.T, disk *memfs.FS, dir string) {
	t.Helper()
	if dir == "/" {
		return
	}
	makeDirs(t, disk, path.Dir(dir))
	must(t, disk.Mkdir(dir))
	must(t, disk.SyncDir(path.Dir(dir)))
}

func (c *bubbleCluster) end() {
	for _, l := range c.loads {
		l.end()
	}
	c.killAll()
	for _, n := range c.nodes {
		n.process.Wait()
	}
	c.net.mu.Lock()
	left := slices.Collect(maps.Keys(c.net.conns))
	c.net.mu.Unlock()
	for _, conn := range left {
		_ = conn.Close()
	}
	time.Sleep(time.Minute) // memberlist's Shutdown does not wait for a running probe
}

func (n *bubbleNode) config() Config {
	c := n.cluster
	var seeds []string
	for _, o := range c.nodes {
		seeds = append(seeds, o.machine+":7072")
	}
	cfg := Config{
		DataDir: n.dir, NodeID: stream.NodeID(n.name), Zone: "z",
		GRPCListener: c.net.listen(n.machine, 7070), RaftListener: c.net.listen(n.machine, 7071), GossipBind: n.machine + ":7072",
		Join: seeds, BootstrapExpect: len(c.nodes) - c.spares,
		JournalBudget: max(8<<20, c.journalBudget), TailCache: 4 << 20, DiskReserve: max(1, c.diskReserve), ReplaceAfter: c.replaceAfter, KeepDeleted: c.keepDeleted, CatchUpRate: c.catchUpRate,
		SpreadLeaders: !c.leadersByLoad,
		load: func() placement.LoadSample {
			return placement.LoadSample{Used: float64(n.usedCores.Load()), Free: float64(2 - n.usedCores.Load())}
		},
		dial:   c.net.dialer(n.machine),
		wall:   func() int64 { return time.Now().UnixMilli() + time.Duration(n.clockAhead.Load()).Milliseconds() },
		gossip: func(m *member.Config) { m.Transport = c.gossip.Transport(n.machine + ":7072") },
	}
	cfg.AcknowledgeTwo = c.acknowledgeTwo
	if c.archive != nil {
		cfg.Archive = c.archive(n.name)
	}
	if len(c.nodes) == 1 {
		cfg.Lone, cfg.Join, cfg.BootstrapExpect = true, nil, 0
	}
	if c.configure != nil {
		c.configure(n, &cfg)
	}
	return cfg
}

// expectErrors allows the node's current process to log errors.
func (n *bubbleNode) expectErrors() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.log != nil {
		n.log.errorsExpected.Store(true)
	}
}

// bubbleLog fails the test if a node logs an error that the test does not expect.
type bubbleLog struct {
	slog.Handler
	t              *testing.T
	node           string
	errorsExpected atomic.Bool
}

func (l *bubbleLog) Enabled(ctx context.Context, level slog.Level) bool {
	return level >= slog.LevelError || l.Handler.Enabled(ctx, level)
}

func (l *bubbleLog) Handle(ctx context.Context, r slog.Record) error {
	if r.Level >= slog.LevelError && !l.errorsExpected.Load() {
		text := r.Message
		r.Attrs(func(a slog.Attr) bool { text += " " + a.String(); return true })
		l.t.Errorf("%s: %s", l.node, text)
	}
	if !l.Handler.Enabled(ctx, r.Level) {
		return nil
	}
	r.AddAttrs(slog.String("on", l.node), slog.Time("at", time.Now()))
	return l.Handler.Handle(ctx, r)
}

// WithAttrs and WithGroup ignore their arguments, because the tests do not need them.
func (l *bubbleLog) WithAttrs([]slog.Attr) slog.Handler { return l }
func (l *bubbleLog) WithGroup(string) slog.Handler      { return l }

// start starts a process on the machine. It runs until kill, or until it ends after a fatal
// error like the real program (I15).
func (n *bubbleNode) start() {
	n.process.Wait()
	n.cutGossip(false)
	cfg := n.config()
	log := &bubbleLog{Handler: n.cluster.logger.Handler(), t: n.cluster.t, node: n.name}
	cfg.Logger = slog.New(log)
	ctx, cancel := context.WithCancel(context.Background())
	n.mu.Lock()
	cfg.recordsFS, n.log, n.opening, n.ended = n.disk, log, cancel, nil
	n.mu.Unlock()
	if n.cluster.hasVolumes {
		cfg.recordsFS = &bubbleVolume{FS: cfg.recordsFS}
	}
	n.process.Go(func() {
		pprof.SetGoroutineLabels(pprof.WithLabels(ctx, pprof.Labels(nodeLabel, n.name)))
		b, err := Open(ctx, cfg)
		if err != nil {
			_ = cfg.GRPCListener.Close()
			n.setRunning(nil, err)
			return
		}
		n.setRunning(b, nil)
		select {
		case <-ctx.Done():
		case <-b.stopped: // the test has called Close
			n.setRunning(nil, nil)
			return
		case err := <-b.Failed():
			n.setRunning(nil, err)
			n.cluster.net.endProcess(n.machine)
			n.cutGossip(true)
		}
		_ = b.shutDown(ctx) // after a kill, ctx is done, so this waits for no calls
		n.setRunning(nil, nil)
	})
}

// setRunning sets the broker that serves. A non-nil err records why the process ended.
func (n *bubbleNode) setRunning(b *Broker, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.running = b
	if err != nil {
		n.ended = err
	}
}

func (n *bubbleNode) broker() *Broker {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.running
}

// died returns why the process ended by itself, or nil if it did not.
func (n *bubbleNode) died() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.ended
}

// kill ends the process like kill -9. The disk keeps everything that was written.
func (n *bubbleNode) kill() {
	n.expectErrors()
	n.cluster.net.endProcess(n.machine)
	n.abandon(func(disk *memfs.FS) *memfs.FS { return disk.Clone() })
}

// killAndWait kills the process, and waits until it no longer uses its files.
func (n *bubbleNode) killAndWait() {
	n.kill()
	n.process.Wait()
}

// cutPower stops the machine without notice to its peers. The disk loses unsynced data. If keep is
// set, a part of that data survives, chosen by seed.
func (n *bubbleNode) cutPower(seed uint64, keep bool) {
	n.expectErrors()
	n.cluster.net.powerOff(n.machine)
	n.abandon(func(disk *memfs.FS) *memfs.FS { return disk.CrashClone(seed, keep) })
}

// abandon takes the network and the disk away from the process, so that it ends.
func (n *bubbleNode) abandon(after func(*memfs.FS) *memfs.FS) {
	n.cutGossip(true)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.disk.Kill()
	n.disk.OnSync(nil)
	n.disk = after(n.disk)
	n.running = nil
	if n.opening != nil {
		n.opening()
	}
}

// restart starts the machine and a new process.
func (n *bubbleNode) restart() {
	n.process.Wait()
	n.cluster.net.powerOn(n.machine)
	n.start()
}

// bringUp restarts the nodes, and waits until all of them serve.
func bringUp(nodes ...*bubbleNode) {
	nodes[0].cluster.t.Helper()
	for _, n := range nodes {
		n.restart()
	}
	for _, n := range nodes {
		n.awaitUp()
	}
}

// copyData copies the node's disk. It returns a function that restores the copy while the
// node is down.
func (n *bubbleNode) copyData() (restore func()) {
	t := n.cluster.t
	t.Helper()
	saved, disk := t.TempDir(), n.disk.Clone()
	must(t, os.CopyFS(saved, os.DirFS(n.dir)))
	return func() {
		must(t, errors.Join(os.RemoveAll(n.dir), os.CopyFS(n.dir, os.DirFS(saved))))
		n.disk = disk
	}
}

// restartAsNewServer restarts the node, and checks that it is not the same raft server as
// before.
func (n *bubbleNode) restartAsNewServer(before string) {
	t := n.cluster.t
	t.Helper()
	n.restart()
	n.expectErrors()
	n.awaitUp()
	if now := n.broker().meta.ID(); now == before {
		t.Errorf("%s is still raft server %s", n.name, now)
	}
	n.cluster.awaitHealthy()
}

func (n *bubbleNode) awaitUp() {
	n.cluster.t.Helper()
	n.cluster.await(n.name+" is up", func() bool {
		if err := n.died(); err != nil {
			n.cluster.t.Fatalf("%s ended: %v", n.name, err)
		}
		return n.broker() != nil
	})
}

// cutGossip cuts or restores the node's links in the network for gossip.
func (n *bubbleNode) cutGossip(cut bool) {
	for _, o := range n.cluster.nodes {
		if o != n {
			n.cluster.gossip.Cut(n.machine+":7072", o.machine+":7072", cut)
			n.cluster.gossip.Cut(o.machine+":7072", n.machine+":7072", cut)
		}
	}
}

// partition cuts or restores the links to the node, from the node, or both.
func (n *bubbleNode) partition(to, from, cut bool) {
	for _, o := range n.cluster.nodes {
		if o == n {
			continue
		}
		if from {
			n.cluster.net.setCut(n.machine, o.machine, cut)
			n.cluster.gossip.Cut(n.machine+":7072", o.machine+":7072", cut)
		}
		if to {
			n.cluster.net.setCut(o.machine, n.machine, cut)
			n.cluster.gossip.Cut(o.machine+":7072", n.machine+":7072", cut)
		}
	}
}

// stall pauses everything that the node sends and receives, as SIGSTOP does, or resumes it.
func (n *bubbleNode) stall(on bool) {
	n.partition(true, true, on)
	n.cluster.net.setCut(n.machine, bubbleClientMachine, on)
	n.cluster.net.setCut(bubbleClientMachine, n.machine, on)
}

// await waits until holds returns true, and returns how long that took.
func (c *bubbleCluster) await(what string, holds func() bool) time.Duration {
	c.t.Helper()
	from := time.Now()
	for !holds() {
		if time.Since(from) > bubbleTimeout {
			c.t.Fatalf("not within %v: %s", bubbleTimeout, what)
		}
		time.Sleep(time.Millisecond)
	}
	return time.Since(from)
}

// state returns the newest metadata that any running node has.
func (c *bubbleCluster) state() *metadata.State {
	newest := metadata.NewState()
	for _, n := range c.nodes {
		if b := n.broker(); b != nil {
			if s := b.meta.State(); s.Index() > newest.Index() {
				newest = s
			}
		}
	}
	return newest
}

func (c *bubbleCluster) node(name string) *bubbleNode {
	i := slices.IndexFunc(c.nodes, func(n *bubbleNode) bool { return n.name == name })
	if i < 0 {
		return nil
	}
	return c.nodes[i]
}

// raftLeader waits for a raft leader and returns its node.
func (c *bubbleCluster) raftLeader() (leader *bubbleNode) {
	c.t.Helper()
	c.await("a raft leader", func() bool {
		for _, n := range c.nodes {
			if b := n.broker(); b != nil && b.meta.IsLeader() {
				leader = n
			}
		}
		return leader != nil
	})
	return leader
}

// followers returns the nodes that are not the raft leader.
func (c *bubbleCluster) followers() []*bubbleNode {
	leader := c.raftLeader()
	return slices.DeleteFunc(slices.Clone(c.nodes), func(n *bubbleNode) bool { return n == leader })
}

func (c *bubbleCluster) follower() *bubbleNode { return c.followers()[0] }

func allShards(state *metadata.State) (all []*pb.Shard) {
	for _, s := range state.Streams() {
		all = append(all, state.Shards(s.Id)...)
	}
	return all
}

// leads returns the numbers of the stream's shards that a node leads.
func leads(state *metadata.State, id uint64, node string) (numbers []uint32) {
	for _, s := range state.Shards(id) {
		if metadata.LeaderNode(s) == node {
			numbers = append(numbers, s.Number)
		}
	}
	return numbers
}

// healthy reports whether all brokers are live and all replicas of all shards are in sync.
func (c *bubbleCluster) healthy() bool {
	state := c.state()
	live := 0
	for _, b := range state.Brokers() {
		if b.State == pb.BrokerState_BROKER_STATE_LIVE {
			live++
		}
	}
	for _, n := range c.nodes {
		if !n.outside.Load() {
			live--
		}
	}
	if live < 0 {
		return false
	}
	for _, shard := range allShards(state) {
		if shard.Leader == 0 || len(shard.InSync) != int(shard.ReplicationFactor) || len(shard.Replicas) != len(shard.InSync) {
			return false
		}
	}
	return true
}

func (c *bubbleCluster) ensureStream(name string, shards uint32) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), bubbleTimeout)
	defer cancel()
	must(c.t, c.raftLeader().broker().EnsureStream(ctx, name, shards))
}

// reshard starts a reshard, and returns how long it took to finish.
func (c *bubbleCluster) reshard(r *pb.Reshard) time.Duration {
	c.t.Helper()
	propose(c.t, c.raftLeader().broker(), &pb.Command{Op: &pb.Command_Reshard{Reshard: r}})
	return c.await("the reshard is done", func() bool { return c.state().Stream(r.StreamId).GetStatus() == pb.StreamStatus_STREAM_STATUS_ACTIVE })
}

func (c *bubbleCluster) awaitHealthy() time.Duration {
	c.t.Helper()
	return c.await("the cluster is healthy", c.healthy)
}
