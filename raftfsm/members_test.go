package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"shardstream/stream"
)

// roster returns a list of the servers, with nonvoters in brackets.
func roster(n *Node) string {
	var parts []string
	for _, s := range n.Servers() {
		part := s.NodeID + "@" + s.Addr
		if !s.Voter {
			part = "[" + part + "]"
		}
		parts = append(parts, part)
	}
	return strings.Join(parts, " ")
}

// followers returns the indexes of all running nodes except lead.
func (c *trio) followers(lead *Node) []int {
	var rest []int
	for i, n := range c.nodes {
		if n != nil && n != lead {
			rest = append(rest, i)
		}
	}
	return rest
}

// otherThan waits until a node other than old leads, and returns that node.
func (c *trio) otherThan(old *Node) *Node {
	c.t.Helper()
	for range 1000 {
		for _, n := range c.nodes {
			if n != nil && n != old && n.IsLeader() {
				return n
			}
		}
		time.Sleep(10 * time.Millisecond) // simulated time
	}
	c.t.Fatal("no other leader")
	return nil
}

func TestNewClusterNeedsNoTimeoutForItsFirstLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, began := newTrio(t, 3), time.Now()
		for i := range c.nodes {
			c.open(len(c.nodes) - 1 - i) // this network refuses a connection to a node that is not open
		}
		if lead, took := c.leader(), time.Since(began); lead != c.nodes[0] || took >= raftTimeout { // simulated time
			t.Errorf("%s leads after %v", lead.ID(), took)
		}
	})
}

// TestClusterIsFoundedOnce checks that the other nodes have no state until the founder calls them.
func TestClusterIsFoundedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3)
		c.config[1].Founders, c.config[2].Founders = nil, nil
		for i := range c.nodes {
			if holdsState(t, c.config[i].Dir) {
				t.Errorf("node %d has state", i)
			}
		}
		c.open(1)
		c.open(2)
		time.Sleep(time.Minute) // simulated time
		if len(c.nodes[1].Servers()) != 0 {
			t.Errorf("a waiting node has %v", c.nodes[1].Servers())
		}
		c.stop(1)
		if holdsState(t, c.config[1].Dir) {
			t.Error("a waiting node has raft state")
		}
		c.open(1)
		c.open(0)
		lead := c.leader()
		at := mustPropose(t, lead, initCmd()).GetIndex()
		for i, n := range c.nodes {
			c.reach(n, at)
			if got := roster(n); got != "n0@addr0 n1@addr1 n2@addr2" {
				t.Errorf("node %d knows of %s", i, got)
			}
			if node, addr := n.Leader(); node != NodeOf(lead.ID()) || addr != c.addrs[c.index(lead)] {
				t.Errorf("node %d reports %s at %s as the leader", i, node, addr)
			}
			if st := n.Status(); st.Term == 0 || st.Applied < at || st.Last < at || st.Commit < at || st.Leading != (n == lead) || st.LeaderID != lead.ID() {
				t.Errorf("node %d: %+v", i, st)
			}
		}
		// A restart with the same Founders must not found a new cluster.
		c.stopAll()
		for i := range c.nodes {
			if !holdsState(t, c.config[i].Dir) {
				t.Errorf("node %d has no state", i)
			}
			c.open(i)
		}
		c.leader()
		for _, n := range c.nodes {
			c.reach(n, at)
		}
	})
}

func TestSoleVoterLeadsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 1)
		for range 2 {
			began := time.Now()
			c.open(0)
			must(t, c.nodes[0].WaitLeader(t.Context()))
			if took := time.Since(began); took > 100*time.Millisecond {
				t.Errorf("led after %v", took)
			}
			c.stop(0)
		}
	})
}

func TestMembersComeAndGo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, lead := initTrio(t, 1)
		steps := func(err error, want string) {
			t.Helper()
			if got := roster(lead); err != nil || got != want {
				t.Fatalf("%v, members %s, want %s", err, got, want)
			}
		}
		one, two := c.server(1), c.server(2)
		steps(lead.AddServer(t.Context(), one.ID, one.Addr, false), "n0@addr0 [n1@addr1]")
		c.reach(c.nodes[1], lead.State().Index())
		if err := c.nodes[1].AddServer(t.Context(), two.ID, two.Addr, true); stream.KindOf(err) != stream.NotLeader {
			t.Errorf("added by a nonvoter: %v", err)
		}
		steps(lead.AddServer(t.Context(), one.ID, one.Addr, true), "n0@addr0 n1@addr1")
		steps(lead.AddServer(t.Context(), one.ID, one.Addr, true), "n0@addr0 n1@addr1")
		steps(lead.AddServer(t.Context(), one.ID, one.Addr, false), "n0@addr0 n1@addr1")
		steps(lead.AddServer(t.Context(), two.ID, two.Addr, true), "n0@addr0 n1@addr1 n2@addr2")
		steps(lead.DemoteServer(t.Context(), one.ID), "n0@addr0 [n1@addr1] n2@addr2")
		steps(lead.RemoveServer(t.Context(), two.ID), "n0@addr0 [n1@addr1]")

		// Neither the removed server nor the nonvoter may depose the leader, even
		// after a restart.
		term := lead.Status().Term
		c.stop(2)
		c.open(2)
		time.Sleep(time.Minute) // simulated time
		if got := lead.Status(); got.Term != term || !got.Leading {
			t.Errorf("term %d after %d, leading %v", got.Term, term, got.Leading)
		}
		// The removed server catches up when the leader adds it again.
		steps(lead.AddServer(t.Context(), two.ID, two.Addr, false), "n0@addr0 [n1@addr1] [n2@addr2]")
		c.reach(c.nodes[2], mustPropose(t, lead, register("x", "d")).GetIndex())
	})
}

// A node that takes a lost change for its admission would later be told that it was removed.
func TestRepeatedAddServerWaitsForTheCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, lead := initTrio(t, 3)
		for _, i := range c.followers(lead) {
			c.net.silence(c.addrs[i], true)
		}
		for attempt := range 2 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			err := lead.AddServer(ctx, ServerID("new", "0123456789"), "nowhere", false)
			cancel()
			if err == nil {
				t.Errorf("attempt %d succeeded without a quorum", attempt)
			}
		}
	})
}

// TestWipedNodeJoinsAsANewServer adds a node with an emptied disk while the node's previous server
// is still a member at the same address (I18).
func TestWipedNodeJoinsAsANewServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, lead := initTrio(t, 3)
		gone := c.followers(lead)[0]
		old := c.server(gone)
		c.stop(gone)
		must(t, os.RemoveAll(c.config[gone].Dir))
		c.config[gone].DiskID, c.config[gone].Founders = "fedcba9876543210", nil
		c.open(gone)
		at := mustPropose(t, lead, register("x", "d")).GetIndex()
		time.Sleep(10 * time.Second) // simulated time
		if c.nodes[gone].State().Index() != 0 {
			t.Error("the emptied node accepted entries for its previous server id")
		}
		must(t, lead.AddServer(t.Context(), c.server(gone).ID, c.addrs[gone], true))
		must(t, lead.RemoveServer(t.Context(), old.ID))
		c.reach(c.nodes[gone], at)
	})
}

// TestAddressesChange checks that the cluster recovers if all addresses change at once.
func TestAddressesChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3)
		c.openAll()
		lead := c.leader()
		at := mustPropose(t, lead, initCmd()).GetIndex()
		c.stopAll()
		for i := range c.addrs {
			c.addrs[i] = fmt.Sprint("moved", i)
		}
		// Two nodes swap their addresses.
		c.addrs[1], c.addrs[2] = "addr2", "addr1"
		c.openAll()
		lead = c.leader()
		for _, n := range c.nodes {
			c.reach(n, at)
		}
		// The leader records its new address in the log.
		for _, s := range lead.Servers() {
			if s.ID == lead.ID() && s.Addr != c.addrs[c.index(lead)] {
				t.Errorf("the log has the leader at %s", s.Addr)
			}
		}
	})
}

func TestLoneNodeGetsPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 0)
		alone := c.config[0]
		alone.Bootstrap, alone.LoneVoter = true, true
		n, err := Open(alone)
		must(t, err)
		must(t, n.WaitLeader(t.Context()))
		at := mustPropose(t, n, initCmd()).GetIndex()
		if got := roster(n); got != "n0@" {
			t.Errorf("members %s", got)
		}
		must(t, n.Close())
		c.openAll()
		lead := c.leader()
		for i := 1; i < 3; i++ {
			must(t, lead.AddServer(t.Context(), c.server(i).ID, c.addrs[i], true))
			c.reach(c.nodes[i], at)
		}
		if got := roster(lead); got != "n0@addr0 n1@addr1 n2@addr2" {
			t.Errorf("members %s", got)
		}
	})
}

// TestFollowersAreNudged checks that followers apply a command without waiting for raft's
// CommitTimeout.
func TestFollowersAreNudged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, lead := initTrio(t, 3)
		for range 20 {
			time.Sleep(300 * time.Millisecond) // lets the cluster become idle
			began := time.Now()
			result, err := lead.Propose(t.Context(), activate(99)) // a refused command is applied too
			must(t, err)
			at := result.GetIndex()
			for _, i := range c.followers(lead) {
				c.reach(c.nodes[i], at)
			}
			// Simulated time advances only while all goroutines are blocked.
			if took := time.Since(began); took > 5*time.Millisecond {
				t.Fatalf("the followers applied the command after %v", took)
			}
		}
	})
}

// hung is a store whose StoreLogs blocks until release closes.
type hung struct {
	boltStore
	mu      sync.Mutex
	release <-chan struct{} // if nil, StoreLogs does not block
}

func (h *hung) StoreLogs(logs []*raft.Log) error {
	h.mu.Lock()
	release := h.release
	h.mu.Unlock()
	if release != nil {
		<-release
	}
	return h.boltStore.StoreLogs(logs)
}

func TestLeaderWithHungDiskIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3)
		var disks [3]*hung
		for i := range c.nodes {
			c.config[i].onStore = func(s *store) {
				disks[i] = &hung{boltStore: s.bolt}
				s.bolt = disks[i]
			}
			c.open(i)
		}
		lead := c.leader()
		mustPropose(t, lead, initCmd())
		synctest.Wait() // the nudge must not be the entry that hangs
		h := disks[c.index(lead)]
		hang, release := context.WithCancel(t.Context())
		h.mu.Lock()
		h.release = hang.Done()
		h.mu.Unlock()
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		if _, err := lead.Propose(ctx, register("x", "d")); stream.KindOf(err) != stream.Timeout {
			t.Errorf("proposed to a hung disk: %v", err)
		}
		if lead.StoreStalled() < 100*time.Millisecond {
			t.Errorf("stalled for %v", lead.StoreStalled())
		}
		next := c.otherThan(lead)
		mustPropose(t, next, register("y", "d"))
		if lead.StoreStalled() < stallLimit {
			t.Errorf("replaced after a stall of %v only", lead.StoreStalled())
		}
		release()
		at := mustPropose(t, next, register("z", "d")).GetIndex()
		c.reach(lead, at)
		if lead.IsLeader() || lead.StoreStalled() != 0 || !next.IsLeader() {
			t.Errorf("the previous leader still leads: %v; stalled: %v; the next one leads: %v", lead.IsLeader(), lead.StoreStalled(), next.IsLeader())
		}
	})
}

// TestLeaderWithSlowDiskThatHangsIsReplaced checks the cap on the stall limit. The leader must
// disconnect well before the broker's watchdog stops the process. The election then takes a random time.
func TestLeaderWithSlowDiskThatHangsIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3)
		paces := make([]atomic.Int64, len(c.nodes))
		for i := range c.nodes {
			c.config[i].onStore = func(s *store) { s.mark.file = pacedMark{s.mark.file, &paces[i]} }
			c.open(i)
		}
		lead := c.leader()
		mustPropose(t, lead, initCmd())
		pace := &paces[c.index(lead)]
		pace.Store(int64(900 * time.Millisecond))
		for range 3 {
			mustPropose(t, lead, register("x", "d"))
		}
		pace.Store(int64(time.Minute))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, _ = lead.Propose(ctx, register("x", "d"))
		time.Sleep(longestElection + 2*stallTick - lead.StoreStalled()) // simulated time
		if !lead.layer.isMuted() {
			t.Errorf("still connected after a stall of %v", lead.StoreStalled())
		}
		mustPropose(t, c.otherThan(lead), register("y", "d"))
	})
}

// TestSuspectedLeader checks that LeaderSuspect speeds up the election if the leader is dead, and is
// harmless otherwise.
func TestSuspectedLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, lead := initTrio(t, 3)
		var worst time.Duration
		for range 10 {
			for _, n := range c.nodes {
				n.LeaderSuspect()
			}
			term := lead.Status().Term
			time.Sleep(10 * time.Second) // simulated time
			if lead.Status().Term != term || !lead.IsLeader() {
				t.Fatal("a healthy leader was replaced")
			}
			gone := c.index(lead)
			c.stop(gone)
			began := time.Now()
			for _, i := range c.followers(nil) {
				c.nodes[i].LeaderSuspect()
			}
			lead = c.otherThan(nil)
			took := time.Since(began)
			worst = max(worst, took)
			c.open(gone)
			c.reach(c.nodes[gone], mustPropose(t, lead, register("x", "d")).GetIndex())
		}
		// Without LeaderSuspect, an election takes 1 to 2 s.
		if worst > leaderQuiet+2*pollEvery {
			t.Errorf("the slowest election took %v", worst)
		}
	})
}

// TestOneVoterCannotDeposeTheLeader cuts one follower off from the leader only. Both followers suspect
// the leader all the time, but the other follower still hears it.
func TestOneVoterCannotDeposeTheLeader(t *testing.T) {
	for away := range 2 { // the better and the worse candidate
		synctest.Test(t, func(t *testing.T) {
			c, lead := initTrio(t, 3)
			term, followers := lead.Status().Term, c.followers(lead)
			for _, i := range followers {
				c.reach(c.nodes[i], lead.State().Index())
			}
			time.Sleep(time.Second) // simulated time; the logs become equal
			c.net.mu.Lock()
			c.net.cut = [2]string{c.addrs[c.index(lead)], c.addrs[followers[away]]}
			c.net.mu.Unlock()
			for range 100 {
				for _, i := range followers {
					c.nodes[i].LeaderSuspect()
				}
				time.Sleep(50 * time.Millisecond)
			}
			for _, n := range c.nodes {
				if n.Status().Term != term {
					t.Errorf("%s has begun an election", n.ID())
				}
			}
		})
	}
}

// TestSuspectedLeaderIsReplacedByTheLongerLog checks that the voters agree on the candidate at once,
// even if the voter with the lower id lacks an entry. The election must not begin before leaderQuiet.
func TestSuspectedLeaderIsReplacedByTheLongerLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, lead := initTrio(t, 3)
		followers := c.followers(lead)
		time.Sleep(time.Second) // simulated time; both followers know the leader
		c.net.mu.Lock()
		c.net.cut = [2]string{c.addrs[c.index(lead)], c.addrs[followers[0]]}
		c.net.mu.Unlock()
		mustPropose(t, lead, register("x", "d"))
		synctest.Wait()
		c.net.silence(c.addrs[c.index(lead)], true)
		began := time.Now()
		for _, i := range followers {
			c.nodes[i].LeaderSuspect()
		}
		next := c.otherThan(lead)
		if took := time.Since(began); next != c.nodes[followers[1]] || took < leaderQuiet || took > leaderQuiet+2*pollEvery {
			t.Errorf("%s leads after %v", next.ID(), took)
		}
	})
}

// TestIdleLeaderCallsRarely limits the calls of an idle leader, because each call wakes two nodes.
func TestIdleLeaderCallsRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, lead := initTrio(t, 3)
		before := lead.trans.begun.Load()
		time.Sleep(time.Minute) // simulated time
		if calls := lead.trans.begun.Load() - before; calls > 2*10*60 {
			t.Errorf("%d calls to two followers in a minute", calls)
		}
	})
}

func TestSilentLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, lead := initTrio(t, 3)
		addr := c.addrs[c.index(lead)]
		c.net.silence(addr, true)
		next := c.otherThan(lead)
		at := mustPropose(t, next, register("x", "d")).GetIndex()
		c.net.silence(addr, false)
		c.reach(lead, at)
	})
}

// TestCloseDoesNotWaitForPeers closes a leader that has an unresponsive follower. Raft's shutdown
// waits for all calls, and a large snapshot can take minutes to time out.
func TestCloseDoesNotWaitForPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3)
		c.openAll()
		lead := c.leader()
		c.net.silence(c.addrs[c.followers(lead)[0]], true)
		mustPropose(t, lead, initCmd())
		began := time.Now()
		c.stop(c.index(lead))
		if took := time.Since(began); took > time.Second {
			t.Errorf("Close took %v", took)
		}
	})
}

func TestTransferLeadership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, lead := initTrio(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		must(t, lead.TransferLeadership(ctx))
		next := c.otherThan(lead)
		if err := lead.TransferLeadership(ctx); err != nil { // does nothing on a follower
			t.Error(err)
		}
		mustPropose(t, next, register("x", "d"))
		// Stop all possible successors.
		for _, i := range c.followers(next) {
			c.stop(i)
		}
		if err := next.TransferLeadership(ctx); err == nil {
			synctest.Wait() // the node lost its majority; let roleLoop update the role
			if next.IsLeader() {
				t.Error("the transfer succeeded, but the node still leads")
			}
		}
		if err := next.Close(); err != nil {
			t.Error(err)
		}
		if err := next.TransferLeadership(ctx); err != nil && stream.KindOf(err) != stream.Unavailable {
			t.Error(err)
		}
	})
}

func TestClusterOverTCP(t *testing.T) {
	c := newTrio(t, 0)
	for i := range c.nodes {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		must(t, err)
		c.addrs[i], c.config[i].Listener = l.Addr().String(), l
	}
	for i := range c.nodes {
		c.config[0].Founders = append(c.config[0].Founders, c.server(i))
	}
	for i := range c.nodes {
		n, err := Open(c.config[i])
		must(t, err)
		c.nodes[i] = n
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for _, n := range c.nodes {
		must(t, n.WaitLeader(ctx))
	}
	lead := c.leader()
	at := mustPropose(t, lead, initCmd()).GetIndex()
	for _, n := range c.nodes {
		c.reach(n, at)
	}
	// The node must close connections that do not begin with its server id.
	for name, say := range map[string]string{
		"http": "GET / HTTP/1.1\r\nHost: x\r\n\r\n", "another server": helloMagic + "\x00\x03n/x", "too long": helloMagic + "\xff\xff",
	} {
		conn, err := net.Dial("tcp", c.addrs[0])
		must(t, err)
		if _, err := conn.Write([]byte(say)); err != nil {
			t.Error(err)
		}
		_ = conn.SetReadDeadline(time.Now().Add(time.Minute))
		if _, err := conn.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%s: %v", name, err)
		} else if !errors.Is(err, io.EOF) {
			t.Logf("%s: %v", name, err)
		}
		_ = conn.Close()
	}
}

func TestConfigOfClusters(t *testing.T) {
	dir := t.TempDir()
	cfg := Config{
		Dir: filepath.Join(dir, "raft"), NodeID: "n", DiskID: "0123456789", OnFatal: func(error) {},
		Founders: []Server{{ID: "a/01234567"}, {ID: "b/01234567"}},
	}
	_, err := Open(cfg)
	for _, want := range []string{"n/01234567, is not one of its Founders", "no Listener"} {
		if stream.KindOf(err) != stream.Invalid || !strings.Contains(err.Error(), want) {
			t.Errorf("%q is not in %v", want, err)
		}
	}
	if holdsState(t, cfg.Dir) {
		t.Error("HasState is true for a missing directory")
	}
	must(t, os.MkdirAll(cfg.Dir, 0o755))
	must(t, os.WriteFile(filepath.Join(cfg.Dir, markFile), []byte("damaged"), 0o600))
	if !holdsState(t, cfg.Dir) {
		t.Error("HasState is false for a damaged directory")
	}
}

// TestVoterThatMissedAPromotion checks that a voter votes for a promoted server that the voter's own
// log still lists as a nonvoter.
func TestVoterThatMissedAPromotion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, lead := initTrio(t, 1)
		for i, voter := range []bool{1: true, 2: false} {
			must(t, lead.AddServer(t.Context(), c.server(i).ID, c.addrs[i], i == 0 || voter))
			c.reach(c.nodes[i], mustPropose(t, lead, register("x", "d")).GetIndex())
		}
		c.stop(1)
		must(t, lead.AddServer(t.Context(), c.server(2).ID, c.addrs[2], true))
		c.stop(0)
		c.open(1)
		mustPropose(t, c.otherThan(nil), register("y", "d"))
	})
}

// TestReadsDoNotWaitBehindANudge checks that ReadIndex does not wait for a nudge's entry, whose
// index no state ever has.
func TestReadsDoNotWaitBehindANudge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, lead := initTrio(t, 3)
		mustPropose(t, lead, register("a", "disk-a"))
		at := mustPropose(t, lead, fence("a", 1)).GetIndex()
		time.Sleep(300 * time.Millisecond) // lets the nudge commit
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		if index, err := lead.ReadIndex(ctx); err != nil || index != at {
			t.Errorf("index %d, %v; the last command is %d", index, err, at)
		}
	})
}

// TestReadWhileAVoterLeaves stops one of two voters just before its demotion. A read that waits for
// the stopped voter must still finish.
func TestReadWhileAVoterLeaves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 2)
		c.open(0)
		c.open(1)
		defer c.stopAll() // before t.Context ends, because the demotion uses that context
		lead := c.leader()
		other := 1 - c.index(lead)
		c.stop(other)
		time.AfterFunc(time.Millisecond, func() {
			if err := lead.DemoteServer(t.Context(), c.server(other).ID); err != nil {
				t.Error(err)
			}
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := lead.ReadIndex(ctx); err != nil {
			t.Error(err)
			_ = lead.failure.shutdown() // otherwise Close waits for the read
		}
	})
}

// The network fails during a leadership transfer, and the same node wins the next election.
// Raft refuses entries until its call to the successor times out. The leader must become ready
// after that.
func TestLeaderReturnsDuringItsTransfer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startTrio(t)
		lead := c.leader()
		c.stop(2)
		mustPropose(t, lead, initCmd()) // node 2 lacks this entry, so it can't win
		synctest.Wait()
		c.net.silence(c.addrs[1], true)
		_ = lead.TransferLeadership(t.Context()) // it ends when the lease does
		time.Sleep(2 * callAgain)                // simulated time, in which the last call to node 2 fails
		c.open(2)
		mustPropose(t, c.leader(), register("x", "d"))
	})
}
