package replica

import (
	"fmt"
	"slices"
	"time"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// These are a leader's limits and timeouts. Wrong values can make writes slow, but can't lose records.
const (
	// stallLimit is how long a member of the in-sync set may make no durable
	// progress while the leader waits for it. Env.Tolerance extends it under load, as it does lagLimit and lostAfter.
	stallLimit = 400 * time.Millisecond
	// lagLimit is how far a member may lag if commits do not need it. Until it is evicted, each new
	// record is on two disks only, and a new leader may have to fetch that much. It also limits how long
	// commits wait for a barred follower that the shard requires.
	lagLimit = 2 * time.Second
	// TickEvery is the time between two calls of Tick. If more time has passed, the leader's own
	// process was paused. That time does not count against its followers, because their answers
	// may be waiting to be read.
	TickEvery = 100 * time.Millisecond
	// awaitTicks limits how long the high watermark waits for a joining follower. The follower must
	// finish its current sync and the next one, and each may take a tick.
	awaitTicks = 2
	// repeatAfter is the time until the leader repeats a proposal or a handshake that got no
	// answer, and until it proposes a refused replica again.
	repeatAfter = 500 * time.Millisecond
	// lostAfter is the time until batches that a follower does not acknowledge count as lost.
	lostAfter = 2 * time.Second
	// catchUpLostAfter is the least such time on the CatchUp lane.
	catchUpLostAfter = 8 * lostAfter
	// mostDoublings limits how often repeatAfter and lostAfter double for a follower that does not
	// answer in time. Without doubling, a slow link or disk would get the same batches forever.
	mostDoublings = 4
	// A replica that was evicted for stalling is barred: for a while, it joins again only if writes
	// need it. The bar first lasts barFirst, and doubles with each eviction up to barMost. After
	// barMemory without an eviction, the bar starts at barFirst again.
	barFirst  = 10 * time.Second
	barMost   = 5 * time.Minute
	barMemory = 10 * time.Minute
	// maxUncommitted limits the bytes of a shard's batches that are not committed yet. If nothing
	// is uncommitted, the leader accepts a batch of any size.
	maxUncommitted = 16 << 20
)

// leadership is the state of a leader in one epoch.
//
// It lasts from takeOver to stepDown, and Replica.mu guards it. A put that Append accepts has a waiter, in one of these states:
//   - Uncommitted: the waiter is in the list from first to last. The log writes the batch while the cursors send it to the
//     followers. A retry of a batch in the log appends nothing, and waits for the original records.
//   - Committed: the high watermark has reached the waiter's end. Each sync of the leader's log and each acknowledgement
//     of a follower calls advance, which moves the high watermark towards the offset that is durable on the quorum.
//   - Failed: the leader has stepped down, or the shard is stranded. The batch stays in the log, and may still be committed.
//
// A committed or failed waiter moves to Replica.done, and unlock runs its callback without the lock. A waiter has no
// timeout of its own. See "The write path" in DESIGN.md.
type leadership struct {
	stranded   bool // in the last view
	restarting bool // see skipTo
	// epochStart is the log's end at the election, or after the comparison. An earlier leader may have
	// committed any record below it, so a follower needs all those records to join (I9).
	epochStart stream.Offset
	elected    logSummary // the log at that time
	// electedAt is when the epoch became durable. fetchedAt is that time, or when the last fetched batch came.
	electedAt, fetchedAt time.Duration
	version              uint64 // the shard's version that inSync is from
	// inSync is the metadata's quorum. Nothing is committed while it has fewer than MinInSync members (I1).
	inSync quorum
	// next is the quorum that the leader is changing to, and has no members if there is none. A commit
	// needs both quorums. Once it is proposed, next stays until the leader reads the outcome from the
	// metadata. A refusal is not enough, because an earlier attempt of the same proposal may have
	// succeeded (I3).
	next quorum
	// commitSet holds the replicas that may be members in the metadata: those of inSync and of pending.
	commitSet  []stream.ReplicaID
	pending    *pb.InSyncChange // proposed, with an unknown outcome; nil if there is none
	proposedAt time.Duration

	cursors  []*cursor // one for each other replica, whether it is a member or not
	late     *cursor   // the member that may get batches late, or nil; see late.go
	tickedAt time.Duration
	tickedHW stream.Offset // the high watermark at tickedAt

	trimTo, trimAt stream.Offset // see TrimTo; trimTo is 0 if no trim waits

	first, last *waiter       // puts that are not committed, sorted by end; each end is above Replica.hw
	uncommitted int64         // bytes of these puts
	copyEnd     stream.Offset // the end of the last batch with origins that this leader has appended
}

// waiter is a put that is not committed yet.
type waiter struct {
	end   stream.Offset
	bytes int64
	since time.Duration
	done  func(error)
	err   error
	next  *waiter
}

// takeOver begins to lead in an epoch that has just become durable.
func (r *Replica) takeOver() {
	v := r.view
	if v.Leader != r.key.Replica || v.Epoch != r.epoch {
		r.role = idle // another replica was elected in the meantime
		return
	}
	r.role = leading
	if v.Spare > 0 {
		r.role = comparing
	}
	if r.unconfirmed && len(v.InSync) > 1 {
		r.role = comparing
	}
	r.hw = max(r.hw, r.log.Start())
	now := r.env.Elapsed()
	r.lead = &leadership{epochStart: r.log.End(), elected: r.summary(), electedAt: now, fetchedAt: now, tickedHW: r.hw}
	r.lead.setView(r, v)
	r.compare()
	r.advance()
	r.needTick()
}

func errStranded(op string, shard stream.ShardID) error {
	return stream.Errorf(stream.Unavailable, op, "shard %s accepts no records: it has a single replica, which has a hole", shard)
}

// setView applies the in-sync set and the replicas of newer metadata.
func (l *leadership) setView(r *Replica, v View) {
	if v.Stranded && !l.stranded { // later, only rewrites can wait
		l.fail(r, errStranded("replica.Append", r.key.Shard))
	}
	l.stranded = v.Stranded
	if v.Version > l.version || l.inSync.members == nil {
		l.version, l.inSync = v.Version, quorum{slices.Clone(v.InSync), v.Spare}
		if l.pending != nil && l.pending.Version < v.Version {
			// The proposal has succeeded, or can't succeed any more: it was for an older version.
			added := stream.ReplicaID(l.pending.Added)
			if c := l.cursorOf(added); c != nil && !slices.Contains(v.InSync, added) {
				c.refusedAt = r.env.Elapsed()
			}
			l.pending = nil
		}
		if l.pending == nil {
			l.next = quorum{}
		}
		l.commitSet = union(l.inSync.members, l.next.members)
	}
	now := r.env.Elapsed()
	kept := l.cursors[:0:0]
	for _, m := range v.Members {
		if m.ID == r.key.Replica {
			continue
		}
		i := slices.IndexFunc(l.cursors, func(c *cursor) bool { return c.replica == m.ID && c.node == m.Node })
		var c *cursor
		if i >= 0 {
			c = l.cursors[i]
		} else {
			c = &cursor{replica: m.ID, node: m.Node, progressAt: now, goalAt: now, pace: pace{end: r.log.End(), since: now}}
			c.shakeHands(r)
		}
		if m.Eligible && !c.eligible && c.state == handshaking {
			// The follower's node may have ignored the handshake because it had not created the
			// replica yet.
			c.doublings = 0
			c.shakeHands(r)
		}
		c.eligible, c.corrupt = m.Eligible, m.Corrupt
		c.registered = m.Incarnation
		kept = append(kept, c)
	}
	l.cursors = kept
	l.chooseLate()
	r.needTick()
}

func (l *leadership) cursorOf(id stream.ReplicaID) *cursor {
	for _, c := range l.cursors {
		if c.replica == id {
			return c
		}
	}
	return nil
}

// await arranges for a put's callback to run once the high watermark has reached the put's end.
func (l *leadership) await(r *Replica, w *waiter) {
	l.uncommitted += w.bytes
	switch {
	case w.end <= r.hw:
		w.next, r.done = r.done, w
		l.uncommitted -= w.bytes
	case l.last == nil:
		l.first, l.last = w, w
	case l.last.end <= w.end:
		l.last.next, l.last = w, w
	default: // a repeat of an earlier put
		at := &l.first
		for (*at).end <= w.end {
			at = &(*at).next
		}
		w.next, *at = *at, w
	}
}

// fail ends all waiting puts with err.
func (l *leadership) fail(r *Replica, err error) {
	for w := l.first; w != nil; w = w.next {
		w.err = err
	}
	if l.last != nil {
		l.last.next = r.done
		r.done = l.first
	}
	l.first, l.last = nil, nil
	l.uncommitted = 0
}

// needTick makes Env call Tick, if this replica leads and is not ticking yet.
func (r *Replica) needTick() {
	if r.ticking || r.lead == nil {
		return
	}
	r.ticking = true
	now := r.env.Elapsed()
	r.lead.tickedAt, r.lead.tickedHW = now, r.hw
	for _, c := range r.lead.cursors {
		c.progressAt, c.goalAt = now, now
	}
	r.env.NeedTick(r)
}

// durableEnd returns the durable end of a replica, and false if the replica has not acknowledged its
// log since its last handshake. Where a commit can do without it, a damaged replica counts for nothing.
func (r *Replica) durableEnd(id stream.ReplicaID) (stream.Offset, bool) {
	if id == r.key.Replica {
		return r.log.DurableEnd(), true // not End: the disk may lack the last batches (I2)
	}
	if c := r.lead.cursorOf(id); c != nil && c.acked && !(c.corrupt && r.lead.inSync.spare > 0) {
		return c.durable, true
	}
	return 0, false
}

// mayCommit reports whether the in-sync set is large enough, and each member has cut its log in this
// epoch. That includes a member whose disk a commit does not need. It could otherwise keep other
// records at the committed offsets, and the next leader could not tell which log is right (I2).
func (r *Replica) mayCommit() bool {
	l := r.lead
	for _, id := range l.commitSet {
		if c := l.cursorOf(id); id != r.key.Replica && (c == nil || !c.matched) {
			return false
		}
	}
	return len(l.inSync.members) >= r.view.MinInSync
}

// commitPoint returns the offset below which all records are committed, and false if it is not known.
func (r *Replica) commitPoint() (stream.Offset, bool) {
	l := r.lead
	if !r.mayCommit() {
		return 0, false
	}
	hw, known := l.inSync.reached(r.durableEnd)
	if known && l.next.members != nil {
		next, known := l.next.reached(r.durableEnd)
		return min(hw, next), known
	}
	return hw, known
}

// advance moves the high watermark to the commit point, but not past an awaited follower. It
// acknowledges the committed puts, and proposes the seal if one is due.
func (r *Replica) advance() {
	l := r.lead
	r.trimIfReplaced()
	hw, known := r.commitPoint()
	for _, c := range l.cursors {
		if c.awaited > 0 {
			hw = min(hw, c.durable)
		}
	}
	if !known || hw <= r.hw {
		r.seal()
		return
	}
	r.hw = hw
	r.log.SetHW(hw)
	r.wakeWatches()
	l.release(r, hw)
	for _, c := range l.cursors {
		if c.state == pushing {
			r.env.WatermarkReady(c.node, c.lane, r)
		}
	}
	r.seal()
}

// release moves the waiters that end at or before the high watermark to r.done.
func (l *leadership) release(r *Replica, hw stream.Offset) {
	var last *waiter
	for w := l.first; w != nil && w.end <= hw; w = w.next {
		l.uncommitted -= w.bytes
		last = w
	}
	if last == nil {
		return
	}
	rest := last.next
	last.next = r.done
	r.done = l.first
	l.first = rest
	if rest == nil {
		l.last = nil
	}
}

type AppendOptions struct {
	Repeat bool // the gateway has sent some of these records before
	// Part is set if the batch has only the first records of an earlier batch, whose other records
	// exceeded the shard's limits.
	Part bool
	// Admit applies the shard's limits. It returns how many leading records of a new batch fit, and
	// charges the records if all fit. Append calls it under the replica's lock, and not for a
	// repeat. If it is nil, there are no limits.
	Admit func(stream.Batch) int
	// Refusal is the error for a new batch if the node's disk is full or busy. A repeat needs no
	// room on the disk, and its client would put the records again after an error (I22).
	Refusal error
	// Epoch, unless it is 0, is the only epoch in which the batch may be stored. It is for a caller
	// that has computed the batch from the log, which another leader may have extended since.
	Epoch stream.Epoch
	// Rewrite lets a stranded shard store the batch, which then commits on a single disk. It is for a
	// ledger's compaction, which only repeats what the log has. No client may be answered for it (I1).
	Rewrite bool
	// Now, unless it is 0, replaces a call of Env.Now. The batches of one request share it.
	Now int64
}

// Admitted is wrapped in the Throttled error of an Append if the batch exceeds the shard's limits.
// Its value is how many leading records fit. The caller can resend those records as a Part.
type Admitted int

func (n Admitted) Error() string { return fmt.Sprintf("only the first %d fit the limits", int(n)) }

func errThrottled(op string, shard stream.ShardID, n int, b stream.Batch) error {
	return stream.Errorf(stream.Throttled, op, "%d records for shard %s: %w", b.Count(), shard, Admitted(n))
}

// Append sets the batch's offset, arrival time, epoch and checksum, and passes the batch to the log
// and to the followers. It returns the offset of the first record and the arrival time (Unix ms).
// Append calls done(nil) when the batch is committed, or done with an error when this replica can't
// commit it any more. If Append returns an error, it does not call done. The bytes belong to the
// log from the call on.
//
// Append does not store a repeat of a batch that is in the log. It returns the place of the first
// attempt, and calls done when that attempt is committed (I22).
//
// The error has one of these kinds, or a kind of the log:
//   - NotLeader.
//   - Throttled: too many bytes are uncommitted, or the batch exceeds the shard's limits (see Admitted).
//   - Unavailable: the shard accepts no records now, the batch may repeat one that Restore has not
//     read yet, or a merged batch meets limits or may contain a repeat.
//   - Gap: a batch with origins names another offset than the log's end (M3).
func (r *Replica) Append(b stream.Batch, o AppendOptions, done func(error)) (stream.Offset, int64, error) {
	const op = "replica.Append"
	r.mu.Lock()
	defer r.unlock()
	wantsOtherEpoch := o.Epoch != 0 && o.Epoch != r.epoch
	if r.role != leading || wantsOtherEpoch {
		return 0, 0, stream.Errorf(stream.NotLeader, op, "this node does not lead shard %s", r.key.Shard)
	}
	if r.view.Stranded && !o.Rewrite {
		return 0, 0, errStranded(op, r.key.Shard)
	}
	l := r.lead
	now := r.env.Elapsed()
	if b.Merged() && (o.Admit != nil || r.dedup.mayRepeat(b)) {
		return 0, 0, stream.Errorf(stream.Unavailable, op, "shard %s must get the requests of a merged batch one by one", r.key.Shard)
	}
	switch first, records := r.dedup.find(b, o.Part); records {
	case 0:
	case b.Count():
		r.dedup.memory.duplicates.Add(1)
		l.await(r, &waiter{end: first.base + stream.Offset(records), since: now, done: done})
		return first.base, first.arrival, nil
	default: // the log has only a part; the client may know already that the other records failed
		return 0, 0, errThrottled(op, r.key.Shard, records, b)
	}
	if !r.view.Open && !o.Rewrite {
		return 0, 0, stream.Errorf(stream.Unavailable, op, "shard %s accepts no records now", r.key.Shard)
	}
	if err := r.checkNumbering(b); err != nil {
		return 0, 0, err
	}
	if r.dedup.from > 0 && (o.Repeat || b.Attempt() > 1) {
		return 0, 0, stream.Errorf(stream.Unavailable, op, "shard %s is still reading the ids of earlier requests", r.key.Shard)
	}
	if r.dedup.takenOverAfter(b.InvocationID(), b.Attempt()) { // the SDK no longer waits for b
		return 0, 0, errThrottled(op, r.key.Shard, 0, b)
	}
	if b.HasOrigins() && b.Base() != r.log.End() {
		return 0, 0, stream.Errorf(stream.Gap, op, "the copy continues at %d, but shard %s ends at %d", b.Base(), r.key.Shard, r.log.End())
	}
	if o.Refusal != nil {
		return 0, 0, o.Refusal
	}
	if l.uncommitted > 0 && l.uncommitted+int64(len(b)) > maxUncommitted {
		return 0, 0, stream.Errorf(stream.Throttled, op, "%d bytes of shard %s wait for its followers", l.uncommitted, r.key.Shard)
	}
	if o.Admit != nil {
		if r.dedup.overtaken(b) {
			return 0, 0, errThrottled(op, r.key.Shard, 0, b)
		}
		if n := o.Admit(b); n < b.Count() {
			r.dedup.addRefusal(b, r.log.End(), now)
			return 0, 0, errThrottled(op, r.key.Shard, n, b)
		}
	}
	if o.Now == 0 {
		o.Now = r.env.Now()
	}
	// Arrival times never decrease in a shard, or from a parent to its child, even if a clock
	// goes back (I20).
	base, arrival := r.log.End(), max(o.Now, r.log.LastArrival(), r.view.CreatedMs)
	b.Stamp(r.epoch, base, arrival)
	if err := r.log.Append(b, r.onDurable); err != nil {
		return 0, 0, err
	}
	r.dedup.add(b, now)
	if b.HasOrigins() {
		l.copyEnd = b.End()
	}
	l.await(r, &waiter{end: b.End(), bytes: int64(len(b)), since: now, done: done})
	if len(l.cursors) > 0 {
		r.needTick()
		for _, c := range l.cursors {
			if c.state == pushing {
				r.pushOrDelay(c)
				if c.lane == CatchUp {
					r.deferBatch(c, len(b))
				}
			}
		}
	}
	return base, arrival, nil
}

// checkNumbering refuses a batch whose sequence numbers could sort before those in the log. A mirrored shard takes only
// copies until its promotion, and then only puts with its promoted second (M3, M6).
func (r *Replica) checkNumbering(b stream.Batch) error {
	const op = "replica.Append"
	switch {
	case b.HasPromotedSecond() && r.view.Mirrored:
		return stream.Errorf(stream.Stale, op, "the leader of shard %s does not know its promotion yet", r.key.Shard)
	case b.HasOrigins() != r.view.Mirrored:
		return stream.Errorf(stream.Invalid, op, "only a mirror's copy goes into a mirrored shard, and shard %s does not fit", r.key.Shard)
	case b.PromotedSecond() != r.view.Renewed: // clients retry a 500, maybe at another gateway
		return stream.Errorf(stream.Internal, op, "shard %s was promoted, and this gateway can't number its records: upgrade the gateway", r.key.Shard)
	}
	return nil
}

// PeerUp begins new handshakes with the followers on a node. The caller has opened new streams to
// the node, and messages on the previous streams may be lost.
func (r *Replica) PeerUp(node stream.NodeID) {
	r.mu.Lock()
	defer r.unlock()
	if r.lead == nil {
		return
	}
	for _, c := range r.lead.cursors {
		if c.node == node {
			c.doublings = 0
			c.shakeHands(r)
		}
	}
	r.needTick()
}

// seal proposes the end of a shard that is being closed, when all its records are committed. The
// shard stays SEALING until it is closed. So later leaders accept no records either, and no record
// can follow the proposed end (I21).
//
// It is not enough that the high watermark is at the log's end. A member without a handshake in
// this epoch may have more records, which are not committed and not cut yet. If it were elected
// later, it would commit them after the shard's end.
func (r *Replica) seal() {
	if !r.view.Sealing || r.lead.version != r.view.Version {
		return
	}
	end := r.log.End()
	if hw, known := (quorum{members: r.lead.commitSet}).reached(r.durableEnd); known && hw == end && r.hw == end && r.mayCommit() {
		r.env.ProposeSeal(r, r.epoch, r.view.Version, end, r.log.LastArrival())
	}
}

// Tick repeats overdue proposals and handshakes, and proposes changes of the in-sync set. It also decides for which joining
// followers the high watermark waits (cursor.awaited). The caller must call Tick every TickEvery until it returns false,
// which it does once the shard is idle and no follower needs anything.
func (r *Replica) Tick() bool {
	r.mu.Lock()
	defer r.unlock()
	l := r.lead
	if l == nil {
		r.ticking = false
		return false
	}
	now := r.env.Elapsed()
	if l.pending != nil && now-l.proposedAt >= repeatAfter {
		l.proposedAt = now
		r.env.ProposeInSync(r, l.pending)
	}
	r.compare()
	paused := max(0, now-l.tickedAt-TickEvery)
	l.tickedAt = now
	end := r.log.End()
	due := max(r.log.DurableEnd(), r.hw) // a follower is not late while the leader's disk is no faster
	quiet := r.role == leading && l.pending == nil && r.hw == end
	for _, c := range l.cursors {
		c.progressAt = min(c.progressAt+paused, now)
		if c.acked && c.durable >= due {
			c.progressAt = now
		}
		if c.overdue(now, r.env.Tolerance()) {
			c.doublings = min(c.doublings+1, mostDoublings)
			c.shakeHands(r)
		} else if c.state == pushing && len(c.inFlight) == 0 && c.next < end {
			r.env.PushReady(c.node, c.lane, r) // the last read for this follower may have failed
		}
		member := slices.Contains(l.inSync.members, c.replica)
		c.followLag(member, due, now, paused)
		c.pace.measure(c.durable, end, now)
		if c.eligible && len(c.inFlight) > 0 { // on a very slow link, acknowledgements are too rare to judge by
			r.reportWait(c, now-max(c.progressAt, c.inFlight[0].at), now)
		}
		isBehindOutsider := !member && l.pending == nil && c.mayJoin(now) && c.durable < r.hw
		switch {
		case !isBehindOutsider, r.isBarred(c, now) && !r.isRequired(c, now):
			c.awaited = 0
		case c.awaited > 0:
			c.awaited--
		default:
			c.awaited = r.ticksToAwait(c, now)
		}
		quiet = quiet && c.isSettled(member, end)
	}
	r.changeInSync()
	r.advance()
	l.tickedHW = r.hw
	r.ticking = !quiet || l.pending != nil || l.next.members != nil || r.view.Sealing
	return r.ticking
}
