package replica

import (
	"slices"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file has what a leader does about a follower with records that the leader should have (I29). That
// takes a disk that has lost its last writes, as after a snapshot or with a lost write cache.

// leaderLacks is the text of an alarm.
const leaderLacks = "as a leader, it lacked records that a follower knew to be committed"

// missingCommitted returns the records that only the other log has, if its high watermark proves that some of them
// were committed. Otherwise it returns nil.
func missingCommitted(leader, other logSummary) *pb.LastCopy {
	to := divergenceOffset(leader, other)
	if other.hw <= to {
		return nil
	}
	return &pb.LastCopy{Start: uint64(max(to, other.start)), Committed: uint64(other.hw), End: uint64(other.end)}
}

// divergenceOffset returns the offset from which the other log's records are not in the leader's history. Where the
// leader has trimmed its records, its epochs still tell, as far back as both tables reach.
// Before the end of a common epoch, tables differ only because damage has hidden the first batches of an epoch (I5).
func divergenceOffset(leader, other logSummary) stream.Offset {
	to, _, _ := reconcile(leader, other, false)
	if len(leader.epochs) == 0 || len(other.epochs) == 0 {
		return to
	}
	equal, _ := agreement(leader, other)
	if from := max(equal, leader.epochs[0].First, other.epochs[0].First, other.start); from < other.end {
		return min(to, from)
	}
	return to
}

// inheritEpochs takes the epochs before the leader's start from the members that have answered. A leader lacks them
// if it has skipped to a member's start, or has crashed before the inherited ones were durable.
func (r *Replica) inheritEpochs() {
	for _, c := range r.lead.cursors {
		if c.theirs != nil && c.theirs.hw >= r.log.Start() && slices.Contains(r.lead.inSync.members, c.replica) {
			r.log.InheritEpochs(c.theirs.epochs)
		}
	}
}

// MissingCommitted returns the records that only a copy has, if some were committed, and otherwise nil. It is for a copy
// that has left its shard, and gets no handshake. Both statuses must have their epochs.
func MissingCommitted(leader, other *pb.ReplicaStatus) *pb.LastCopy {
	return missingCommitted(summaryOf(leader), summaryOf(other))
}

// OnlyFrom returns the offset from which only such a copy has its records, whether they were committed or not.
func OnlyFrom(leader, other *pb.ReplicaStatus) stream.Offset {
	return max(divergenceOffset(summaryOf(leader), summaryOf(other)), stream.Offset(other.Start))
}

// offers reports whether the leader may append the rest of a follower's log to a log of its own. A replica
// outside the in-sync set can have another history, or records after the end of a closed shard.
func (r *Replica) offers(c *cursor, own logSummary) bool {
	if c.theirs == nil || c.corrupt || !continues(own, *c.theirs) {
		return false
	}
	if slices.Contains(r.lead.inSync.members, c.replica) {
		return true
	}
	to, _ := agreement(own, *c.theirs)
	return to == own.end && c.theirs.start <= to && (r.view.Open || r.view.Sealing || c.theirs.end <= r.view.Final)
}

// spares reports whether a follower that has answered after the comparison must keep its log for now. If a
// change of the metadata can end that, spares returns it too.
func (r *Replica) spares(c *cursor) (bool, *pb.InSyncChange) {
	l := r.lead
	proof := missingCommitted(r.summary(), *c.theirs)
	// A high watermark from a disk is only a hint, so a longer log is reason enough for a leader in doubt.
	longer := (proof != nil || r.unconfirmed) && !c.matched && r.offers(c, l.elected)
	successor := r.key.Replica
	switch {
	case proof == nil && !longer:
		return false, nil
	case slices.Contains(l.inSync.members, c.replica): // nothing was committed without it
		successor = c.replica
	case longer && r.log.End() == l.epochStart && (r.recalled[c.replica] == 0 || r.recalled[c.replica] > r.epoch):
		// Readers of a ledger have seen the log's end, so the leader can fetch only in a new epoch.
	case proof == nil:
		return false, nil
	case r.mayCommit() || r.hw > stream.Offset(proof.Start):
		proof.ReplicaId, proof.NodeId = uint64(c.replica), string(c.node)
		return true, &pb.InSyncChange{Retire: proof}
	default: // a member that has not answered yet may have the records too
		return true, nil
	}
	if !c.eligible || r.view.Alone {
		return true, nil
	}
	return true, &pb.InSyncChange{Successor: uint64(successor)}
}

// yield proposes the change that a spared follower needs, and reports whether there was one.
func (r *Replica) yield() bool {
	for _, c := range r.lead.cursors {
		if c.state != replied {
			continue
		}
		switch spared, change := r.spares(c); {
		case !spared:
			r.truncate(c)
		case change != nil:
			if change.Successor == uint64(r.key.Replica) {
				r.recall(c.replica)
			}
			r.lead.next = quorum{}
			r.propose(change)
			return true
		}
	}
	return false
}

// recall makes the comparison of the next epoch wait for a follower.
func (r *Replica) recall(id stream.ReplicaID) {
	if r.recalled == nil {
		r.recalled = make(map[stream.ReplicaID]stream.Epoch)
	}
	r.recalled[id], r.unconfirmed = r.epoch+1, true
}

// ahead returns how many records only a follower has, if the leader serves without committed ones among them.
func (r *Replica) ahead(c *cursor) uint64 {
	if r.role != leading || c.theirs == nil {
		return 0
	}
	proof := missingCommitted(r.summary(), *c.theirs)
	return proof.GetEnd() - proof.GetStart()
}

// IsMissingCommitted reports whether the replica leads although a follower has committed records that it lacks.
func (r *Replica) IsMissingCommitted() bool {
	r.mu.Lock()
	defer r.unlock()
	return r.lead != nil && slices.ContainsFunc(r.lead.cursors, func(c *cursor) bool { return r.ahead(c) > 0 })
}
