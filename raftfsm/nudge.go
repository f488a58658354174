package raftfsm

import (
	"github.com/hashicorp/raft"

	pb "shardstream/proto/shardstream/v1"
)

// urgent reports whether followers must learn at once that a command is
// committed. An idle leader may otherwise wait two CommitTimeouts before it
// sends them the commit index.
func urgent(c *pb.Command) bool {
	switch c.GetOp().(type) {
	case *pb.Command_FenceBroker, *pb.Command_UnfenceBroker, *pb.Command_StopBroker, *pb.Command_RegisterBroker,
		*pb.Command_AlterInSync, *pb.Command_MoveLeaders, *pb.Command_MarkSuspect:
		return true
	}
	return false
}

// nudge asks nudgeLoop to send the commit index to the followers.
func (n *Node) nudge() {
	select {
	case n.nudges <- struct{}{}:
	default: // a nudge is already pending
	}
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
