package raftfsm

import (
	"time"

	"github.com/hashicorp/raft"

	"shardstream/internal/wait"
)

// commitTimeout is the shortest pause after which an idle leader repeats its commit index. It is
// long, because each repeat wakes all nodes. After a command, nudge sends the index at once.
//
// The longest pause, twice commitTimeout, must stay below raftTimeout. A follower that has timed out
// refuses heartbeats, so a repeat must already be waiting for it.
const commitTimeout = 400 * time.Millisecond

// nudge asks nudgeLoop to send the commit index to the followers.
func (n *Node) nudge() {
	wait.Wake(n.nudges)
}

// nudgeLoop appends an empty entry after a nudge, if this node leads and has followers. The message
// that replicates the entry also carries the commit index.
func (n *Node) nudgeLoop() {
	for {
		select {
		case <-n.nudges:
		case <-n.done:
			return
		}
		if r, _ := n.role.load(); r.leading && !n.alone() {
			_ = n.barrier() // a deposed leader need not nudge
		}
	}
}

// barrier appends an empty entry and waits until all earlier entries are
// applied. Raft does not pass this entry to the FSM, so barrier advances seen
// itself. Otherwise ReadIndex would wait for the next command.
func (n *Node) barrier() error {
	b := n.raft.Barrier(0)
	if err := n.await(b); err != nil {
		return err
	}
	n.fsm.reached(b.(raft.IndexFuture).Index())
	return nil
}
