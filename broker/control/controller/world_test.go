package controller

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	"shardstream/broker/membership/link"
	"shardstream/internal/rpc"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/raftfsm"
	"shardstream/stream"
)

// fakeRaft holds the metadata of a cluster. It has no elections: the test appoints the raft
// leader.
type fakeRaft struct {
	mu      sync.Mutex
	state   *metadata.State
	changed chan struct{}
	leader  string
	ready   time.Time // when the new leader has applied all earlier commits
	term    uint64
	// appointed is closed when leader changes, and when the leader becomes ready.
	appointed chan struct{}
	// before and after are called before and after a command is applied, if they are set.
	// An error fails the proposal.
	before, after atomic.Pointer[func(node string, c *pb.Command) error]
	commands      map[string]int // counts the applied commands by name
}

func newFakeRaft() *fakeRaft {
	return &fakeRaft{state: metadata.NewState(), changed: make(chan struct{}), appointed: make(chan struct{}), commands: map[string]int{}}
}

// becomesReady is how long a newly appointed leader takes to become ready.
const becomesReady = 30 * time.Millisecond

func (r *fakeRaft) appoint(node string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.leader = node
	r.term++
	r.ready = time.Now().Add(becomesReady)
	for _, after := range []time.Duration{0, becomesReady} {
		time.AfterFunc(after, func() {
			r.mu.Lock()
			defer r.mu.Unlock()
			close(r.appointed)
			r.appointed = make(chan struct{})
		})
	}
}

func (r *fakeRaft) apply(c *pb.Command) *pb.CommandResult {
	r.mu.Lock()
	defer r.mu.Unlock()
	var result *pb.CommandResult
	r.state, result = r.state.Apply(r.state.Index()+1, c)
	r.commands[metadata.CommandName(c)]++
	close(r.changed)
	r.changed = make(chan struct{})
	return result
}

func (r *fakeRaft) times(name string) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.commands[name]
}

// fakeMeta is one node's access to fakeRaft.
type fakeMeta struct {
	raft *fakeRaft
	node string
}

func (m *fakeMeta) State() *metadata.State { s, _ := m.Watch(); return s }

func (m *fakeMeta) Watch() (*metadata.State, <-chan struct{}) {
	m.raft.mu.Lock()
	defer m.raft.mu.Unlock()
	return m.raft.state, m.raft.changed
}

func (m *fakeMeta) Leader() (node, address string) {
	m.raft.mu.Lock()
	defer m.raft.mu.Unlock()
	return m.raft.leader, ""
}

func (m *fakeMeta) IsLeader() bool {
	m.raft.mu.Lock()
	defer m.raft.mu.Unlock()
	return m.raft.leader == m.node && !time.Now().Before(m.raft.ready)
}

func (m *fakeMeta) LeaderChanged() <-chan struct{} {
	m.raft.mu.Lock()
	defer m.raft.mu.Unlock()
	return m.raft.appointed
}

func (m *fakeMeta) Status() raftfsm.Status {
	m.raft.mu.Lock()
	defer m.raft.mu.Unlock()
	return raftfsm.Status{Term: m.raft.term, Leading: m.raft.leader == m.node}
}

func (m *fakeMeta) Propose(_ context.Context, c *pb.Command) (*pb.CommandResult, error) {
	if !m.IsLeader() {
		return nil, stream.Errorf(stream.NotLeader, "fake", "node %s does not lead", m.node)
	}
	if f := m.raft.before.Load(); f != nil {
		if err := (*f)(m.node, c); err != nil {
			return nil, err
		}
	}
	result := m.raft.apply(c)
	if f := m.raft.after.Load(); f != nil {
		if err := (*f)(m.node, c); err != nil {
			return nil, err
		}
	}
	return result, nil
}

func (m *fakeMeta) ReadIndex(context.Context) (uint64, error) {
	if !m.IsLeader() {
		return 0, stream.Errorf(stream.NotLeader, "fake", "node %s does not lead", m.node)
	}
	return m.State().Index(), nil
}

// memNet is a network in memory. An address without a listener refuses connections. A
// frozen node accepts them and never answers, as the kernel does for a stopped process.
type memNet struct {
	mu     sync.Mutex
	listen map[string]*bufconn.Listener
	frozen map[string]bool
	slow   time.Duration // how long it takes to connect
	lost   []net.Conn    // far ends of connections to frozen nodes
}

func newMemNet() *memNet {
	return &memNet{listen: make(map[string]*bufconn.Listener), frozen: make(map[string]bool)}
}

func (n *memNet) dial(ctx context.Context, address string) (net.Conn, error) {
	n.mu.Lock()
	l, frozen, slow := n.listen[address], n.frozen[address], n.slow
	n.mu.Unlock()
	_ = wait.For(ctx, slow)
	switch {
	case l == nil:
		return nil, fmt.Errorf("dial %s: %w", address, syscall.ECONNREFUSED)
	case frozen:
		near, far := net.Pipe()
		n.mu.Lock()
		n.lost = append(n.lost, far)
		n.mu.Unlock()
		return near, nil
	}
	return l.DialContext(ctx)
}

func (n *memNet) close() {
	for _, c := range n.lost {
		_ = c.Close()
	}
}

// indexService answers brokers that ask the raft leader for an index.
type indexService struct {
	pb.UnimplementedClusterServer
	control *link.Control
}

func (s indexService) ReadIndex(ctx context.Context, _ *pb.ReadIndexRequest) (*pb.ReadIndexResponse, error) {
	index, err := s.control.ReadIndex(ctx)
	return &pb.ReadIndexResponse{Index: index}, err
}

// controlNode has those parts of a broker that talk to the raft leader.
type controlNode struct {
	world   *controlWorld
	name    string
	meta    *fakeMeta
	control *link.Control
	service *Service
	session *link.Session
	server  *grpc.Server
	stop    context.CancelFunc
	stopped chan struct{}
	running sync.WaitGroup

	health     atomic.Pointer[link.Health]
	load       atomic.Pointer[pb.BrokerLoad] // nil unless a test sets it
	frozen     atomic.Bool
	mute       atomic.Bool // the node drops its answers to beats
	suspects   atomic.Bool // the node has reported that the raft leader seems dead
	superseded atomic.Pointer[error]
}

// mutable is a stream that drops its messages while mute is set.
type mutable struct {
	grpc.ServerStream
	mute *atomic.Bool
}

func (s mutable) SendMsg(m any) error {
	if s.mute.Load() {
		return nil
	}
	return s.ServerStream.SendMsg(m)
}

// freeze simulates SIGSTOP or SIGCONT. A frozen node sends no beats and does not answer on new
// connections. Its connections stay open.
func (n *controlNode) freeze(on bool) {
	n.frozen.Store(on)
	n.world.net.mu.Lock()
	n.world.net.frozen[n.name] = on
	n.world.net.mu.Unlock()
}

type controlWorld struct {
	t     *testing.T
	raft  *fakeRaft
	net   *memNet
	nodes map[string]*controlNode
	ctx   context.Context
	late  atomic.Int64 // scheduling lag of all nodes, in ns
}

func (w *controlWorld) lag() time.Duration { return time.Duration(w.late.Load()) }

// inControlWorld runs f in a synctest bubble with a cluster of nodes a, b and c. Node a
// is the raft leader. The commands in first are applied before the nodes start.
func inControlWorld(t *testing.T, f func(w *controlWorld), first ...*pb.Command) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Hour)
		defer cancel()
		w := &controlWorld{t: t, raft: newFakeRaft(), net: newMemNet(), nodes: make(map[string]*controlNode), ctx: ctx}
		w.raft.apply(&pb.Command{TimeMs: time.Now().UnixMilli(), Op: &pb.Command_InitCluster{InitCluster: &pb.InitCluster{
			ClusterId: "c", TokenKey: make([]byte, 32), AccountId: "0", Limits: &pb.Limits{Shards: 1000, OnDemandStreams: 10},
		}}})
		for _, c := range first {
			w.raft.apply(c)
		}
		w.raft.appoint("a")
		for _, name := range []string{"a", "b", "c"} {
			w.start(name)
		}
		f(w)
		for _, n := range w.nodes {
			n.freeze(false)
			n.end()
		}
		w.net.close()
	})
}

// start starts a new process of a node.
func (w *controlWorld) start(name string) *controlNode {
	w.t.Helper()
	n := &controlNode{world: w, name: name, meta: &fakeMeta{w.raft, name}, stopped: make(chan struct{})}
	n.control = &link.Control{
		Node: name, ClusterID: func() string { return "c" }, Meta: n.meta, Clock: link.NewClock(), Conns: link.NewConns(w.net.dial),
		Address: func(node string) string { return node },
	}
	n.service = &Service{Control: n.control, Stopped: n.stopped}
	n.control.Here = n.service
	var ctx context.Context
	ctx, n.stop = context.WithCancel(w.ctx)
	n.server = grpc.NewServer(
		grpc.UnaryInterceptor(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
			return rpc.Respond(handler(ctx, req))
		}),
		grpc.StreamInterceptor(func(srv any, ss grpc.ServerStream, _ *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
			return rpc.ToStatus(handler(srv, mutable{ss, &n.mute}))
		}))
	n.service.Register(n.server)
	pb.RegisterClusterServer(n.server, indexService{control: n.control})
	l := bufconn.Listen(1 << 16)
	w.net.mu.Lock()
	w.net.listen[name] = l
	w.net.mu.Unlock()
	n.running.Go(func() { _ = n.server.Serve(l) })
	n.running.Go(func() {
		n.service.Lead(ctx, Config{Holds: func(uint64) bool { return false }, Lag: w.lag, Logger: slog.New(slog.DiscardHandler)})
	})
	result, err := n.control.Propose(ctx, &pb.Command{Op: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{
		Broker:          &pb.Broker{NodeId: name, DiskId: "disk of " + name, FeatureLevel: metadata.FeatureLevel},
		LastIncarnation: w.raft.state.Broker(name).GetIncarnation(),
	}}})
	if err != nil || result.Error != 0 {
		w.t.Fatal(result, err)
	}
	n.health.Store(&link.Health{})
	n.session = link.NewSession(link.SessionConfig{
		Control: n.control, Incarnation: result.Incarnation,
		Describe: func() *pb.Beat {
			n.waitThawed()
			h := n.health.Load()
			return &pb.Beat{
				DiskStalled: h.Stalled, DiskFull: h.Full, DiskCrowded: h.Crowded, LinkSlow: h.Slow, Stopping: h.Stopping, Restoring: h.Restoring,
				Load: n.load.Load(),
			}
		},
		SlowVerdicts:  func(*pb.SlowVerdicts) {},
		LeaderSuspect: func() { n.suspects.Store(true) },
		Superseded:    func(err error) { n.superseded.Store(&err) },
		Logger:        slog.New(slog.DiscardHandler),
	})
	n.running.Go(func() { n.session.Run(ctx) })
	w.nodes[name] = n
	return n
}

func (n *controlNode) waitThawed() {
	for n.frozen.Load() {
		time.Sleep(time.Millisecond) // in the bubble, this takes no real time
	}
}

// end kills the node, as kill -9 does.
func (n *controlNode) end() {
	n.world.net.mu.Lock()
	delete(n.world.net.listen, n.name)
	n.world.net.mu.Unlock()
	select {
	case <-n.stopped:
		return
	default:
	}
	close(n.stopped)
	n.server.Stop()
	n.stop()
	n.running.Wait()
	n.control.Conns.Close()
}

func (w *controlWorld) broker(node string) *pb.Broker {
	w.raft.mu.Lock()
	defer w.raft.mu.Unlock()
	return w.raft.state.Broker(node)
}

// await waits until holds returns true, and returns how long that took.
func (w *controlWorld) await(what string, holds func() bool) time.Duration {
	w.t.Helper()
	from := time.Now()
	for !holds() {
		if time.Since(from) > time.Minute {
			w.t.Fatalf("not within a minute: %s", what)
		}
		time.Sleep(time.Millisecond) // in the bubble, this takes no real time
	}
	return time.Since(from)
}

func (w *controlWorld) awaitState(node string, want pb.BrokerState) time.Duration {
	w.t.Helper()
	return w.await(fmt.Sprintf("%s is %v", node, want), func() bool { return w.broker(node).State == want })
}

// pass waits in the bubble's time.
func pass(d time.Duration) { time.Sleep(d) }
