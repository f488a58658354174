package raftfsm

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"shardstream/stream"
)

// memNet is an in-memory network that works with synctest.
type memNet struct {
	mu        sync.Mutex
	listeners map[string]*memListener
	moved     map[string]string // current address of each server id
	silent    map[string]bool   // addresses whose traffic is dropped in both directions
	cut       [2]string         // two addresses whose traffic with each other is dropped
	noVotes   bool              // drops all vote requests
	freeze    bool              // silences the next address that begins to send a snapshot
	noAnswer  bool              // drops the reply to the next snapshot
	halfway   func()            // if set, runs between a snapshot's request and its contents
}

func newMemNet() *memNet {
	return &memNet{listeners: make(map[string]*memListener), moved: make(map[string]string), silent: make(map[string]bool)}
}

func (n *memNet) listen(addr string) *memListener {
	l := &memListener{net: n, addr: addr, calls: make(chan net.Conn), closed: make(chan struct{})}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.listeners[addr] = l
	return l
}

func (n *memNet) silence(addr string, on bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.silent[addr] = on
}

func (n *memNet) loseVotes(on bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.noVotes = on
}

func (n *memNet) dialer(from string) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, to string) (net.Conn, error) {
		n.mu.Lock()
		l, cut := n.listeners[to], n.silent[to] || n.silent[from]
		n.mu.Unlock()
		if cut {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		if l == nil {
			return nil, syscall.ECONNREFUSED
		}
		mine, theirs := net.Pipe()
		select {
		case l.calls <- &memConn{Conn: theirs, net: n, from: to, to: from}:
			return &memConn{Conn: mine, net: n, from: from, to: to}, nil
		case <-l.closed:
			return nil, syscall.ECONNREFUSED
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

type memListener struct {
	net    *memNet
	addr   string
	calls  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func (l *memListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.calls:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *memListener) Close() error {
	l.once.Do(func() {
		close(l.closed)
		l.net.mu.Lock()
		defer l.net.mu.Unlock()
		if l.net.listeners[l.addr] == l {
			delete(l.net.listeners, l.addr)
		}
	})
	return nil
}

func (l *memListener) Addr() net.Addr { return netAddr(l.addr) }

type memConn struct {
	net.Conn
	net      *memNet
	from, to string
	closed   bool // guarded by net.mu
	deaf     bool // makes reads fail; only the calling goroutine uses this field
}

func (c *memConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.deaf {
		return 0, io.ErrUnexpectedEOF
	}
	return n, err
}

func (c *memConn) Write(p []byte) (int, error) {
	c.net.mu.Lock()
	const requestVote, installSnapshot = 1, 2 // message types in the first byte of raft's requests
	lost := c.net.cut == [2]string{c.from, c.to} || c.net.cut == [2]string{c.to, c.from} ||
		c.net.silent[c.from] || c.net.silent[c.to] || c.net.noVotes && p[0] == requestVote
	if c.net.freeze && p[0] == installSnapshot {
		c.net.freeze, c.net.silent[c.from] = false, true
	}
	if c.net.noAnswer && p[0] == installSnapshot {
		c.net.noAnswer, c.deaf = false, true
	}
	c.net.mu.Unlock()
	if lost {
		return len(p), nil
	}
	if p[0] == installSnapshot && c.net.halfway != nil {
		defer c.net.halfway()
	}
	return c.Conn.Write(p)
}

// Close closes the connection. If either side is silent, the peer does not
// notice.
func (c *memConn) Close() error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	c.closed = true
	if c.net.silent[c.from] || c.net.silent[c.to] {
		return c.Conn.SetDeadline(time.Unix(1, 0))
	}
	return c.Conn.Close()
}

// SetDeadline fails on a closed connection, as TCP does. A new deadline would undo a silent Close.
func (c *memConn) SetDeadline(at time.Time) error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	if c.closed {
		return net.ErrClosed
	}
	return c.Conn.SetDeadline(at)
}

func (c *memConn) SetReadDeadline(at time.Time) error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	if c.closed {
		return net.ErrClosed
	}
	return c.Conn.SetReadDeadline(at)
}

// trio is a cluster of three nodes in one process.
type trio struct {
	t      *testing.T
	dir    string
	net    *memNet
	nodes  [3]*Node
	addrs  [3]string
	config [3]Config
}

// newTrio configures three nodes without opening them. The given number of
// nodes, starting with node 0, are the founders. The nodes stop when the test ends.
func newTrio(t *testing.T, founders int) *trio {
	c := &trio{t: t, dir: t.TempDir(), net: newMemNet()}
	for i := range c.nodes {
		c.addrs[i] = fmt.Sprint("addr", i)
		c.config[i] = Config{
			Dir: filepath.Join(c.dir, fmt.Sprint(i)), NodeID: fmt.Sprint("n", i), DiskID: "0123456789abcdef",
			OnFatal: func(err error) { t.Errorf("node %d: %v", i, err) },
		}
	}
	for i := range founders {
		for j := range founders {
			c.config[i].Founders = append(c.config[i].Founders, c.server(j))
		}
	}
	t.Cleanup(c.stopAll)
	return c
}

func (c *trio) server(i int) Server {
	id := string(c.config[i].serverID())
	return Server{ID: id, NodeID: c.config[i].NodeID, Addr: c.addrs[i], Voter: true}
}

// startTrio starts three voters. Node 0 founds the cluster and adds the other
// two.
func startTrio(t *testing.T) *trio {
	c := newTrio(t, 1)
	c.openAll()
	lead := c.leader()
	for i := 1; i < 3; i++ {
		must(t, lead.AddServer(t.Context(), c.server(i).ID, c.addrs[i], true))
	}
	return c
}

// initTrio opens three nodes, initialises the metadata, and also returns the leader.
func initTrio(t *testing.T, founders int) (*trio, *Node) {
	c := newTrio(t, founders)
	c.openAll()
	lead := c.leader()
	mustPropose(t, lead, initCmd())
	return c, lead
}

// laggingTrio returns three voters. Node away is stopped, and has missed more entries than the log
// keeps after a snapshot.
func laggingTrio(t *testing.T) (c *trio, lead *Node, away int) {
	c = startTrio(t)
	lead = c.leader()
	mustPropose(t, lead, initCmd())
	away = (c.index(lead) + 1) % 3
	c.stop(away)
	c.fillLog(lead)
	return c, lead, away
}

func (c *trio) openAll() {
	for i := range c.nodes {
		c.open(i)
	}
}

func (c *trio) open(i int) {
	c.config[i].Listener, c.config[i].Dial = c.net.listen(c.addrs[i]), c.net.dialer(c.addrs[i])
	c.net.mu.Lock()
	c.net.moved[c.server(i).ID] = c.addrs[i]
	c.net.mu.Unlock()
	c.config[i].AddressOf = func(id string) (string, bool) {
		c.net.mu.Lock()
		defer c.net.mu.Unlock()
		addr, ok := c.net.moved[id]
		return addr, ok
	}
	n, err := Open(c.config[i])
	must(c.t, err)
	c.nodes[i] = n
}

func (c *trio) stop(i int) {
	if err := c.nodes[i].Close(); err != nil {
		c.t.Error(err)
	}
	c.nodes[i] = nil
}

func (c *trio) stopAll() {
	for i := range c.nodes {
		if c.nodes[i] != nil {
			c.stop(i)
		}
	}
}

// leader waits for a node that is ready to lead.
func (c *trio) leader() *Node {
	for range 1000 {
		for _, n := range c.nodes {
			if n != nil && n.IsLeader() {
				return n
			}
		}
		time.Sleep(20 * time.Millisecond) // simulated time
	}
	c.t.Fatal("no node became leader")
	return nil
}

// fillLog proposes more commands than the log keeps after a snapshot.
func (c *trio) fillLog(lead *Node) {
	var wg sync.WaitGroup
	for range 60 {
		wg.Go(func() {
			for range trailingLogs/60 + 2 {
				if _, err := lead.Propose(c.t.Context(), activate(99)); err != nil {
					c.t.Error(err)
				}
			}
		})
	}
	wg.Wait()
}

func (c *trio) index(lead *Node) int {
	return slices.Index(c.nodes[:], lead)
}

// reach waits until a node's state reaches the index.
func (c *trio) reach(n *Node, index uint64) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for {
		s, changed := n.Watch()
		if s.Index() >= index {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			c.t.Fatalf("state stays at %d, wanted %d", s.Index(), index)
		}
	}
}

func TestClusterFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startTrio(t)
		first := c.leader()
		mustPropose(t, first, initCmd())
		at := mustPropose(t, first, register("a", "d")).GetIndex()
		for _, n := range c.nodes {
			c.reach(n, at)
			if !bytes.Equal(encode(t, n.State()), encode(t, first.State())) {
				t.Fatal("the copies differ")
			}
			must(t, n.WaitLeader(t.Context()))
			if n == first {
				continue
			}
			if _, err := n.Propose(t.Context(), register("b", "d")); stream.KindOf(err) != stream.NotLeader {
				t.Errorf("proposed to a follower: %v", err)
			}
			if _, err := n.ReadIndex(t.Context()); stream.KindOf(err) != stream.NotLeader {
				t.Errorf("asked a follower: %v", err)
			}
			// The follower's entries must have valid checksums (I14).
			var l raft.Log
			if err := n.store.GetLog(at, &l); err != nil || !sealed(&l) {
				t.Errorf("entry %d: %v", at, err)
			}
		}
		gone := c.index(first)
		c.stop(gone)
		second := c.leader()
		if index, err := second.ReadIndex(t.Context()); err != nil || index != at {
			t.Errorf("the new leader's index is %d, not %d: %v", index, at, err)
		}
		at = mustPropose(t, second, register("b", "d")).GetIndex()
		c.open(gone)
		c.reach(c.nodes[gone], at)

		// Without a majority, the leader refuses reads and steps down.
		for i := range c.nodes {
			if c.nodes[i] != second {
				c.stop(i)
			}
		}
		if _, err := second.ReadIndex(t.Context()); stream.KindOf(err) != stream.NotLeader {
			t.Errorf("read without a majority: %v", err)
		}
		time.Sleep(5 * time.Second) // simulated time
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if err := second.WaitLeader(ctx); stream.KindOf(err) != stream.Unavailable {
			t.Errorf("a leader without a majority: %v", err)
		}
	})
}

// TestClusterInstallsSnapshot checks that a node that missed compacted entries gets a snapshot,
// wakes its watchers, and can restart.
func TestClusterInstallsSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, lead, away := laggingTrio(t)
		at := mustPropose(t, lead, register("b", "d")).GetIndex()
		must(t, lead.raft.Snapshot().Error())
		c.open(away)
		n := c.nodes[away]
		c.reach(n, at)
		if !bytes.Equal(encode(t, n.State()), encode(t, lead.State())) {
			t.Error("the copies differ")
		}
		synctest.Wait() // raft deletes the log after it restores the state
		if first, _, _ := n.store.bounds(); first > 0 && first <= 20 {
			t.Errorf("the log begins at %d: no snapshot was needed", first)
		}
		at = mustPropose(t, lead, register("z", "d")).GetIndex()
		c.reach(n, at)
		want := encode(t, n.State())
		c.stop(away)
		c.open(away)
		c.reach(c.nodes[away], at)
		if !bytes.Equal(encode(t, c.nodes[away].State()), want) {
			t.Error("the state differs after a restart")
		}
	})
}

// TestLeaderFreezesWhileItSendsASnapshot checks that the follower aborts its read, because the next
// leader needs the follower's vote.
func TestLeaderFreezesWhileItSendsASnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, lead, away := laggingTrio(t)
		must(t, lead.raft.Snapshot().Error())
		c.net.mu.Lock()
		c.net.freeze = true
		c.net.mu.Unlock()
		c.open(away)
		mustPropose(t, c.otherThan(lead), register("x", "d"))
	})
}

// TestAnswerToASnapshotIsLost checks that a follower still gets later entries after the leader has
// sent the snapshot again.
func TestAnswerToASnapshotIsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, lead, away := laggingTrio(t)
		must(t, lead.raft.Snapshot().Error())
		c.net.mu.Lock()
		c.net.noAnswer = true
		c.net.mu.Unlock()
		c.open(away)
		c.reach(c.nodes[away], mustPropose(t, lead, register("x", "d")).GetIndex())
	})
}

// truncateAtNoop calls cut when the node stores the no-op entry that begins a term.
type truncateAtNoop struct {
	boltStore
	cut func()
}

func (s truncateAtNoop) StoreLogs(logs []*raft.Log) error {
	if logs[0].Type == raft.LogNoop {
		s.cut()
	}
	return s.boltStore.StoreLogs(logs)
}

// TestClusterReplacesTheEntryAfterASnapshot partitions a new leader whose only unreplicated entry
// directly follows an installed snapshot. The next leader must replace that entry.
func TestClusterReplacesTheEntryAfterASnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, lead, away := laggingTrio(t)
		result, err := lead.Propose(t.Context(), activate(99)) // not urgent, so no empty entry follows
		must(t, err)
		at := result.GetIndex()
		must(t, lead.raft.Snapshot().Error())
		addr := c.addrs[away]
		c.config[away].onStore = func(s *store) {
			s.bolt = truncateAtNoop{s.bolt, sync.OnceFunc(func() { c.net.silence(addr, true) })}
		}
		c.open(away)
		n := c.nodes[away]
		c.reach(n, at)
		synctest.Wait()                                                                 // raft deletes the log after it restores the state
		_ = lead.raft.LeadershipTransferToServer(n.id, peerAddress(n.id, addr)).Error() // the partition may drop the reply
		time.Sleep(5 * time.Second)                                                     // lets the previous leader step down
		next := c.otherThan(n)
		at = mustPropose(t, next, register("c", "d")).GetIndex()
		c.net.silence(addr, false)
		c.reach(n, at)
	})
}

// TestCandidateGetsASnapshot cuts the network during a snapshot, so the follower becomes a
// candidate. The leader then freezes during its second attempt. The next leader needs the
// candidate's vote.
func TestCandidateGetsASnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, lead, away := laggingTrio(t)
		must(t, lead.raft.Snapshot().Error())
		sent := make(chan struct{})
		c.net.halfway = func() { <-sent; <-sent } // the test acts between the two receives
		c.open(away)
		sent <- struct{}{}
		c.net.silence(c.addrs[away], true)
		sent <- struct{}{}
		time.Sleep(2 * rpcTimeout) // simulated time
		c.net.silence(c.addrs[away], false)
		sent <- struct{}{}
		c.net.silence(c.addrs[c.index(lead)], true)
		close(sent)
		mustPropose(t, c.otherThan(lead), register("x", "d"))
	})
}
