package replica

import (
	"cmp"
	"slices"

	"shardstream/broker/storage/recordlog"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file has the protocol's rules as stateless functions.

// quorum names the disks that a commit needs: those of all members but spare.
type quorum struct {
	members []stream.ReplicaID
	spare   int
}

// reached returns the offset below which enough members have all records on their disks. It returns
// false if the durable ends of too many members are not known.
func (q quorum) reached(durableEnd func(stream.ReplicaID) (stream.Offset, bool)) (stream.Offset, bool) {
	ends := make([]stream.Offset, 0, 8)
	for _, id := range q.members {
		if end, known := durableEnd(id); known {
			ends = append(ends, end)
		}
	}
	needed := len(q.members) - q.spare
	if needed <= 0 || len(ends) < needed {
		return 0, false
	}
	slices.Sort(ends)
	return ends[len(ends)-needed], true
}

// logSummary describes a log. In a handshake, the leader compares the follower's log with its
// own.
type logSummary struct {
	start, end stream.Offset
	hw         stream.Offset          // only of a follower
	epochs     []recordlog.EpochStart // at least the epochs of the batches in [start, end), oldest first
}

// logMessage is a message that describes a log.
type logMessage interface {
	GetStart() uint64
	GetEnd() uint64
	GetHighWatermark() uint64
	GetEpochs() []*pb.EpochStart
}

func summaryOf(m logMessage) logSummary {
	return logSummary{stream.Offset(m.GetStart()), stream.Offset(m.GetEnd()), stream.Offset(m.GetHighWatermark()), epochTable(m.GetEpochs())}
}

func epochTable(messages []*pb.EpochStart) (table []recordlog.EpochStart) {
	for _, e := range messages {
		table = append(table, recordlog.EpochStart{Epoch: stream.Epoch(e.Epoch), First: stream.Offset(e.First)})
	}
	return table
}

// endOf returns the offset after an epoch's last record, and false if the log does not have
// the epoch.
func (t logSummary) endOf(epoch stream.Epoch) (stream.Offset, bool) {
	i, found := slices.BinarySearchFunc(t.epochs, epoch, func(e recordlog.EpochStart, epoch stream.Epoch) int {
		return int(int64(e.Epoch) - int64(epoch))
	})
	if !found {
		return 0, false
	}
	if i+1 < len(t.epochs) {
		return t.epochs[i+1].First, true
	}
	return t.end, true
}

// agreement returns the offset up to which two logs are equal: the earlier of the two ends of their
// highest common epoch. An epoch and an offset identify one record forever (I4), so everything
// before that record is equal too (I5). It returns false if the logs have no common epoch.
func agreement(a, b logSummary) (stream.Offset, bool) {
	for i := len(b.epochs) - 1; i >= 0; i-- {
		epoch := b.epochs[i].Epoch
		if ea, both := a.endOf(epoch); both {
			eb, _ := b.endOf(epoch)
			return min(ea, eb), true
		}
	}
	return 0, false
}

// continues reports whether a member's log has all that a new leader's has, and more. Only then can
// the member have a committed record that the leader lacks. No member has another record at a
// committed offset (I2), so nothing is committed from where two members' logs differ.
func continues(leader, member logSummary) bool {
	if member.end <= leader.end {
		return false
	}
	if leader.start == leader.end || member.start >= leader.end { // trimmed records were committed
		return true
	}
	to, common := agreement(leader, member)
	return common && to == leader.end
}

// reconcile decides how a follower's log becomes a prefix of the leader's. Either the
// follower cuts its log at an offset, or it drops all records and begins empty there
// (restart), because the leader has trimmed the next records that the follower needs. complete says
// that the follower must have all committed records. If such a replica needs a restart, ok is
// false: a disk has lost data, or there is a bug.
func reconcile(leader, follower logSummary, complete bool) (to stream.Offset, restart, ok bool) {
	if to, common := agreement(leader, follower); common && to >= leader.start && to >= follower.start {
		return to, false, true
	}
	// The logs have no common record. Trimmed records were committed, so the logs were equal
	// up to the higher of their two starts.
	switch {
	case follower.start >= leader.start && follower.start <= leader.end:
		return follower.start, false, true
	case complete && follower.start < leader.start && leader.start <= follower.end:
		// The follower also has the committed records below the leader's start.
		return leader.start, false, true
	case complete:
		return 0, false, false
	}
	return leader.start, true, true
}

// without returns a copy of the set without one member.
func without(set []stream.ReplicaID, id stream.ReplicaID) []stream.ReplicaID {
	return slices.DeleteFunc(slices.Clone(set), func(m stream.ReplicaID) bool { return m == id })
}

func union(a, b []stream.ReplicaID) []stream.ReplicaID {
	u := slices.Clone(a)
	for _, id := range b {
		if !slices.Contains(u, id) {
			u = append(u, id)
		}
	}
	return u
}

// candidate describes another replica for nextInSync.
type candidate struct {
	id      stream.ReplicaID
	member  bool // is in the in-sync set
	down    bool // may not join now: it is damaged, or its broker is dead or stopping
	stalled bool // a member that the leader waits for, without durable progress for too long or on a slow node
	ready   bool // may join: it has all committed records, and all that the leader had at its election
	barred  bool // was evicted for stalling, and may join only if writes need it
	// end is the member's durable end, if members may lack committed records and the end is known.
	end stream.Offset
}

// nextInSync returns the next change of the in-sync set, if one is due. The set never becomes
// smaller than min-in-sync (I1). At that size, the change replaces a stalled member with a ready
// replica in one step. If no replica is ready, the member stays, and writes wait for it. The members
// that have the fewest records leave first, and among equals those that are down.
//
// A barred replica would probably slow down writes again. So it joins only if the set has fewer
// than min-in-sync healthy members.
func nextInSync(inSync []stream.ReplicaID, minInSync int, others []candidate) (set []stream.ReplicaID, added stream.ReplicaID, change bool) {
	var stalled []candidate
	var ready, barred stream.ReplicaID
	healthy := len(inSync)
	for _, c := range others {
		if c.member && (c.down || c.stalled) {
			healthy--
		}
		switch {
		case c.member && c.stalled && c.down:
			stalled = slices.Insert(stalled, 0, c)
		case c.member && c.stalled:
			stalled = append(stalled, c)
		case !c.member && c.ready && c.barred && barred == 0:
			barred = c.id
		case !c.member && c.ready && !c.barred && ready == 0:
			ready = c.id
		}
	}
	if ready == 0 && healthy < minInSync {
		ready = barred
	}
	set = inSync
	if ready != 0 && (len(stalled) == 0 || healthy < minInSync) {
		set, added, change = append(slices.Clone(inSync), ready), ready, true
	}
	slices.SortStableFunc(stalled, func(a, b candidate) int { return cmp.Compare(a.end, b.end) })
	for _, c := range stalled {
		if len(set) > minInSync {
			set, change = without(set, c.id), true
		}
	}
	return set, added, change
}
