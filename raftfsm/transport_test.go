package raftfsm

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"shardstream/metadata"
)

func TestNoPipelines(t *testing.T) {
	n := newMemNet()
	cfg := Config{NodeID: "n", DiskID: "0123456789abcdef", Listener: n.listen("a"), Dial: n.dialer("a")}.withDefaults()
	trans := newTransport(cfg, newLayer(cfg))
	defer trans.Close()
	if _, err := trans.AppendEntriesPipeline("n", "n@a"); !errors.Is(err, raft.ErrPipelineReplicationNotSupported) {
		t.Fatalf("a pipeline was opened: %v", err)
	}
}

// TestHeartbeatOfNextTerm checks that a successor's heartbeat does not make a leader append an entry
// in the next term. Raft would confuse the entry with the next leader's entry at the same index.
func TestHeartbeatOfNextTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, lead := initTrio(t, 3)
		term := lead.Status().Term

		other := c.config[c.followers(lead)[0]]
		other.Listener = c.net.listen("another")
		trans := newTransport(other, newLayer(other))
		defer trans.Close()
		beat := &raft.AppendEntriesRequest{
			RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(other.serverID()), Addr: []byte(trans.LocalAddr())},
			Term:      term + 1,
		}
		at := c.server(c.index(lead))
		_ = trans.AppendEntries(lead.id, peerAddress(lead.id, at.Addr), beat, new(raft.AppendEntriesResponse))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, _ = lead.Propose(ctx, register("x", "d")) // only the log matters, not the result

		first, last, err := lead.store.bounds()
		must(t, err)
		for i := first; i <= last; i++ {
			var log raft.Log
			must(t, lead.store.GetLog(i, &log))
			if log.Term > term {
				t.Errorf("entry %d is of term %d, which another node leads", i, log.Term)
			}
		}
	})
}

// fakeLeader sends hand-made raft messages to node 0 of a trio.
type fakeLeader struct {
	*transport
	t       *testing.T
	header  raft.RPCHeader
	id      raft.ServerID // id of node 0
	at      raft.ServerAddress
	servers []byte
}

// newFakeLeader opens node 0 and returns a leader for that node.
func newFakeLeader(c *trio) fakeLeader {
	c.open(0)
	cfg := c.config[1].withDefaults()
	cfg.Listener, cfg.Dial = c.net.listen("leader"), c.net.dialer("leader")
	l := fakeLeader{transport: newTransport(cfg, newLayer(cfg)), t: c.t, id: c.nodes[0].id}
	l.header = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(cfg.serverID()), Addr: []byte(l.LocalAddr())}
	l.at = peerAddress(l.id, c.addrs[0])
	l.servers = raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{
		{ID: l.id, Address: l.at}, {ID: cfg.serverID(), Address: l.LocalAddr()},
	}})
	c.t.Cleanup(func() { _ = l.Close() })
	return l
}

// add sends the entries from first to last, which follow an entry of prevTerm.
func (l fakeLeader) add(term, first, last, prevTerm uint64) {
	l.t.Helper()
	var logs []*raft.Log
	for i := first; i <= last; i++ {
		logs = append(logs, &raft.Log{Index: i, Term: term, Type: raft.LogNoop})
	}
	if first == 1 {
		logs[0].Type, logs[0].Data = raft.LogConfiguration, l.servers
	}
	var resp raft.AppendEntriesResponse
	err := l.AppendEntries(l.id, l.at, &raft.AppendEntriesRequest{
		RPCHeader: l.header, Term: term, PrevLogEntry: first - 1, PrevLogTerm: prevTerm, Entries: logs, LeaderCommitIndex: 1,
	}, &resp)
	if err != nil || !resp.Success {
		l.t.Fatalf("entries from %d on are refused: %+v, %v", first, resp, err)
	}
}

func (l fakeLeader) snapshot(term, index uint64) error {
	l.t.Helper()
	snapshot := bytes.NewBuffer(encode(l.t, metadata.NewState()))
	var resp raft.InstallSnapshotResponse
	err := l.InstallSnapshot(l.id, l.at, &raft.InstallSnapshotRequest{
		RPCHeader: l.header, SnapshotVersion: raft.SnapshotVersionMax, Term: term, LastLogIndex: index, LastLogTerm: term,
		Configuration: l.servers, ConfigurationIndex: 1, Size: int64(snapshot.Len()),
	}, &resp, snapshot)
	if err == nil && !resp.Success {
		return errors.New("refused")
	}
	return err
}

// TestSnapshotAmongOwnEntries sends a node a snapshot that ends at or before the node's last
// uncommitted entry. The node must stop, and follow the new leader after a restart.
func TestSnapshotAmongOwnEntries(t *testing.T) {
	for _, last := range []uint64{10, 20} {
		synctest.Test(t, func(t *testing.T) {
			c := newTrio(t, 0)
			ended := false
			c.config[0].OnFatal = func(error) { ended = true }
			l := newFakeLeader(c)
			l.add(1, 1, last, 0)
			must(t, l.snapshot(2, 10))
			synctest.Wait() // raft deletes the log after it replies
			if !ended {
				t.Errorf("the node did not stop after it lost its entries up to %d", last)
			}
			c.stop(0)
			c.open(0)
			l.CloseStreams()
			l.add(2, 11, 12, 2)
			l.add(2, 13, 30, 2)
		})
	}
}

// TestSnapshotThatComesTwice checks that a late snapshot does not remove acknowledged entries.
func TestSnapshotThatComesTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 0)
		l := newFakeLeader(c)
		must(t, l.snapshot(2, 10))
		l.add(2, 11, 20, 2)
		for _, index := range []uint64{10, 15} { // entry 15 is stored, but not applied
			if err := l.snapshot(2, index); err != nil {
				t.Error(err)
			}
		}
		synctest.Wait()
		l.add(2, 21, 30, 2)
	})
}

// TestOwnSnapshotDuringTheLeaders makes a follower take a snapshot while it reads a newer snapshot
// from the leader. Raft finishes the older snapshot last, and then refuses the leader's entries. The
// follower must install the leader's snapshot when it arrives again.
func TestOwnSnapshotDuringTheLeaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 0)
		c.net.halfway = sync.OnceFunc(func() {
			synctest.Wait()
			c.nodes[0].raft.Snapshot()
			synctest.Wait()
		})
		l := newFakeLeader(c)
		l.add(1, 1, 5, 0)
		for range 2 {
			must(t, l.snapshot(2, 10))
			synctest.Wait()
		}
		l.add(2, 11, 20, 2)
	})
}

// TestVotesReachARestartedPeer checks that vote requests do not fail on idle connections from before
// the peer's restart. Each failure would cost an election timeout.
func TestVotesReachARestartedPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 0)
		l := newFakeLeader(c)
		l.add(1, 1, 5, 0)
		c.stop(0)
		c.open(0)
		if err := l.RequestPreVote(l.id, l.at, &raft.RequestPreVoteRequest{RPCHeader: l.header}, new(raft.RequestPreVoteResponse)); err != nil {
			t.Errorf("pre-vote: %v", err)
		}
		c.stop(0)
		c.open(0)
		if err := l.RequestVote(l.id, l.at, &raft.RequestVoteRequest{RPCHeader: l.header}, new(raft.RequestVoteResponse)); err != nil {
			t.Errorf("vote: %v", err)
		}
	})
}

// TestSnapshotBeforeManyUncommittedEntries checks that a new leader can replace the entry after a
// follower's own snapshot, even if the uncommitted entries alone fill the trailing log.
func TestSnapshotBeforeManyUncommittedEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 0)
		l := newFakeLeader(c)
		l.add(1, 1, 1+trailingLogs, 0)
		synctest.Wait()
		must(t, c.nodes[0].raft.Snapshot().Error())
		l.add(2, 2, 5, 1)
	})
}

// TestSuccessorThatLostVotesAgain hands the leadership to a node, but another node wins that term,
// sends an entry and dies. The next leader needs the successor's vote.
func TestSuccessorThatLostVotesAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 0)
		l := newFakeLeader(c)
		l.add(1, 1, 5, 0)
		must(t, l.TimeoutNow(l.id, l.at, &raft.TimeoutNowRequest{RPCHeader: l.header}, new(raft.TimeoutNowResponse)))
		l.add(2, 6, 6, 1)
		time.Sleep(2 * rpcTimeout) // simulated time
		ask := &raft.RequestPreVoteRequest{RPCHeader: l.header, Term: 3, LastLogIndex: 7, LastLogTerm: 2}
		ask.Addr = []byte("next")
		var resp raft.RequestPreVoteResponse
		if err := l.RequestPreVote(l.id, l.at, ask, &resp); err != nil || !resp.Granted {
			t.Errorf("the node refuses its vote: %+v, %v", resp, err)
		}
	})
}

// TestFollowerCommitsOnlyMatchedEntries sends a commit index that is beyond the request's entries, as
// a leader of an older release can. The follower's own entries after the request may be a deposed
// leader's, so it must not commit them.
func TestFollowerCommitsOnlyMatchedEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 0)
		l := newFakeLeader(c)
		l.add(1, 1, 5, 0)
		req := &raft.AppendEntriesRequest{RPCHeader: l.header, Term: 2, PrevLogEntry: 4, PrevLogTerm: 1, LeaderCommitIndex: 5}
		must(t, l.NetworkTransport.AppendEntries(l.id, l.at, req, new(raft.AppendEntriesResponse)))
		if got := c.nodes[0].raft.CommitIndex(); got != 4 {
			t.Errorf("the follower has committed up to entry %d, but the leader has matched only entry 4", got)
		}
	})
}

// TestLeaderCommitsOnlyMatchedEntries checks the same rule for the sender, whose follower may run an
// older release.
func TestLeaderCommitsOnlyMatchedEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newMemNet()
		open := func(name string) *transport {
			cfg := Config{NodeID: name, DiskID: "0123456789abcdef", Listener: n.listen(name), Dial: n.dialer(name)}.withDefaults()
			trans := newTransport(cfg, newLayer(cfg))
			t.Cleanup(func() { _ = trans.Close() })
			return trans
		}
		leader, follower := open("a"), open("b")
		sent := make(chan uint64, 1)
		go func() {
			rpc := <-follower.Consumer()
			sent <- rpc.Command.(*raft.AppendEntriesRequest).LeaderCommitIndex
			rpc.Respond(new(raft.AppendEntriesResponse), nil)
		}()
		req := &raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 4, PrevLogTerm: 1, Entries: []*raft.Log{{Index: 5, Term: 2}}, LeaderCommitIndex: 6}
		must(t, leader.AppendEntries(follower.id, follower.LocalAddr(), req, new(raft.AppendEntriesResponse)))
		if got := <-sent; got != 5 {
			t.Errorf("the leader has sent the commit index %d with entries up to 5", got)
		}
	})
}
