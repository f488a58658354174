package metadata

import (
	"slices"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Checkpoint is a position that a client keeps, as a sequence number or a shard iterator. It has a time in place of a count of
// recoveries. The metadata knows nothing of a disk that has returned from a snapshot, so IsLost also compares that time with the
// arrival of the record that the client has passed last.
type Checkpoint struct {
	next     uint64 // the client has passed the records below this offset; 0 if the checkpoint can't be lost
	byMs     int64  // it had passed them by this cluster time; 0 if that is unknown
	issuedMs int64  // byMs without the slack for the issuer's clock; 0 if arrivalS or nothing is known
	arrivalS int64  // the Unix second in which the last of them arrived; 0 if that is unknown
}

// clockSlackMs is how far an arrival time can be ahead of a gateway's idea of cluster time.
const clockSlackMs = 2000

// minRestartMs is less than any restart takes, and more than a gateway's clock usually lags. It keeps a drain, during which a
// broker takes puts, from looking like a restart.
const minRestartMs = 20

// CheckpointOfNumber returns the checkpoint of a sequence number that belongs to a shard.
func CheckpointOfNumber(sh *pb.Shard, n stream.SequenceNumber) Checkpoint {
	switch {
	case IsCopiedNumber(sh, n), n.Counter == stream.MaxCounter:
		return Checkpoint{}
	case n.IssuedByMs() < sh.GetCreatedMs(), n.Behind && n.Arrival <= n.Created: // it has no real time, as after a rewind
		return Checkpoint{next: n.Counter}
	case n.Behind:
		return Checkpoint{next: n.Counter, byMs: n.IssuedByMs(), issuedMs: n.Arrival*1000 + 999}
	}
	return Checkpoint{next: n.Counter, byMs: n.IssuedByMs(), arrivalS: n.Arrival}
}

// CheckpointOfIterator returns the checkpoint of a shard iterator.
func CheckpointOfIterator(sh *pb.Shard, next uint64, issuedMs int64) Checkpoint {
	isCopy := sh.GetMirrored() && !sh.GetPromoted()
	isEndingNumber := next >= stream.MaxCounter-1
	if isCopy || isEndingNumber {
		return Checkpoint{}
	}
	return Checkpoint{next: next, byMs: issuedMs + clockSlackMs, issuedMs: issuedMs + minRestartMs}
}

// BeforeRestart ends the slack at the start of the shard leader's broker, if that came after the checkpoint's issue. A rollback
// needs such a start, and the first new records can follow within the slack.
func (c Checkpoint) BeforeRestart(v *View, sh *pb.Shard) Checkpoint {
	if startedMs := v.Broker(LeaderNode(sh)).GetChangedMs(); c.issuedMs != 0 && startedMs > c.issuedMs {
		c.byMs = min(c.byMs, startedMs-1)
	}
	return c
}

// IsCopiedNumber reports whether a sequence number comes from a mirror's source. Its counter is no offset in this cluster, and a
// mirror that loses its record copies it again.
func IsCopiedNumber(sh *pb.Shard, n stream.SequenceNumber) bool {
	return sh.GetMirrored() && n.Created != PromotedSecond(sh)
}

// Precedes reports whether the client has certainly got the checkpoint before a record with this arrival time existed.
func (c Checkpoint) Precedes(arrivalMs int64) bool {
	if c.arrivalS != 0 {
		return arrivalMs/1000 > c.arrivalS
	}
	return c.byMs != 0 && arrivalMs > c.byMs
}

// Witness returns the offset of the record that can confirm or refute the checkpoint. It returns false if IsLost needs no Evidence.
func (c Checkpoint) Witness(sh *pb.Shard) (offset uint64, isNeeded bool) {
	if !EndsAt(sh, c.next) {
		return c.next - 1, c.next > 0
	}
	// The client skips nothing, unless the shard has taken records after the checkpoint. A recovery that shortens a shard keeps
	// LastArrivalMs, so that is only an upper bound.
	hasRecords := sh.GetFinalOffset() > 0 && !isExpired(sh)
	return sh.GetFinalOffset() - 1, hasRecords && c.Precedes(sh.GetLastArrivalMs())
}

// Evidence is what a shard leader has reported about a checkpoint's witness. The zero value proves nothing.
type Evidence struct {
	Shard   *pb.ShardProgress
	Witness *pb.ReaderProgress // nil if only the shard's end is known
}

// IsLost reports whether the offsets below the checkpoint now belong to other records than the client has read, or will. The client
// would skip those records. nowMs is the latest time that a record can have. v and sh must not be older than the evidence.
func (c Checkpoint) IsLost(v *View, sh *pb.Shard, e Evidence, nowMs int64) bool {
	if c.next == 0 {
		return false
	}
	if e.Shard != nil && sh.GetState() == pb.ShardState_SHARD_STATE_OPEN && c.next > e.Shard.GetHighWatermark() {
		return true
	}
	if isLost, isDecided := c.BeforeRestart(v, sh).judgeByWitness(v, sh, e, nowMs); isDecided {
		return isLost
	}
	return c.PrecedesRecovery(sh, nowMs)
}

// PrecedesRecovery is like IsLost without evidence: it reports whether a later recovery has given passed offsets to new records.
func (c Checkpoint) PrecedesRecovery(sh *pb.Shard, nowMs int64) bool {
	return c.byMs != 0 && PositionAtTime(sh, c.next, c.byMs, nowMs).Resume(sh).Lost
}

// judgeByWitness decides nothing if the witness is deleted, or if its arrival time proves nothing.
func (c Checkpoint) judgeByWitness(v *View, sh *pb.Shard, e Evidence, nowMs int64) (isLost, isDecided bool) {
	offset, arrivalMs := e.Witness.GetOffset(), e.Witness.GetArrivalMs()
	exists := e.Shard.GetStart() <= offset && offset < e.Shard.GetHighWatermark() && !isInHole(sh, offset)
	if c.byMs == 0 || arrivalMs == 0 || !exists {
		return false, false
	}
	// Arrival times do not follow a clock that steps back, so they can be later than a checkpoint that was issued afterwards.
	mayBeAhead := arrivalMs > nowMs || arrivalMs <= v.Cluster.GetLatestMs()+clockSlackMs
	switch {
	case c.arrivalS == 0 && mayBeAhead:
		return false, false
	case e.Witness.GetEstimated(): // a lower bound, which the leader raises to the time up to which it deletes records
		deletedMs := ExpiredBefore(v.Cluster, v.Stream(sh.GetStreamId()).Stream, nowMs)
		isLost = arrivalMs > max(c.byMs, deletedMs+clockSlackMs)
		return isLost, isLost
	case c.arrivalS != 0 && offset == c.next-1:
		// AWS accepts a record's counter with a slightly later second. A much earlier record is from a clock that was rolled back too.
		isMuchEarlier := arrivalMs < c.arrivalS*1000-clockSlackMs
		return c.Precedes(arrivalMs) || isMuchEarlier, true
	}
	return c.Precedes(arrivalMs), true
}

// isInHole reports whether an operator has given up the record at an offset, and no new record has taken its place.
func isInHole(sh *pb.Shard, offset uint64) bool {
	return slices.ContainsFunc(sh.GetRecoveries(), func(r *pb.Recovery) bool {
		return !r.GetBehindEnd() && r.GetStart() <= offset && offset < r.GetEnd()
	})
}
