package raftfsm

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"shardstream/stream"
)

// followedEvery is how often a read checks the responses to heartbeats while raft is busy.
const followedEvery = 25 * time.Millisecond

type readResult struct {
	index uint64
	err   error
}

// ReadIndex returns an index for a consistent read. A state that has reached the
// index includes every command committed before the call. The leader first
// confirms its leadership with a majority; concurrent callers share one
// confirmation. ReadIndex fails with Kind NotLeader or Unavailable.
func (n *Node) ReadIndex(ctx context.Context) (uint64, error) {
	const op = "raftfsm.ReadIndex"
	reply := make(chan readResult, 1)
	select {
	case n.reads <- reply:
	case <-ctx.Done():
		return 0, stream.Errorf(stream.Unavailable, op, "%w", context.Cause(ctx))
	case <-n.done:
		return 0, errClosed(op)
	}
	select {
	case r := <-reply:
		return r.index, r.err
	case <-ctx.Done():
		return 0, stream.Errorf(stream.Unavailable, op, "%w", context.Cause(ctx))
	case <-n.done:
		return 0, errClosed(op)
	}
}

// readLoop serves all waiting callers of ReadIndex with one confirmation, which
// begins after the last of them has arrived.
func (n *Node) readLoop() {
	var waiting []chan readResult
	for {
		select {
		case reply := <-n.reads:
			waiting = append(waiting[:0], reply)
		case <-n.done:
			return
		}
		for more := true; more; {
			select {
			case reply := <-n.reads:
				waiting = append(waiting, reply)
			default:
				more = false
			}
		}
		index, err := n.verifiedIndex()
		for _, reply := range waiting {
			reply <- readResult{index, err}
		}
	}
}

func (n *Node) verifiedIndex() (uint64, error) {
	const op = "raftfsm.ReadIndex"
	if r, _ := n.role.load(); !r.leading {
		return 0, stream.Errorf(stream.NotLeader, op, "this node does not lead raft")
	} else if !r.ready {
		// A leader knows the commit index only after it commits an entry of its own
		// term.
		return 0, stream.Errorf(stream.Unavailable, op, notReady)
	}
	term, committed := n.raft.CurrentTerm(), n.raft.CommitIndex()
	asked := uint64(0)
	if n.trans != nil {
		asked = n.trans.begun.Load()
	}
	// VerifyLeader also counts replies to earlier calls, and those followers may
	// have a new leader by now. Repeat until a majority has answered a new call.
	for confirmed := false; !confirmed; confirmed = n.followedSince(term, asked) {
		err := n.askFollowers(func() bool { return n.followedSince(term, asked) })
		if err == nil && n.raft.CurrentTerm() != term {
			err = raft.ErrLeadershipLost
		}
		if err != nil {
			kind := stream.Unavailable
			if errors.Is(err, raft.ErrNotLeader) || errors.Is(err, raft.ErrLeadershipLost) {
				kind = stream.NotLeader
			}
			return 0, stream.Errorf(kind, op, "%w", err)
		}
	}
	// Return the state's index, not the commit index. The last committed entry may
	// not be a command, and then no state would reach its index.
	for {
		seen, changed := n.fsm.seen.load()
		if seen >= committed {
			return n.State().Index(), nil
		}
		select {
		case <-changed:
		case <-n.done:
			return 0, errClosed(op)
		}
	}
}

// askFollowers makes raft call its followers, and waits up to raftTimeout for a majority. Raft fixes
// the size of the majority at the start, so raft may never answer if a dead voter is demoted in the
// meantime. A nil result confirms nothing: the caller must check followedSince.
//
// Raft handles the request only after its current store call, which takes seconds on a saturated disk. Its
// heartbeats go on meanwhile, so askFollowers also returns once isFollowed finds that they have reached a majority.
func (n *Node) askFollowers(isFollowed func() bool) error {
	future, answered := n.raft.VerifyLeader(), make(chan error, 1)
	go func() { answered <- future.Error() }() // may leak: see await
	timeout, poll := time.After(raftTimeout), time.Tick(followedEvery)
	for {
		select {
		case err := <-answered:
			return err
		case <-n.stopped:
			return raft.ErrRaftShutdown
		case <-timeout:
			return nil
		case <-poll:
			if n.isStoreDelayedByLoad() && isFollowed() {
				return nil
			}
		}
	}
}

// followedSince reports whether a majority of the voters has accepted an AppendEntries call of this
// term with a higher number than the given number. This node counts as having accepted.
func (n *Node) followedSince(term, number uint64) bool {
	voters, follow := votingServers(n.configuration()), 0
	for _, id := range voters {
		if id == n.ID() || (n.trans != nil && n.trans.follows(raft.ServerID(id), term, number)) {
			follow++
		}
	}
	return follow > len(voters)/2
}
