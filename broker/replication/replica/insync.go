package replica

import (
	"slices"
	"time"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file has how a leader changes its shard's in-sync set and spare. The leader describes its
// followers as candidates, nextInSync picks the next set, and the leader proposes that set to the metadata.

// changeInSync proposes the next change, if one is due. Only one proposal is pending at a time.
//
// The spare becomes 1 only if the set has more than two members and more than MinInSync, so that a commit without one member
// is still on that many disks. A follower that is evicted although its broker runs has stalled, so it is barred (see
// barFirst).
func (r *Replica) changeInSync() {
	l := r.lead
	if l.pending != nil {
		return
	}
	if r.role == comparing {
		if r.view.Alone { // an offline shard tells the operator what is missing, and can be recovered
			r.propose(&pb.InSyncChange{Resign: true})
		}
		return
	}
	if r.yield() {
		return
	}
	now := r.env.Elapsed()
	set, added, change := nextInSync(l.inSync.members, r.view.MinInSync, r.candidates(make([]candidate, 0, 8), now))
	l.next = quorum{members: set}
	if r.view.MaySpare && len(set) > max(2, r.view.MinInSync) {
		l.next.spare = 1
	}
	if !change && l.next.spare == l.inSync.spare {
		l.next = quorum{}
		return
	}
	// Members may lack records, so the next quorum must first get all that may be committed. It will,
	// because commits need it from now on (I3).
	if end, known := l.next.reached(r.durableEnd); l.inSync.spare > 0 && (!known || end < max(r.hw, l.epochStart)) {
		return
	}
	p := &pb.InSyncChange{Spare: uint32(l.next.spare)}
	for _, id := range set {
		p.InSync = append(p.InSync, uint64(id))
	}
	if added != 0 {
		p.Added, p.AddedIncarnation = uint64(added), l.cursorOf(added).incarnation
	}
	for _, c := range l.cursors {
		// A member that was replaced is not barred: the set has its minimum size, and may need
		// the replica again soon.
		isEvicted := slices.Contains(l.inSync.members, c.replica) && !slices.Contains(set, c.replica)
		if added != 0 || !isEvicted || !c.eligible {
			continue
		}
		// A required replica may stall for so long that a new handshake has reset acked.
		if isStrict := r.isBarred(c, now) && r.isRequired(c, now); c.acked || isStrict {
			c.isBarStrict = isStrict
			c.bar(now)
		}
	}
	l.commitSet = union(l.inSync.members, set)
	r.propose(p)
}

// propose proposes a change of the shard's current version. Tick repeats it until the version changes.
func (r *Replica) propose(p *pb.InSyncChange) {
	l := r.lead
	p.StreamId, p.Shard = uint64(r.key.Shard.Stream), r.key.Shard.Number
	p.Epoch, p.Version = uint32(r.epoch), l.version
	l.pending, l.proposedAt = p, r.env.Elapsed()
	r.env.ProposeInSync(r, p)
}

// candidates appends a description of each other replica to a list. It marks a member as stalled if the member should leave.
//
// Without a spare, each commit waits for each member. So a member is stalled if it has made no progress for stallLimit while
// the leader waits, or if it is on a slow node. With a spare, commits continue without it. A lack of progress then counts
// only if the leader needs this very member: for its cut, for a seal, or to give up the spare. Otherwise the member leaves
// only when it is down, or has lagged for lagLimit.
func (r *Replica) candidates(others []candidate, now time.Duration) []candidate {
	l := r.lead
	end, tolerance := r.log.End(), r.env.Tolerance()
	waiting := r.hw < end || r.view.Sealing // the leader needs the durable end of each member
	awake := min(now, l.tickedAt+TickEvery) // now, without a pause of this process
	for _, c := range l.cursors {
		member := slices.Contains(l.inSync.members, c.replica)
		barred, outlier := r.isBarred(c, now), r.isOutlier(c)
		limit := stallLimit
		if barred && r.isRequired(c, now) { // with the usual limit, a slow disk would keep joining and leaving
			barred, outlier = false, false
			limit = lagLimit
		}
		stalls := (!c.acked || c.durable < end) && awake-c.progressAt >= max(limit, tolerance)
		o := candidate{
			id: c.replica, member: member, down: !c.eligible, stalled: member && stalls && waiting,
			// A ready follower has all committed records, and all records that the leader had at its
			// election. Some of these records may be committed without the leader knowing it (I9).
			ready:  !member && c.mayJoin(now) && !stalls && c.durable >= r.hw && c.durable >= l.epochStart,
			barred: barred,
		}
		if member && l.inSync.spare == 0 && outlier { // with a spare, no commit waits for it
			o.stalled = true
		}
		if member && l.inSync.spare > 0 {
			// The metadata can't remove a member that is down, because it does not know what the others have.
			givesUpSpare := l.next.members != nil && l.next.spare == 0
			needed := !c.matched || r.view.Sealing || givesUpSpare
			lagsTooLong := awake-c.goalAt >= max(lagLimit, tolerance)
			o.stalled = (o.stalled && needed) || o.down || lagsTooLong
			o.end, _ = r.durableEnd(c.replica)
		}
		others = append(others, o)
	}
	for _, id := range l.inSync.members { // members without a cursor have lost their disks
		if id != r.key.Replica && l.cursorOf(id) == nil {
			others = append(others, candidate{id: id, member: true, stalled: true})
		}
	}
	return others
}

// followLag moves a follower's goal to the leader's durable end once the follower has reached it.
func (c *cursor) followLag(member bool, end stream.Offset, now, paused time.Duration) {
	c.goalAt = min(c.goalAt+paused, now)
	if !member || c.durable >= c.goal {
		c.goal, c.goalAt = end, now
	}
}
