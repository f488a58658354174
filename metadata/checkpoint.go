package metadata

import (
	"slices"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file detects that a client's position has become invalid, because records that the client has read were lost and new
// records have taken their offsets. For example, a client has read up to offset 100, and the shard is rolled back to offset 90.
// If the client continued at 100, it would silently skip the ten new records at 90 to 99.
//
// After a recovery, the metadata shows that. After a rollback of a disk to a snapshot, it does not. So IsLost also examines the
// witness, which is the record now stored just before the position, at offset 99 in the example. If the witness arrived after the
// client got its position, it can't be the record that the client has read.

// Checkpoint is a position that a client keeps, as a sequence number or a shard iterator. Unlike a Position, it has no count of
// recoveries, so its age must be judged by its time.
type Checkpoint struct {
	next     uint64 // the client has passed the records below this offset; 0 if the checkpoint can't be lost
	byMs     int64  // it had passed them by this cluster time; 0 if that is unknown
	issuedMs int64  // byMs without the slack for the issuer's clock; 0 if arrivalS or nothing is known
	arrivalS int64  // the Unix second in which the last of them arrived; 0 if that is unknown
}

// clockSlackMs is how far an arrival time can be ahead of a gateway's idea of cluster time.
const clockSlackMs = 2000

// minRestartMs is less than any restart takes, and more than a gateway's clock usually lags. BeforeRestart takes a broker's
// ChangedMs for its start, but a drain sets that field too, while the broker keeps taking puts. The margin keeps an iterator that
// was issued just after a drain began from looking older than the drain.
const minRestartMs = 20

// CheckpointOfNumber returns the checkpoint of a sequence number that belongs to a shard.
//
// A number from a mirror's source, or a shard's ending number, has no offset of this cluster and can't be lost. A number with
// Behind lies between two records, and has the second in which it was issued instead of a record's arrival. A number whose time
// is too early to be real gives only an offset.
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

// BeforeRestart lowers byMs to just before the start of the shard leader's broker, if that broker has started since the
// checkpoint was issued. A disk rollback needs such a start. The first new records can follow so soon that the slack in byMs
// would otherwise make them look older than the checkpoint.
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
	// The client is at or beyond the shard's end, so the witness is the shard's last record. The client has skipped nothing
	// unless that record arrived after the checkpoint. LastArrivalMs can rule that out but not prove it, because a recovery that
	// shortens a shard does not lower it.
	hasRecords := sh.GetFinalOffset() > 0 && !isExpired(sh)
	return sh.GetFinalOffset() - 1, hasRecords && c.Precedes(sh.GetLastArrivalMs())
}

// Evidence is what a shard leader has reported about a checkpoint's witness. The zero value proves nothing.
type Evidence struct {
	Shard   *pb.ShardProgress
	Witness *pb.ReaderProgress // nil if only the shard's end is known
}

// IsLost reports whether offsets below the checkpoint belong, or will belong, to other records than the client has read. It uses
// the first of three tests that decides: whether an open shard ends before the checkpoint, the witness's arrival time, and the
// shard's recoveries. nowMs is the latest time that a record can have. v and sh must not be older than the evidence.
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

// judgeByWitness compares the witness's arrival time with the checkpoint's time. It decides nothing if the witness is deleted, or
// if its arrival time proves nothing.
func (c Checkpoint) judgeByWitness(v *View, sh *pb.Shard, e Evidence, nowMs int64) (isLost, isDecided bool) {
	offset, arrivalMs := e.Witness.GetOffset(), e.Witness.GetArrivalMs()
	exists := e.Shard.GetStart() <= offset && offset < e.Shard.GetHighWatermark() && !isInHole(sh, offset)
	if c.byMs == 0 || arrivalMs == 0 || !exists {
		return false, false
	}
	// Arrival times never decrease, even if cluster time is turned back from LatestMs. A record that the client has really read
	// can then look later than the checkpoint's issue. A checkpoint with arrivalS is immune, because it compares two arrival
	// times.
	mayBeAhead := arrivalMs > nowMs || arrivalMs <= v.Cluster.GetLatestMs()+clockSlackMs
	switch {
	case c.arrivalS == 0 && mayBeAhead:
		return false, false
	// An estimate is a lower bound, so it can only prove a loss. The leader raises it to the time up to which it deletes records,
	// so it must be later than that time too.
	case e.Witness.GetEstimated():
		deletedMs := ExpiredBefore(v.Cluster, v.Stream(sh.GetStreamId()).Stream, nowMs)
		isLost = arrivalMs > max(c.byMs, deletedMs+clockSlackMs)
		return isLost, isLost
	case c.arrivalS != 0 && offset == c.next-1:
		// The number names the witness itself. A much earlier arrival also reveals another record, written while the clock was
		// rolled back too. A slightly earlier arrival passes, because AWS accepts a record's counter with a slightly later
		// second.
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
