package raftfsm

import (
	"time"

	"github.com/hashicorp/raft"
)

// Raft's timeouts are long, because short timeouts cause endless elections on overloaded machines.
// LeaderSuspect shortens them if there is evidence that the leader has died.
const (
	raftTimeout = time.Second
	leaderLease = 500 * time.Millisecond

	// While a follower suspects the leader, it lowers its heartbeat timeout in
	// steps from suspectFrom to the lease, which is raft's minimum. Each step
	// makes raft check the timeout again.
	suspectFrom  = leaderLease + 40*time.Millisecond
	suspectStep  = 2 * time.Millisecond
	suspectEvery = 25 * time.Millisecond
	suspectFor   = 4 * time.Second // the suspicion ends after this time, even without an election

	// A candidate syncs its own vote and then waits for voters that may have to sync an entry first,
	// so the election timeout covers electionSyncs syncs, up to longestElection. The heartbeat
	// timeout does not depend on the disk.
	electionSyncs   = 6
	longestElection = 4 * time.Second
	followDiskEvery = time.Second
)

// LeaderSuspect temporarily lowers the heartbeat timeout to about the leader's lease. Call it on
// evidence that the raft leader has died, such as a refused connection. A false alarm is harmless
// while the leader's heartbeats arrive.
func (n *Node) LeaderSuspect() {
	select {
	case n.suspects <- struct{}{}:
	default:
	}
}

func (n *Node) suspectLoop() {
	ticker := time.NewTicker(followDiskEvery)
	defer ticker.Stop()
	for {
		select {
		case <-n.suspects:
		case <-ticker.C:
			n.setTimers(raftTimeout, raftTimeout)
			continue
		case <-n.done:
			return
		}
		n.hurry()
	}
}

// hurry lowers raft's timeouts until this node leads, a new term has a leader, or suspectFor has
// passed.
func (n *Node) hurry() {
	term := n.raft.CurrentTerm()
	defer n.setTimers(raftTimeout, raftTimeout)
	began := time.Now()
	// Stagger the voters, because simultaneous candidates split the vote.
	select {
	case <-time.After(n.turn()):
	case <-n.done:
		return
	}
	ticker := time.NewTicker(suspectEvery)
	defer ticker.Stop()
	patience := suspectFrom
	for time.Since(began) < suspectFor {
		if r, _ := n.role.load(); r.leading || r.known && n.raft.CurrentTerm() > term {
			return
		}
		// Lower the election timeout too, so that raft retries a failed election
		// sooner.
		n.setTimers(patience, suspectFrom)
		patience = max(patience-suspectStep, leaderLease)
		select {
		case <-ticker.C:
		case <-n.done:
			return
		}
	}
}

// turn returns this voter's delay within suspectEvery, based on the order of the
// voters' ids.
func (n *Node) turn() time.Duration {
	before, voters := 0, 1
	for _, s := range n.configuration().Servers {
		if s.Suffrage == raft.Voter && s.ID != n.id {
			voters++
			if s.ID < n.id {
				before++
			}
		}
	}
	return suspectEvery * time.Duration(before) / time.Duration(voters)
}

// setTimers sets raft's timeouts. A shorter heartbeat timeout takes effect at
// once. On a slow disk, setTimers extends the election timeout.
func (n *Node) setTimers(heartbeat, election time.Duration) {
	election = max(election, min(electionSyncs*n.store.syncTime(), longestElection))
	n.reload(func(r *raft.ReloadableConfig) { r.HeartbeatTimeout, r.ElectionTimeout = heartbeat, election })
}

// electNow starts an election at once if this node is the only voter. Lowering
// the heartbeat timeout makes raft check it immediately.
func (n *Node) electNow() {
	if n.raft.State() == raft.Follower && n.soleVoter() {
		n.setTimers(raftTimeout-time.Millisecond, raftTimeout)
		n.setTimers(raftTimeout, raftTimeout)
	}
}
