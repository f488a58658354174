package replica

import (
	"slices"
	"time"

	"shardstream/stream"
)

// This file has how a leader serves readers, who see only the records between the first visible offset and the high
// watermark (I12), and how it deletes old records.

// serving returns the high watermark if this replica leads. settled reports whether the high
// watermark is at least as high as that of all previous leaders. That is certain when the leader
// has committed all records that it had at its election (I12).
func (r *Replica) serving(op string) (hw stream.Offset, settled bool, err error) {
	r.mu.Lock()
	defer r.unlock()
	if r.role != leading {
		return 0, false, stream.Errorf(stream.NotLeader, op, "this node does not lead shard %s", r.key.Shard)
	}
	return r.hw, r.hw >= r.lead.epochStart, nil
}

// LeadershipConfirmed reports whether this replica leads, and no newer leader had committed a record at a
// certain moment. confirmed reports whether a node has answered a ping from that moment or later.
//
// The next leader is one of the replicas in the commit set, even if a change of the in-sync set
// is pending. It deposes its previous leader before it commits a record, and before its node
// answers another ping.
func (r *Replica) LeadershipConfirmed(confirmed func(stream.NodeID) bool) bool {
	r.mu.Lock()
	defer r.unlock()
	if r.role != leading {
		return false
	}
	for _, id := range r.lead.commitSet {
		// This replica has no cursor, and neither have replicas that have lost their disks. Lost
		// replicas can't be elected.
		if c := r.lead.cursorOf(id); c != nil && !(c.acked && confirmed(c.node)) {
			return false
		}
	}
	return true
}

// FurthestFollower returns the in-sync follower that has stored the most among those that suit the caller, and
// its durable end. The end is 0 if there is no such follower, or if this replica does not lead.
func (r *Replica) FurthestFollower(suits func(stream.NodeID) bool) (node stream.NodeID, end stream.Offset) {
	r.mu.Lock()
	defer r.unlock()
	if r.role != leading {
		return "", 0
	}
	for _, c := range r.lead.cursors {
		isIntactMember := !c.corrupt && slices.Contains(r.lead.inSync.members, c.replica)
		if isIntactMember && c.acked && c.durable > end && suits(c.node) {
			node, end = c.node, c.durable
		}
	}
	return node, end
}

// settled returns the high watermark, or an error if it may be lower than that of a previous
// leader.
func (r *Replica) settled(op string) (stream.Offset, error) {
	hw, settled, err := r.serving(op)
	if err == nil && !settled {
		err = stream.Errorf(stream.Unavailable, op, "the new leader of shard %s waits for its followers", r.key.Shard)
	}
	return hw, err
}

// Latest returns the offset after the last committed record. Kinds: NotLeader; Unavailable while
// a new leader's high watermark may be lower than that of the previous leader (I12).
func (r *Replica) Latest() (stream.Offset, error) { return r.settled("replica.Latest") }

// AfterCopy returns a committed offset that no copied record follows. Kinds: those of Latest; Stale if the leader still
// takes copies; Unavailable while a copied batch may be uncommitted.
func (r *Replica) AfterCopy() (stream.Offset, error) {
	const op = "replica.AfterCopy"
	r.mu.Lock()
	copies, copyEnd := r.view.Mirrored, stream.Offset(0)
	if r.lead != nil {
		copyEnd = r.lead.copyEnd
	}
	r.unlock()
	hw, err := r.settled(op)
	switch {
	case err != nil:
		return 0, err
	case copies:
		return 0, stream.Errorf(stream.Stale, op, "the leader of shard %s does not know its promotion yet", r.key.Shard)
	case hw < copyEnd:
		return 0, stream.Errorf(stream.Unavailable, op, "the last copied records of shard %s are not committed yet", r.key.Shard)
	}
	return hw, nil
}

// Start returns the first visible offset. Committed records that arrived before the cutoff (Unix
// ms) are not visible (I17).
func (r *Replica) Start(cutoff int64) (stream.Offset, error) {
	hw, _, err := r.serving("replica.Start")
	if err != nil {
		return 0, err
	}
	return r.firstVisible(cutoff, hw), nil
}

// Expire deletes the committed records that arrived before the cutoff (Unix ms). Only the leader
// deletes; its followers then get the log's start from the leader. In any role, the replica forgets
// old requests, because they use the memory that all shards share.
func (r *Replica) Expire(cutoff int64) {
	r.mu.Lock()
	now := r.env.Elapsed()
	r.dedup.renewUncommitted(r.hw, now)
	r.dedup.expire(now)
	r.unlock()
	r.TrimBefore(cutoff, ^stream.Offset(0))
}

// TrimBefore deletes the committed records below an offset that arrived before a time (Unix ms), if
// this replica leads.
func (r *Replica) TrimBefore(ms int64, limit stream.Offset) {
	if hw, _, err := r.serving("replica.TrimBefore"); err == nil {
		start := r.log.TrimBefore(ms, min(limit, hw))
		r.mu.Lock()
		defer r.unlock()
		r.sendStart(start)
	}
}

// TrimTo deletes the committed records below an offset, if this replica leads. It is for the compaction of a ledger, which
// first appends records that replace the old ones. With a spare, a member can lack the new records, so the trim waits until
// each member has them. A member with neither the old nor the new records would be useless if the other disks were lost.
func (r *Replica) TrimTo(start stream.Offset) {
	r.mu.Lock()
	defer r.unlock()
	if r.role == leading {
		r.lead.trimTo, r.lead.trimAt = min(start, r.hw), r.hw
		r.trimIfReplaced()
	}
}

// trimIfReplaced carries out the last TrimTo, if it is due.
func (r *Replica) trimIfReplaced() {
	l := r.lead
	if l.trimTo == 0 {
		return
	}
	if end, _ := (quorum{members: l.inSync.members}).reached(r.durableEnd); l.inSync.spare > 0 && end < l.trimAt {
		return
	}
	r.log.TrimTo(l.trimTo)
	l.trimTo = 0
	r.sendStart(r.log.Start())
}

// sendStart sends the log's start to the followers. The start usually travels with the batches, but
// an idle shard has none.
func (r *Replica) sendStart(start stream.Offset) {
	if r.role != leading {
		return
	}
	for _, c := range r.lead.cursors {
		if c.state == pushing && c.startSent < start {
			r.env.WatermarkReady(c.node, c.lane, r)
		}
	}
}

// firstVisible returns the offset after the committed records that arrived before the cutoff. If
// damage hides that offset, all records that the log still has are visible.
func (r *Replica) firstVisible(cutoff int64, hw stream.Offset) stream.Offset {
	o, err := r.log.FindTime(cutoff)
	if err != nil {
		return r.log.Start()
	}
	return max(r.log.Start(), min(o, hw))
}

type ReadResult struct {
	Batches []stream.Batch
	// Start is the first visible offset. If there are no Batches, the reader can continue here. Start
	// can be too low if the reader is not before it.
	Start         stream.Offset
	HighWatermark stream.Offset
	LastArrival   int64 // arrival time of the newest record, Unix ms; 0 if there never was one
	// Settling reports that the leader is new, and that there may be committed records after
	// HighWatermark. A reader at HighWatermark has not necessarily read everything.
	Settling bool
}

// readStep is about the most bytes of one read from the log. Read asks for less if it expects that the
// missing records are smaller.
const readStep = 1 << 20

// savingUnit is the denominator of Replica.saving.
const savingUnit = 256

// Read returns whole batches from an offset up to the high watermark (I12). It returns at least one
// batch if one exists and maxRecords is positive, and stops after maxRecords records or maxBytes unpacked bytes.
// If the offset is below the first visible offset, the batches begin there. If the offset is at or above
// the high watermark, the result has no batches. Kinds: NotLeader, and those of the log.
func (r *Replica) Read(from stream.Offset, cutoff int64, maxRecords, maxBytes int) (ReadResult, error) {
	return r.ReadWith(Source{Read: r.log.Read}, from, cutoff, maxRecords, maxBytes)
}

// A Source says how ReadWith reads the log.
type Source struct {
	Read func(from, limit stream.Offset, maxBytes int) ([]stream.Batch, error)
	// Timeout is the time after which ReadWith returns as soon as it has a batch. Zero means no timeout.
	Timeout time.Duration
}

// ReadWith is like Read, but reads the log through a source.
//
// The log limits a read by stored bytes, whereas the caller limits records and decompressed bytes. So each step estimates the
// stored bytes from the size of the last batch's records, and from how well the last read was compressed (Replica.saving).
func (r *Replica) ReadWith(source Source, from stream.Offset, cutoff int64, maxRecords, maxBytes int) (ReadResult, error) {
	began := r.env.Elapsed()
	hw, settled, err := r.serving("replica.Read")
	if err != nil {
		return ReadResult{}, err
	}
	res := ReadResult{Start: r.log.Start(), HighWatermark: hw, LastArrival: r.log.LastArrival(), Settling: !settled}
	// The search for the cutoff reads the oldest segment. Most readers don't need it: they are at the
	// end, or their first batch shows that they are after the cutoff (I17, I20).
	searched := from < hw && (from <= res.Start || maxRecords <= 0)
	if searched {
		res.Start = r.firstVisible(cutoff, hw)
	}
	from = max(from, res.Start)
	recordSize := 1 << 10 // a guess until the first batch is read
	for from < hw && maxRecords > 0 && (maxBytes > 0 || len(res.Batches) == 0) {
		want := min(maxBytes, min(maxRecords, readStep/recordSize+1)*recordSize)
		batches, err := source.Read(from, hw, want-want*int(r.saving.Load())/savingUnit)
		if !searched && len(res.Batches) == 0 && (len(batches) == 0 || batches[0].Base() > from || batches[0].Arrival() < cutoff) {
			res.Start = r.firstVisible(cutoff, hw)
			searched = true
			if res.Start > from {
				from = res.Start
				continue // an error concerned expired records
			}
		}
		if stream.KindOf(err) == stream.Unavailable && source.Timeout > 0 && len(res.Batches) > 0 {
			break // the disk is busy
		}
		if err != nil {
			return ReadResult{}, err
		}
		if len(batches) == 0 {
			// Up to the high watermark, there is only a hole. The reader must continue after it, or
			// it would never reach the end of a closed shard.
			if len(res.Batches) == 0 {
				res.Start = hw
			}
			break
		}
		r.saving.Store(int32(max(0, savingUnit*(batches[0].UncompressedLen()-len(batches[0]))/batches[0].UncompressedLen())))
		for _, b := range batches {
			if len(res.Batches) > 0 && (maxBytes < b.UncompressedLen() || maxRecords <= 0) {
				return res, nil
			}
			res.Batches = append(res.Batches, b)
			maxBytes -= b.UncompressedLen()
			maxRecords -= int(b.End() - max(from, b.Base()))
			from, recordSize = b.End(), b.UncompressedLen()/b.Count()+1
		}
		if source.Timeout > 0 && r.env.Elapsed()-began > source.Timeout {
			break
		}
	}
	return res, nil
}

// FindTime returns the offset of the first visible record that arrived at or after a time (Unix
// ms), or the high watermark if there is none. Kinds: as for Latest, and those of the log.
func (r *Replica) FindTime(ms, cutoff int64) (stream.Offset, error) {
	hw, err := r.settled("replica.FindTime")
	if err != nil {
		return 0, err
	}
	o, err := r.log.FindTime(ms)
	if err != nil {
		return 0, err
	}
	if ms < cutoff {
		o = max(o, r.firstVisible(cutoff, hw))
	}
	return min(o, hw), nil
}
