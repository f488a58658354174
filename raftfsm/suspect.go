package raftfsm

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"shardstream/internal/wait"
)

// Raft's timeouts are long, because short timeouts cause endless elections on overloaded machines.
// LeaderSuspect starts an election sooner if a majority has evidence that the leader has died.
const (
	raftTimeout = time.Second
	leaderLease = 500 * time.Millisecond

	// leaderQuiet is how long a follower must be without a message from the leader before a suspicion counts. It exceeds the
	// longest pause between heartbeats, raftTimeout/5. It is also part of the time that must pass before a new raft leader fences
	// a broker, within which that broker's lease to serve reads must have expired. So lowering it can allow stale reads.
	leaderQuiet = 300 * time.Millisecond
	pollEvery   = 25 * time.Millisecond
	pollTimeout = 100 * time.Millisecond // how long a poll waits for voters that do not answer

	// A candidate syncs its own vote and then waits for voters that may have to sync an entry first,
	// so the election timeout covers electionSyncs syncs, up to longestElection. The heartbeat
	// timeout does not depend on the disk.
	electionSyncs   = 6
	longestElection = 4 * time.Second
	followDiskEvery = time.Second
)

// LeaderSuspect reports evidence that the raft leader has died, such as a refused connection. The next
// message from a leader cancels the suspicion, so a false alarm is harmless.
func (n *Node) LeaderSuspect() {
	if n.trans == nil {
		return
	}
	n.trans.suspected.Store(new(time.Now()))
	wait.Wake(n.suspects)
}

// suspectsLeader reports whether this node follows a leader and has suspected it since its last
// message.
func (t *transport) suspectsLeader(r *raft.Raft) bool {
	suspected := t.suspected.Load()
	leader, _ := r.LeaderWithID()
	return suspected != nil && !suspected.Before(r.LastContact()) && leader != "" && r.State() == raft.Follower
}

// lostLeader reports whether this node suspects its leader and has not heard it for leaderQuiet.
func (t *transport) lostLeader(r *raft.Raft) bool {
	return t.suspectsLeader(r) && time.Since(r.LastContact()) >= leaderQuiet
}

// admitPreVote reports whether raft may answer a pre-vote. A node that has lost the leader grants it
// only to a candidate with a longer log, or with an equal log and a lower id. A node that has just
// started an election grants none. Otherwise two voters could start at once and split the vote.
//
// While raft knows a leader, it grants a pre-vote only to that leader. So admitPreVote puts the
// leader's address in a request that this node wants to grant.
func (t *transport) admitPreVote(r *raft.Raft, c *raft.RequestPreVoteRequest) bool {
	if leader, _ := r.LeaderWithID(); t.lostLeader(r) {
		c.Addr = []byte(leader)
		last := r.LastIndex()
		return c.LastLogIndex > last || (c.LastLogIndex == last && raft.ServerID(c.ID) < t.id)
	}
	electionBegan := t.electionBegan.Load()
	return electionBegan == nil || time.Since(*electionBegan) > leaderQuiet
}

// suspectLoop tries an early election every pollEvery while the leader is suspected. It also adapts raft's election timeout to
// the speed of the disk.
func (n *Node) suspectLoop() {
	ticker := time.NewTicker(followDiskEvery)
	defer ticker.Stop()
	var again <-chan time.Time
	for {
		select {
		case <-n.suspects:
		case <-again:
		case <-ticker.C:
			n.setTimers(raftTimeout)
			continue
		case <-n.done:
			return
		}
		if n.trans.suspectsLeader(n.raft) {
			n.electEarly()
			again = time.After(pollEvery)
		}
	}
}

// electEarly starts an election if this node and a majority have lost the leader. Raft has no timeout
// below its lease, so electEarly sends raft the message that begins a leadership transfer. That
// election has no pre-vote, so poll takes its place.
func (n *Node) electEarly() {
	term := n.raft.CurrentTerm()
	lost := func() bool { return n.trans.lostLeader(n.raft) && n.raft.CurrentTerm() == term }
	if !lost() || !n.poll(term+1) || !lost() {
		return
	}
	n.trans.electionBegan.Store(new(time.Now()))
	select {
	case n.trans.received <- raft.RPC{Command: &raft.TimeoutNowRequest{RPCHeader: n.header()}, RespChan: make(chan raft.RPCResponse, 1)}:
		n.failure.cfg.Logger.Info("a quorum of the voters has lost the raft leader; starting an election", "term", term+1)
	case <-time.After(pollTimeout): // raft is busy, and the poll is outdated
	}
}

// poll asks all voters but the leader for a pre-vote. It reports whether a majority agrees and no
// voter refuses. A voter refuses if it still hears the leader or is the better candidate.
func (n *Node) poll(term uint64) bool {
	voters := slices.DeleteFunc(slices.Clone(n.configuration().Servers), func(s raft.Server) bool { return s.Suffrage != raft.Voter })
	var last raft.Log
	if !slices.ContainsFunc(voters, func(s raft.Server) bool { return s.ID == n.id }) || n.store.GetLog(n.raft.LastIndex(), &last) != nil {
		return false
	}
	request := &raft.RequestPreVoteRequest{RPCHeader: n.header(), Term: term, LastLogIndex: last.Index, LastLogTerm: last.Term}
	type answer struct{ granted, reached bool }
	answers, asked, granted := make(chan answer, len(voters)), 0, 1
	_, leader := n.raft.LeaderWithID()
	for _, s := range voters {
		if s.ID != n.id && s.ID != leader {
			asked++
			n.wg.Go(func() {
				var response raft.RequestPreVoteResponse
				err := n.trans.RequestPreVote(s.ID, s.Address, request, &response)
				answers <- answer{err == nil && response.Granted, err == nil}
			})
		}
	}
	for timeout := time.After(pollTimeout); asked > 0; asked-- {
		select {
		case a := <-answers:
			if a.granted {
				granted++
			} else if a.reached {
				return false
			}
		case <-timeout:
			return granted > len(voters)/2
		}
	}
	return granted > len(voters)/2
}

func (n *Node) header() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(n.id), Addr: []byte(n.trans.LocalAddr())}
}

// setTimers sets raft's heartbeat timeout; a shorter one takes effect at once. On a slow disk,
// setTimers extends the election timeout.
func (n *Node) setTimers(heartbeat time.Duration) {
	election := max(raftTimeout, min(electionSyncs*n.store.syncTime(), longestElection))
	n.reload(func(r *raft.ReloadableConfig) { r.HeartbeatTimeout, r.ElectionTimeout = heartbeat, election })
}

// electNow starts an election at once if this node is the only voter, or the first of the founders and
// has only the founding entry. Lowering the heartbeat timeout makes raft check it immediately.
func (n *Node) electNow(founders []Server) {
	isOnlyVoter := slices.Equal(votingServers(n.configuration()), []string{n.ID()})
	isFirstFounder := len(founders) > 0 && founders[0].ID == n.ID() && n.raft.LastIndex() == 1
	if n.raft.State() != raft.Follower {
		return
	}
	if isOnlyVoter || isFirstFounder {
		n.setTimers(raftTimeout - time.Millisecond)
		n.setTimers(raftTimeout)
	}
}
