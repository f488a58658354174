package founding

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/broker/membership/member"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
	"shardstream/test/harness/form"
	"shardstream/test/harness/testkit"
)

// formWorld simulates nodes that form a cluster, with fake gossip, calls, disks and time.
type formWorld struct {
	t      *testing.T
	random *rand.Rand
	expect int // --bootstrap-expect
	slow   int // the longest delay of a call or a start, in ms

	mu     sync.Mutex
	nodes  []*formNode
	formed map[string][]string // founding list by cluster id; filled when the founder writes raft's first configuration
	writes int                 // durable writes of all nodes so far
	crash  func(write int, id stream.NodeID) (crash, written bool)

	// dieAfterCall is the probability that a node dies after it has answered a call. At most 30
	// nodes die this way.
	dieAfterCall float64
	diedSo       int
	loseDisk     float64 // probability that a crash costs the disk; only before a cluster is formed
}

// formNode is a node: its disk, and its process if it runs.
type formNode struct {
	world *formWorld
	id    stream.NodeID
	// Until blindUntil, gossip shows only the nodes in sees.
	blindUntil time.Time
	sees       map[stream.NodeID]bool

	// Guarded by world.mu.
	disk    formDisk
	facts   member.Facts
	told    []toldFacts                     // everything that the node ever published, by time
	delay   map[stream.NodeID]time.Duration // how late this node receives each other node's facts
	running *Node
	die     context.CancelFunc
	changed chan struct{}
	admits  bool // raft runs, so Join works here
}

type toldFacts struct {
	at    time.Time
	facts member.Facts
	alive bool
}

type formDisk struct {
	id      string
	cluster string
	hasRaft bool
	promise *promise
}

var errCrash = errors.New("crash")

func newFormWorld(t *testing.T, seed uint64, nodes, expect int) *formWorld {
	w := &formWorld{t: t, random: rand.New(rand.NewPCG(seed, 1)), expect: expect, slow: 50, formed: make(map[string][]string)}
	for i := range nodes {
		id := stream.NodeID(fmt.Sprintf("n%d", i+1))
		w.nodes = append(w.nodes, &formNode{world: w, id: id, disk: formDisk{id: "d-" + string(id)}, changed: make(chan struct{})})
	}
	return w
}

func (w *formWorld) node(id string) *formNode {
	return w.nodes[slices.IndexFunc(w.nodes, func(n *formNode) bool { return string(n.id) == id })]
}

// run starts the node again after each crash, until ctx ends.
func (n *formNode) run(ctx context.Context) {
	w := n.world
	for ctx.Err() == nil {
		life, cancel := context.WithCancel(ctx)
		err := n.live(life, cancel)
		cancel()
		w.mu.Lock()
		n.running, n.admits = nil, false
		n.tellLocked(false)
		// A node must not lose its promise to another founder, because that founder may
		// be forming the cluster now.
		own := n.disk.promise == nil || n.disk.promise.founder().NodeId == string(n.id)
		if own && len(w.formed) == 0 && w.random.Float64() < w.loseDisk {
			n.disk = formDisk{id: fmt.Sprintf("disk-%d-of-%s", w.writes, n.id)}
		}
		pause := time.Duration(w.random.IntN(3000)) * time.Millisecond
		w.mu.Unlock()
		if !errors.Is(err, errCrash) && ctx.Err() == nil {
			w.t.Errorf("%s: %v", n.id, err)
			return
		}
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		}
	}
}

// live does what a broker does with the place that Find returns.
func (n *formNode) live(ctx context.Context, die context.CancelFunc) error {
	w := n.world
	w.mu.Lock()
	self := member.Facts{NodeID: n.id, DiskID: n.disk.id, GRPC: string(n.id), Raft: string(n.id) + ":7071", Expect: w.expect}
	f := newNode(self, n, n, n, n.disk.cluster, n.disk.hasRaft, n.disk.promise, slog.New(slog.DiscardHandler))
	n.facts, n.running, n.die = self, f, die
	n.tellLocked(true)
	w.mu.Unlock()
	at, err := f.Find(ctx)
	if err != nil {
		if ctx.Err() != nil {
			return errCrash
		}
		return err
	}
	if at.Bootstrap != nil {
		w.mu.Lock()
		opening := time.Duration(w.random.IntN(2000)) * time.Millisecond
		w.mu.Unlock()
		time.Sleep(opening) // raft writes its first configuration
		if err := n.write(func(d *formDisk) {
			d.hasRaft = true
			w.formed[at.ClusterID] = strings.Split(names(n.disk.promise.Founders), ", ")
		}); err != nil {
			return err
		}
		if err := f.Formed(at.ClusterID); err != nil {
			return err
		}
	}
	w.mu.Lock()
	n.admits = true
	w.mu.Unlock()
	// Raft delivers the first command only if the cluster was formed.
	for {
		w.mu.Lock()
		_, formed := w.formed[at.ClusterID]
		w.mu.Unlock()
		if formed {
			break
		}
		select {
		case <-ctx.Done():
			return errCrash
		case <-time.After(100 * time.Millisecond):
		}
	}
	if err := n.write(func(d *formDisk) { d.hasRaft = true }); err != nil {
		return err
	}
	if err := f.Joined(); err != nil {
		return err
	}
	<-ctx.Done()
	return errCrash
}

// write changes the disk. The node may crash before or after the change.
func (n *formNode) write(change func(*formDisk)) error {
	w := n.world
	w.mu.Lock()
	defer w.mu.Unlock()
	w.writes++
	crash, written := false, true
	if w.crash != nil {
		crash, written = w.crash(w.writes, n.id)
	}
	if written {
		change(&n.disk)
	}
	if crash {
		n.die()
		n.running = nil
		return errCrash
	}
	return nil
}

func (n *formNode) SavePromise(p *promise) error {
	return n.write(func(d *formDisk) { d.promise = p })
}
func (n *formNode) ClearPromise() error { return n.write(func(d *formDisk) { d.promise = nil }) }
func (n *formNode) SaveCluster(id string) error {
	return n.write(func(d *formDisk) { d.cluster = id })
}

// tellLocked publishes the node's facts in the fake gossip.
func (n *formNode) tellLocked(alive bool) {
	n.told = append(n.told, toldFacts{time.Now(), n.facts, alive})
	for _, n := range n.world.nodes {
		close(n.changed)
		n.changed = make(chan struct{})
	}
}

// Watch returns the members as this node sees them. Their facts arrive with a delay.
func (n *formNode) Watch() ([]member.Member, <-chan struct{}) {
	w := n.world
	w.mu.Lock()
	defer w.mu.Unlock()
	var members []member.Member
	for _, m := range w.nodes {
		if time.Now().Before(n.blindUntil) && !n.sees[m.id] {
			continue
		}
		for i := len(m.told) - 1; i >= 0; i-- {
			if past := m.told[i]; time.Since(past.at) >= n.delay[m.id] {
				state := member.Alive
				if !past.alive {
					state = member.Dead
				}
				members = append(members, member.Member{Facts: past.facts, State: state})
				break
			}
		}
	}
	return members, n.changed
}

func (n *formNode) SeedsTried() <-chan struct{} {
	done := make(chan struct{})
	close(done)
	return done
}

func (n *formNode) UpdateFacts(change func(*member.Facts)) error {
	n.world.mu.Lock()
	defer n.world.mu.Unlock()
	change(&n.facts)
	n.tellLocked(true)
	return nil
}

// call calls another node. It fails if the node is down or dies before it has answered.
func (n *formNode) call(ctx context.Context, address string, do func(*Node) error) error {
	w := n.world
	w.mu.Lock()
	to := w.node(address)
	f := to.running
	delay := time.Duration(w.random.IntN(1+w.slow)) * time.Millisecond
	w.mu.Unlock()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(delay):
	}
	w.mu.Lock()
	isDown := f == nil || to.running != f // a process that has died during the delay must not write to the disk
	w.mu.Unlock()
	if isDown {
		return errors.New("connection refused")
	}
	err := do(f)
	w.mu.Lock()
	defer w.mu.Unlock()
	if to.running != f {
		return errors.New("connection reset")
	}
	if w.diedSo < 30 && w.random.Float64() < w.dieAfterCall {
		w.diedSo++
		to.die()
		to.running = nil
	}
	return err
}

func (n *formNode) Promise(ctx context.Context, _, address string, req *pb.PromiseRequest) (answer *pb.PromiseResponse, err error) {
	err = n.call(ctx, address, func(f *Node) (err error) {
		answer, err = f.Promise(ctx, req)
		return err
	})
	return answer, err
}

func (n *formNode) Join(ctx context.Context, _, address string, req *pb.JoinRequest) (answer *pb.JoinResponse, err error) {
	err = n.call(ctx, address, func(*Node) error {
		w := n.world
		w.mu.Lock()
		defer w.mu.Unlock()
		to := w.node(address)
		if _, formed := w.formed[to.disk.cluster]; !formed || !to.admits {
			return stream.Errorf(stream.NotLeader, "test", "no leader here")
		}
		answer = &pb.JoinResponse{ClusterId: to.disk.cluster}
		return nil
	})
	return answer, err
}

// finish waits until all nodes have joined the same cluster. It fails the test if two
// clusters are formed.
func (w *formWorld) finish() {
	w.t.Helper()
	for start := time.Now(); ; {
		w.mu.Lock()
		clusters := make(map[string]bool)
		joining := 0
		for _, n := range w.nodes {
			clusters[n.disk.cluster] = true
			if n.disk.cluster == "" || !n.disk.hasRaft || n.disk.promise != nil {
				joining++
			}
		}
		done := joining == 0 && len(clusters) == 1
		if len(w.formed) > 1 {
			w.t.Errorf("two clusters were formed: %v", w.formed)
		}
		var disks []string
		for _, n := range w.nodes {
			disks = append(disks, fmt.Sprintf("%s: %+v %+v", n.id, n.disk, n.disk.promise))
		}
		w.mu.Unlock()
		switch {
		case done || w.t.Failed():
			return
		case time.Since(start) > 10*time.Minute:
			w.t.Errorf("no cluster after ten minutes; formed %v\n%s", w.formed, strings.Join(disks, "\n"))
			return
		}
		time.Sleep(time.Second)
	}
}

// play runs the nodes until finish returns.
func (w *formWorld) play() {
	ctx, cancel := context.WithCancel(context.Background())
	var lives sync.WaitGroup
	for _, n := range w.nodes {
		start := time.Duration(w.random.IntN(1+w.slow)) * time.Millisecond
		lives.Go(func() {
			time.Sleep(start)
			n.run(ctx)
		})
	}
	w.finish()
	cancel()
	lives.Wait()
}

func TestFormsOneCluster(t *testing.T) {
	for _, c := range []struct{ nodes, expect int }{{1, 1}, {2, 2}, {3, 3}, {5, 3}, {4, 4}, {7, 5}} {
		synctest.Test(t, func(t *testing.T) {
			w := newFormWorld(t, 1, c.nodes, c.expect)
			w.play()
			for _, list := range w.formed {
				if len(list) != c.expect {
					t.Errorf("%d nodes, expecting %d: founded by %v", c.nodes, c.expect, list)
				}
			}
		})
	}
}

// TestFormingSurvivesACrashAtEachStep crashes the node that makes the k-th durable write,
// once before the write and once after it, for all k.
func TestFormingSurvivesACrashAtEachStep(t *testing.T) {
	for k := 1; ; k++ {
		total := 0
		for _, written := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				w := newFormWorld(t, uint64(k), 4, 3)
				w.crash = func(write int, _ stream.NodeID) (bool, bool) {
					return write == k, write != k || written
				}
				w.play()
				total = max(total, w.writes)
			})
			if t.Failed() {
				t.Fatalf("crash at write %d, written: %v", k, written)
			}
		}
		if k > total {
			t.Logf("%d writes", total)
			return
		}
	}
}

// TestFormingWithCrossedViews starts nodes that at first see only some of the others, so
// that their lists overlap, and that crash at random times. Each list has more than half of the
// nodes, so only one cluster may be formed.
func TestFormingWithCrossedViews(t *testing.T) {
	seeds := 150
	if form.Long() {
		seeds = 20_000
	}
	for seed := range uint64(seeds) {
		synctest.Test(t, func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 2))
			nodes := 3 + r.IntN(4)
			w := newFormWorld(t, seed, nodes, nodes/2+1+r.IntN((nodes+1)/2))
			w.slow = []int{0, 50, 500, 3000}[r.IntN(4)]
			for _, n := range w.nodes {
				n.delay = make(map[stream.NodeID]time.Duration)
				for _, m := range w.nodes {
					n.delay[m.id] = time.Duration(r.IntN(4000)) * time.Millisecond
				}
				n.blindUntil = time.Now().Add(time.Duration(r.IntN(20_000)) * time.Millisecond)
				n.sees = map[stream.NodeID]bool{n.id: true}
				for _, m := range w.nodes {
					n.sees[m.id] = n.sees[m.id] || r.IntN(3) > 0
				}
			}
			w.dieAfterCall = []float64{0, 0.1, 0.4}[r.IntN(3)]
			rate := []float64{0, 0.05, 0.3}[r.IntN(3)]
			w.loseDisk = []float64{0, 0.5}[r.IntN(2)]
			w.crash = func(write int, _ stream.NodeID) (bool, bool) {
				crash := write < 60 && w.random.Float64() < rate
				return crash, !crash || w.random.IntN(2) == 0
			}
			w.play()
		})
		if t.Failed() {
			t.Fatalf("seed %d", seed)
		}
	}
}

// TestFormingAfterALostDisk checks that the nodes give up a list if a node on it has lost
// its disk, whether that node is the founder or not.
func TestFormingAfterALostDisk(t *testing.T) {
	for lost := range 3 {
		for bound := range 1 << 3 {
			synctest.Test(t, func(t *testing.T) {
				w := newFormWorld(t, 3, 3, 3)
				list := foundingList("old", "n1", "n2", "n3")
				for i, n := range w.nodes {
					if bound>>i&1 == 1 {
						n.disk.promise = list
					}
				}
				w.nodes[lost].disk = formDisk{id: "another disk"}
				w.play()
				if w.formed["old"] != nil || len(w.formed) != 1 {
					t.Errorf("n%d lost its disk, nodes bound: %03b; formed %v", lost+1, bound, w.formed)
				}
			})
		}
	}
}

// TestLostFounderFreesNobodyFromAFoundedCluster asks a node whether it has state of a cluster whose
// founder has lost its disk after it formed the cluster. If the node has such state, no node may
// leave the list, because a second cluster could result.
func TestLostFounderFreesNobodyFromAFoundedCluster(t *testing.T) {
	list := foundingList("x", "a", "b", "c")
	for _, c := range []struct {
		name    string
		view    view
		outside bool
	}{
		{"has raft state", view{hasRaft: true, promise: list}, false},
		{"has the cluster", view{cluster: "x", promise: list}, false},
		{"has another cluster", view{cluster: "y", hasRaft: true}, true},
		{"is bound to another list", view{promise: &promise{ClusterID: "y", Founders: list.Founders}}, true},
		{"is free", view{seedsTried: true, members: []member.Member{{Facts: member.Facts{NodeID: "a", DiskID: "new"}, State: member.Alive}}}, true},
	} {
		c.view.self = member.Facts{NodeID: "c", DiskID: "d-c", Expect: 3}
		answer, keep, err := answerTo(c.view, false, list)
		if err != nil || answer.Promised || answer.Outside != c.outside || keep != nil {
			t.Errorf("%s: answer %v, keeps %v, error %v", c.name, answer, keep, err)
		}
	}
}

// TestJoinAsksALeaderWhoseGossipIsLate has n4 see the cluster only in n2's gossip. n1 leads it, and still seems to be founding it.
func TestJoinAsksALeaderWhoseGossipIsLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFormWorld(t, 1, 4, 3)
		w.formed["x"] = []string{"n1", "n2", "n3"}
		n1, n2, n4 := w.nodes[0], w.nodes[1], w.nodes[3]
		n1.facts = member.Facts{NodeID: n1.id, GRPC: "n1", Founding: "x", Founder: n1.id}
		n1.disk.cluster, n1.admits = "x", true
		n2.facts = member.Facts{NodeID: n2.id, GRPC: "n2", ClusterID: "x"}
		for _, n := range []*formNode{n1, n2} {
			n.running = new(Node)
			n.tellLocked(true)
		}

		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		f := newNode(member.Facts{NodeID: n4.id, Expect: 3}, n4, n4, n4, "", false, nil, slog.New(slog.DiscardHandler))
		if found, err := f.Find(ctx); err != nil || found.ClusterID != "x" {
			t.Errorf("got %+v, %v", found, err)
		}
	})
}

// logHook runs a function for each log line.
type logHook func(line string)

func (h logHook) Write(line []byte) (int, error) {
	h(string(line))
	return len(line), nil
}

// TestGivingUpAListKeepsANewerPromise lets n2 promise to n1 after it has decided to give up its own list, and before it does.
func TestGivingUpAListKeepsANewerPromise(t *testing.T) {
	w := newFormWorld(t, 1, 4, 3)
	n1, n2 := w.nodes[0], w.nodes[1]
	n1.facts = member.Facts{NodeID: n1.id, DiskID: n1.disk.id, Expect: 3, Founding: "x", Founder: n1.id}
	n1.tellLocked(true)
	n2.disk.promise = foundingList("y", "n2", "n3", "n4")
	self := member.Facts{NodeID: n2.id, DiskID: n2.disk.id, Expect: 3}
	f := newNode(self, n2, n2, n2, "", false, n2.disk.promise, nil)

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	f.logger = slog.New(slog.NewTextHandler(logHook(func(line string) {
		f.logger = slog.New(slog.DiscardHandler)
		response, err := f.Promise(ctx, &pb.PromiseRequest{ClusterId: "x", Founders: foundingList("x", "n1", "n2", "n3").Founders})
		if !strings.Contains(line, "n1 is already founding") || !response.GetPromised() {
			t.Errorf("after %q: got %v, %v", line, response, err)
		}
		cancel()
	}), nil))
	if _, err := f.Find(ctx); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	if p := n2.disk.promise; p == nil || p.ClusterID != "x" {
		t.Errorf("the disk has the promise %+v, want that of cluster x", p)
	}
}

// foundingList returns a promise in which each node's disk id is "d-" plus its node id.
func foundingList(cluster string, ids ...string) *promise {
	p := &promise{ClusterID: cluster}
	for _, id := range ids {
		p.Founders = append(p.Founders, &pb.Founder{NodeId: id, DiskId: "d-" + id, RaftAddress: id + ":1"})
	}
	return p
}

var must = testkit.Must

func TestNextStep(t *testing.T) {
	m := func(id string, change ...func(*member.Member)) member.Member {
		m := member.Member{Facts: member.Facts{NodeID: stream.NodeID(id), DiskID: "d-" + id, Raft: id + ":1", Expect: 3}, State: member.Alive}
		for _, c := range change {
			c(&m)
		}
		return m
	}
	has := func(cluster string) func(*member.Member) {
		return func(m *member.Member) { m.ClusterID = cluster }
	}
	dead := func(m *member.Member) { m.State = member.Dead }
	for _, c := range []struct {
		name string
		view func(*view)
		want action
		why  string
	}{
		{"nothing there", func(*view) {}, stepWait, "1 of 3 nodes"},
		{"all there", func(v *view) { v.members = []member.Member{m("b"), m("c")} }, stepFound, "a, b, c"},
		{"more than all", func(v *view) { v.members = []member.Member{m("b"), m("c"), m("d")} }, stepFound, "a, b, c"},
		{"not the smallest", func(v *view) { v.members = []member.Member{m("A"), m("c")} }, stepWait, "waiting for node A"},
		{"dead ones don't count", func(v *view) { v.members = []member.Member{m("b"), m("c", dead)} }, stepWait, "2 of 3 nodes"},
		{"seeds not tried yet", func(v *view) { v.members, v.seedsTried = []member.Member{m("b"), m("c")}, false }, stepWait, "looking for more nodes"},
		{"members have just changed", func(v *view) { v.members, v.stable = []member.Member{m("b"), m("c")}, false }, stepWait, "looking for more nodes"},
		{"different --bootstrap-expect", func(v *view) {
			v.members = []member.Member{m("b"), m("c", func(m *member.Member) { m.Expect = 5 })}
		}, stepWait, "set the same value"},
		{"another node only joins", func(v *view) {
			v.members = []member.Member{m("b"), m("c", func(m *member.Member) { m.Expect = 0 })}
		}, stepWait, "2 of 3 nodes"},
		{"this node only joins", func(v *view) { v.self.Expect, v.members = 0, []member.Member{m("b"), m("c")} }, stepWait, "--bootstrap-expect"},
		{"another node is bound to another list", func(v *view) {
			v.members = []member.Member{m("b"), m("c", func(m *member.Member) { m.Founding = "y" })}
		}, stepWait, "about to found"},
		{"a cluster exists", func(v *view) { v.members = []member.Member{m("b", has("x")), m("c")} }, stepJoin, "x"},
		{"a dead cluster doesn't count", func(v *view) { v.members = []member.Member{m("b", has("x"), dead), m("c"), m("d")} }, stepFound, "a, c, d"},
		{"two clusters exist", func(v *view) { v.members = []member.Member{m("b", has("x")), m("c", has("y"))} }, stepWait, "two clusters"},
		{"has a cluster, sees no members", func(v *view) { v.cluster = "x" }, stepJoin, "x"},
		{"has a cluster, the others have none", func(v *view) { v.cluster, v.members = "x", []member.Member{m("b"), m("c")} }, stepJoin, "x"},
		{"raft state", func(v *view) { v.cluster, v.hasRaft = "x", true }, stepResume, ""},
		{"founder of its list", func(v *view) { v.promise, v.seedsTried = foundingList("x", "a", "b", "c"), false }, stepFound, "a, b, c"},
		{"founder sees another cluster", func(v *view) {
			v.promise, v.members = foundingList("x", "a", "b", "c"), []member.Member{m("b", has("y"))}
		}, stepAbandon, "exists already"},
		{"founder sees its own cluster", func(v *view) {
			v.promise, v.members = foundingList("x", "a", "b", "c"), []member.Member{m("b", has("x"))}
		}, stepBroken, "raft/ is empty"},
		{"founder sees a smaller founder", func(v *view) {
			v.promise = foundingList("x", "a", "b", "c")
			v.members = []member.Member{m("b", func(m *member.Member) { m.Founding, m.Founder = "y", "A" })}
		}, stepAbandon, "node A is already founding"},
		{"founder sees a larger founder", func(v *view) {
			v.promise = foundingList("x", "a", "b", "c")
			v.members = []member.Member{m("b", func(m *member.Member) { m.Founding, m.Founder = "y", "b" })}
		}, stepFound, "a, b, c"},
		{"founder lost its raft state", func(v *view) { v.promise, v.cluster = foundingList("x", "a", "b", "c"), "x" }, stepBroken, "raft/ is empty"},
		{"bound", func(v *view) {
			v.promise, v.members = foundingList("x", "A", "a", "c"), []member.Member{m("A"), m("c")}
		}, stepAwait, "node A"},
		{"bound, cluster formed, voter", func(v *view) {
			v.promise, v.members = foundingList("x", "A", "a", "c"), []member.Member{m("A", has("x"))}
		}, stepVote, ""},
		{"bound, cluster formed, no voter", func(v *view) {
			v.promise, v.members = foundingList("x", "A", "B", "C", "a"), []member.Member{m("A", has("x"))}
		}, stepJoin, "x"},
		{"bound, sees another cluster", func(v *view) {
			v.promise, v.members = foundingList("x", "A", "a", "c"), []member.Member{m("c", has("y"))}
		}, stepAwait, "node A"},
		{"has a cluster, no raft state yet", func(v *view) { v.promise, v.cluster = foundingList("x", "A", "a", "c"), "x" }, stepVote, ""},
		{"has a cluster, and a new disk id since its promise", func(v *view) {
			v.promise, v.cluster, v.self.DiskID = foundingList("x", "A", "a", "c"), "x", "new"
		}, stepJoin, "x"},
	} {
		t.Run(c.name, func(t *testing.T) {
			v := view{self: m("a").Facts, seedsTried: true, stable: true}
			c.view(&v)
			if got := nextStep(v); got.action != c.want || !strings.Contains(got.why, c.why) {
				t.Errorf("action %d, why %q; want %d, %q", got.action, got.why, c.want, c.why)
			}
		})
	}
}

func TestAnswers(t *testing.T) {
	asked := foundingList("x", "a", "m", "z")
	for _, c := range []struct {
		name    string
		view    func(*view)
		forming bool
		asked   *promise
		yes     bool
		keeps   bool
		err     stream.Kind
	}{
		{"bound to no list", func(*view) {}, false, asked, true, true, 0},
		{"bound to this list", func(v *view) { v.promise = asked }, false, asked, true, false, 0},
		{"bound to another list", func(v *view) { v.promise = foundingList("y", "b", "m", "z") }, false, asked, false, false, 0},
		{"gives up its own list for a smaller founder", func(v *view) { v.promise = foundingList("y", "m", "n", "z") }, false, asked, true, true, 0},
		{"is forming its own cluster", func(v *view) { v.promise = foundingList("y", "m", "n", "z") }, true, asked, false, false, 0},
		{"has another cluster", func(v *view) { v.cluster = "y" }, false, asked, false, false, 0},
		{"has the list's cluster", func(v *view) { v.cluster, v.promise = "x", asked }, false, asked, false, false, 0},
		{"has raft state", func(v *view) { v.hasRaft, v.promise = true, asked }, false, asked, false, false, 0},
		{"sees a cluster", func(v *view) {
			v.members = []member.Member{{Facts: member.Facts{NodeID: "q", ClusterID: "y"}, State: member.Alive}}
		}, false, asked, false, false, 0},
		{"has another --bootstrap-expect", func(v *view) { v.self.Expect = 5 }, false, asked, false, false, 0},
		{"has not tried all seeds", func(v *view) { v.seedsTried = false }, false, asked, false, false, 0},
		{"another disk", func(v *view) { v.self.DiskID = "other" }, false, asked, false, false, stream.Stale},
		{"not on the list", func(*view) {}, false, foundingList("x", "a", "b", "c"), false, false, stream.Stale},
		{"not sorted", func(*view) {}, false, foundingList("x", "m", "a", "z"), false, false, stream.Invalid},
		{"no cluster id", func(*view) {}, false, foundingList("", "a", "m", "z"), false, false, stream.Invalid},
		{"founder, still bound", func(v *view) { v.promise = foundingList("x", "m", "n", "z") }, false, foundingList("x", "m", "n", "z"), true, false, 0},
		{"founder, has formed the cluster", func(v *view) { v.cluster, v.hasRaft = "x", true }, false, foundingList("x", "m", "n", "z"), true, false, 0},
		{"founder, bound to another list", func(v *view) { v.promise = asked }, false, foundingList("y", "m", "n", "z"), false, false, 0},
		{"founder, bound to no list", func(*view) {}, false, foundingList("y", "m", "n", "z"), false, false, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			v := view{self: member.Facts{NodeID: "m", DiskID: "d-m", Expect: 3}, seedsTried: true}
			c.view(&v)
			answer, keep, err := answerTo(v, c.forming, c.asked)
			if c.err != 0 {
				if !errors.Is(err, c.err) {
					t.Fatalf("answer %v, error %v, want %v", answer, err, c.err)
				}
				return
			}
			if err != nil || answer.Promised != c.yes || (keep != nil) != c.keeps || !c.yes && answer.Detail == "" {
				t.Errorf("answer %v, keeps %v, error %v", answer, keep, err)
			}
		})
	}
}

func TestPromiseFile(t *testing.T) {
	dir := t.TempDir()
	s := files{dir: dir}
	if p, err := loadPromise(dir); p != nil || err != nil {
		t.Fatalf("empty directory: %v, %v", p, err)
	}
	want := foundingList("x", "a", "b")
	must(t, s.SavePromise(want))
	got, err := loadPromise(dir)
	must(t, err)
	same := func(a, b *pb.Founder) bool {
		return a.NodeId == b.NodeId && a.DiskId == b.DiskId && a.RaftAddress == b.RaftAddress
	}
	if got.ClusterID != want.ClusterID || !slices.EqualFunc(got.Founders, want.Founders, same) {
		t.Errorf("%+v, want %+v", got, want)
	}
	path := filepath.Join(dir, promiseFile)
	text, err := os.ReadFile(path)
	must(t, err)
	for i := range text {
		if text[i] == '\n' || text[i] == ' ' {
			continue
		}
		bad := slices.Clone(text)
		bad[i] ^= 4
		must(t, os.WriteFile(path, bad, 0o644))
		if p, err := loadPromise(dir); !errors.Is(err, stream.Corrupt) {
			t.Fatalf("byte %d flipped: %v, %v", i, p, err)
		}
	}
	for range 2 {
		must(t, s.ClearPromise())
	}
	if p, err := loadPromise(dir); p != nil || err != nil {
		t.Errorf("after clearing: %v, %v", p, err)
	}
}
