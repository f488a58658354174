package raftfsm

import (
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

const (
	dialTimeout  = time.Second
	helloTimeout = 5 * time.Second
	// rpcTimeout limits one call and its reply. Raft extends it for large
	// snapshots.
	rpcTimeout = 5 * time.Second
	connPool   = 3 // idle connections per peer
	// gapTimeout limits the pause between two parts of one message. Raft does
	// nothing else while it reads a snapshot, so a frozen leader would otherwise
	// block the follower.
	gapTimeout = 3 * time.Second

	helloMagic = "SHR1"
	maxHello   = 512 // longest server id, in bytes
)

// transport wraps raft's network transport to work around defects of raft 1.8.0.
//
// Raft handles heartbeats outside its main loop, so that they never wait for the disk. A heartbeat
// of a newer term can therefore change the term while the main loop still acts as leader. The
// deposed leader then appends an entry in its successor's term, and the logs diverge unnoticed. So
// transport passes on only heartbeats that change neither term nor role. A node learns of a new
// leader from that leader's first entry, which the main loop handles.
//
// See receive, limitCommit, forgetLeader, retryBroken, AppendEntries and newTransport for the other defects.
type transport struct {
	*raft.NetworkTransport
	id       raft.ServerID
	raft     atomic.Pointer[raft.Raft] // nil until raft starts
	logs     raft.LogStore             // set before raft
	received chan raft.RPC
	closed   chan struct{}
	close    func() error // runs at most once

	suspected     atomic.Pointer[time.Time] // time of the last call of LeaderSuspect
	electionBegan atomic.Pointer[time.Time] // when electEarly last started an election

	begun    atomic.Uint64 // number of AppendEntries calls started
	mu       sync.Mutex
	answered map[raft.ServerID]answeredCall // newest call that each follower has accepted
}

func (t *transport) Consumer() <-chan raft.RPC { return t.received }

func (t *transport) Close() error { return t.close() }

// receive passes messages to raft until the transport closes. It works around
// three defects.
//
// Raft refuses to vote for a candidate that is a nonvoter in the local log. But
// that log may lack the promotion, and the candidate may be the only possible
// leader. So receive puts a voter's id in the request. This is safe because raft
// still compares the logs.
//
// Raft replaces its log with any snapshot that arrives. A late snapshot would remove acknowledged
// entries, so receive skips late snapshots. One exception: raft's last index goes back if raft
// finishes an older local snapshot after installing the leader's snapshot. Raft then needs the
// leader's snapshot again.
//
// A candidate that gets a snapshot notes the sender as its leader, but stays a
// candidate. Only followers forget a silent leader, so the candidate would refuse
// all votes after the leader's death. So receive first delivers a heartbeat, which
// makes the node a follower.
//
// Raft also refuses votes while it knows a leader, except in a leadership transfer. If this node has
// lost the leader, receive marks the request as part of a transfer.
func (t *transport) receive() {
	for {
		var rpc raft.RPC
		select {
		case rpc = <-t.NetworkTransport.Consumer():
		case <-t.closed:
			return
		}
		if c, ok := rpc.Command.(*raft.AppendEntriesRequest); ok {
			limitCommit(c)
		}
		if r := t.raft.Load(); r != nil {
			switch c := rpc.Command.(type) {
			case *raft.RequestVoteRequest:
				c.ID = anyVoter(r, c.ID)
				c.LeadershipTransfer = c.LeadershipTransfer || t.lostLeader(r)
			case *raft.RequestPreVoteRequest:
				if !t.admitPreVote(r, c) {
					rpc.Respond(&raft.RequestPreVoteResponse{Term: r.CurrentTerm()}, nil)
					continue
				}
				c.ID = anyVoter(r, c.ID)
				t.forgetLeader(r)
			case *raft.InstallSnapshotRequest:
				beat := &raft.AppendEntriesRequest{RPCHeader: c.RPCHeader, Term: c.Term}
				t.deliver(raft.RPC{Command: beat, RespChan: make(chan raft.RPCResponse, 1)})
				// A snapshot is late if this node has already stored or applied its last entry. LastIndex covers the exception
				// above.
				var entry raft.Log
				stored := t.logs.GetLog(c.LastLogIndex, &entry) == nil && entry.Term == c.LastLogTerm
				if (stored || c.LastLogIndex <= min(r.AppliedIndex(), r.LastIndex())) && c.Term >= r.CurrentTerm() {
					go skipSnapshot(rpc, c.Term)
					continue
				}
			}
		}
		t.deliver(rpc)
	}
}

// limitCommit lowers a request's commit index to the last entry that the request matches. Raft's
// follower commits up to its own last entry, which may be a deposed leader's. Sender and receiver both
// call limitCommit.
func limitCommit(c *raft.AppendEntriesRequest) {
	c.LeaderCommitIndex = min(c.LeaderCommitIndex, c.PrevLogEntry+uint64(len(c.Entries)))
}

// forgetLeader clears a candidate's leader with a heartbeat that names no sender. The successor in a
// leadership transfer stays a candidate if another node wins the term and sends entries. The
// successor would refuse all votes after that leader's death.
func (t *transport) forgetLeader(r *raft.Raft) {
	term, state := r.CurrentTerm(), r.State()
	if leader, _ := r.LeaderWithID(); state == raft.Candidate && leader != "" {
		beat := &raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}, Term: term}
		t.deliver(raft.RPC{Command: beat, RespChan: make(chan raft.RPCResponse, 1)})
	}
}

func (t *transport) deliver(rpc raft.RPC) {
	select {
	case t.received <- rpc:
	case <-t.closed:
	}
}

// skipSnapshot discards a snapshot whose entries this node has already stored or applied.
// It reports success, because the leader would otherwise resend the snapshot
// forever.
func skipSnapshot(rpc raft.RPC, term uint64) {
	_, err := io.Copy(io.Discard, rpc.Reader)
	rpc.Respond(&raft.InstallSnapshotResponse{Term: term, Success: true}, err)
}

// anyVoter returns the id of a voter in this node's configuration, or id if
// there is none.
func anyVoter(r *raft.Raft, id []byte) []byte {
	if voters := votingServers(r.GetConfiguration().Configuration()); len(voters) > 0 {
		return []byte(voters[0])
	}
	return id
}

func (t *transport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return retryBroken(func() error { return t.NetworkTransport.RequestPreVote(id, target, args, resp) })
}

func (t *transport) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	return retryBroken(func() error { return t.NetworkTransport.RequestVote(id, target, args, resp) })
}

// retryBroken repeats a call that fails quickly, once for each idle connection that raft may
// keep. These connections are broken if the peer has restarted, and a candidate would try only
// one of them in each election.
func retryBroken(call func() error) error {
	began := time.Now()
	err := call()
	for i := 0; err != nil && i < connPool && time.Since(began) < dialTimeout; i++ {
		err = call()
	}
	return err
}

// answeredCall is an AppendEntries that a follower has accepted.
type answeredCall struct{ number, term uint64 }

// callAgain is the pause before AppendEntries retries an unreachable follower.
const callAgain = 100 * time.Millisecond

// AppendEntries retries a failed call while this node leads the follower. Raft's own retries back
// off for up to 10 s, even if the follower has returned. Heartbeats are not retried.
func (t *transport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	limitCommit(args)
	for {
		err := t.appendEntries(id, target, args, resp)
		if err == nil || isHeartbeat(args) || !t.leads(id, args.Term) {
			return err
		}
		time.Sleep(callAgain)
	}
}

// isHeartbeat reports whether a request is a heartbeat, which has no entries and
// no log position.
func isHeartbeat(args *raft.AppendEntriesRequest) bool {
	return args.PrevLogEntry == 0 && len(args.Entries) == 0 && args.LeaderCommitIndex == 0
}

// leads reports whether this node still leads the term and the follower is still
// a member.
func (t *transport) leads(id raft.ServerID, term uint64) bool {
	r := t.raft.Load()
	return r != nil && r.State() == raft.Leader && r.CurrentTerm() == term &&
		slices.ContainsFunc(r.GetConfiguration().Configuration().Servers, func(s raft.Server) bool { return s.ID == id })
}

func (t *transport) appendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	call := answeredCall{t.begun.Add(1), args.Term}
	err := t.NetworkTransport.AppendEntries(id, target, args, resp)
	if err == nil && resp.Success {
		t.mu.Lock()
		defer t.mu.Unlock()
		if call.number > t.answered[id].number { // heartbeats and other calls can finish out of order
			t.answered[id] = call
		}
	}
	return err
}

// follows reports whether a follower has accepted an AppendEntries call of this term with a higher
// number than the given number.
func (t *transport) follows(id raft.ServerID, term, number uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	call := t.answered[id]
	return call.term == term && call.number > number
}

var errNewLeader = errors.New("this node ignores a new leader's heartbeats until it gets an entry")

// SetHeartbeatHandler refuses heartbeats that would change the term or the role; see transport.
func (t *transport) SetHeartbeatHandler(handle func(raft.RPC)) {
	t.NetworkTransport.SetHeartbeatHandler(func(rpc raft.RPC) {
		beat, ok := rpc.Command.(*raft.AppendEntriesRequest)
		r := t.raft.Load()
		if !ok || r == nil || changesTermOrRole(r, beat) {
			rpc.Respond(nil, errNewLeader)
			return
		}
		handle(rpc)
	})
}

// changesTermOrRole reports whether raft would adopt a heartbeat's term, or become a follower because of it.
func changesTermOrRole(r *raft.Raft, beat *raft.AppendEntriesRequest) bool {
	if beat.Term > r.CurrentTerm() {
		return true
	}
	return beat.Term == r.CurrentTerm() && r.State() != raft.Follower
}

func newTransport(cfg Config, l *layer) *transport {
	lookup := cfg.AddressOf
	if lookup == nil {
		lookup = func(string) (string, bool) { return "", false }
	}
	t := &transport{
		id: l.id, received: make(chan raft.RPC), closed: make(chan struct{}), answered: make(map[raft.ServerID]answeredCall),
		NetworkTransport: raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			Stream: l, MaxPool: connPool, Timeout: rpcTimeout,
			// Disable pipelining. In raft 1.8.0, a pipeline hangs if the follower refuses an entry
			// while the leader sends the next entry. The leader then sends that follower only
			// heartbeats, and cannot shut down.
			MaxRPCsInFlight:       1,
			ServerAddressProvider: addressBook{l, lookup},
			Logger:                newHclog(cfg.Logger, false),
		}),
	}
	var receiving sync.WaitGroup
	t.close = sync.OnceValue(func() error {
		close(t.closed)
		receiving.Wait() // receive reads the log, which the node closes next
		return t.NetworkTransport.Close()
	})
	receiving.Go(t.receive)
	return t
}
