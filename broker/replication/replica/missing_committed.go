package replica

import (
	"slices"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file handles a follower that has records which its leader should have (I29). That happens only if the leader's disk
// has lost its last writes, as after a restore from a snapshot or with a lost write cache. The usual truncation could then
// destroy the only copy of committed records, so the leader spares the follower: it postpones the cut.
//
// The leader has proof of the loss if the follower's high watermark is above the offset at which their logs diverge.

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

// divergenceOffset returns the offset from which the other log's records are not in the leader's history.
//
// reconcile assumes that the logs were equal wherever the leader has trimmed its records. The tables of epochs outlive those
// records, and can show an earlier divergence, but only from the offset on that both tables cover. Differences before the end
// of a common epoch do not count: there, tables differ only because corruption has hidden an epoch's first batches (I5).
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

// spares reports whether a follower that has replied after the comparison must keep its log for now. (This is unrelated to
// the shard's spare.) It also returns the change of the metadata that resolves the situation, if one is possible yet.
//
// A follower is spared if there is proof, or if its log continues that of an unconfirmed leader. The first match decides:
//   - The follower is a member. It becomes the leader, because this epoch can't have committed anything without it.
//   - Its log is longer, and the leader has appended nothing. The leader names itself as successor, to get a new epoch whose
//     comparison fetches the records. It does so only once for each follower; see recall.
//   - There is no proof. The follower is truncated after all, because an ordinary crash of the leader looks the same.
//   - New records may be committed at the same offsets, so the logs can't be joined. The follower's log is retired: it leaves
//     the shard, and stays on its disk as a last copy for the operator.
//   - Otherwise the leader waits for the remaining members.
func (r *Replica) spares(c *cursor) (bool, *pb.InSyncChange) {
	l := r.lead
	proof := missingCommitted(r.summary(), *c.theirs)
	// A follower's stored high watermark can be too low after a crash, so an unconfirmed leader needs no proof.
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
