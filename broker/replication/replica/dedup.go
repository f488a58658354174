package replica

import (
	"encoding/binary"
	"iter"
	"math"
	"math/bits"
	"slices"
	"time"

	"shardstream/stream"
)

// This file recognises a repeat, which is a retry of a put that the log already has (I22). A gateway's retry has the same
// request id. An AWS SDK's retry has the same invocation id, which identifies one call of the application, and a higher
// attempt number. A record's ordinal is its position in the request. A gateway splits a request by shard, so a batch can have
// the ordinals 0, 3 and 4.
//
// Attempts can arrive in any order, and the shard's throughput limits can cut one short. If only the first records of a batch
// fit the limits, the leader stores nothing, and the gateway resends those records as a part (AppendOptions.Part).

// remembered is an entry of a dedupTable. It is one of three kinds:
//   - The records [base, end) that the log has for one request.
//   - A refusal, which says that a retry was throttled (see addRefusal).
//   - A takeover (see takeovers.go).
//
// The last two kinds have no records. Their base and end are both the log's end at that time, which keeps the list sorted.
type remembered struct {
	request, invocation [16]byte
	base, end           stream.Offset
	arrival             int64
	since               time.Duration // when the table got the batch, or last saw it uncommitted, by Env.Elapsed
	length              uint32        // bytes of the records before encryption
	attempt             uint16        // see stream.Batch.Attempt
	takeover            bool          // the entry is a takeover, and request is its taker
	ordinals
}

// dedupTable is a table of the batches that the log got in the last minutes, by the ids of their
// requests (I22). Leaders and followers add each batch when they append it, and remove it when
// they cut it. So a follower that is elected has the table already.
type dedupTable struct {
	memory      *DedupBudget
	list        chunkedList   // in the order of their offsets; their numbers are consecutive
	first       uint32        // number of list[0]; numbers wrap around
	slots       []slot        // finds the newest entry with an id
	hadTakeover bool          // the table has had a takeover
	taken       int           // slots that are not empty
	oldest      time.Duration // no entry has an earlier since
	peak        int           // the greatest length of list since rebuild
	// The table lacks the batches below this offset until Restore has read them from the log. The
	// offset is 0 if the table is complete.
	from stream.Offset
}

// hashID returns a hash of an id. It uses both halves, because the ids of some clients differ in only one half. The
// multiplier (2^64 divided by the golden ratio) and the rotation only mix bits. Hashes are never stored on disk or sent.
func hashID(id [16]byte) uint64 {
	return bits.RotateLeft64(binary.LittleEndian.Uint64(id[:8])*0x9E3779B97F4A7C15, 29) ^ binary.LittleEndian.Uint64(id[8:])
}

func requestKey(id [16]byte) uint64 { return hashID(id) }

// invocationKey returns a key that differs from requestKey(id), so that both kinds of id can share
// the slots.
func invocationKey(id [16]byte) uint64 { return ^hashID(id) }

// describe yields an entry for each request whose records b has. A merged batch has one section for each of several requests.
func describe(b stream.Batch) iter.Seq[remembered] {
	return func(yield func(remembered) bool) {
		var s remembered
		next, offset := 0, b.Base()
		for ordinal := range b.Ordinals() {
			if next == 0 || offset == s.end {
				section := b.Section(next)
				next++
				s = remembered{
					request: section.Request, invocation: section.Invocation, attempt: section.Attempt, length: uint32(section.RecordBytes),
					base: offset, end: offset + stream.Offset(section.Count), arrival: b.Arrival(),
				}
			}
			s.ordinals.add(ordinal, offset == s.base)
			offset++
			if offset == s.end && !yield(s) {
				return
			}
		}
	}
}

// ordinals summarises which records of a request a batch has, in a fixed size: the first ordinal, the last, and a hash of
// all.
type ordinals struct {
	first, last uint16
	hash        uint32 // FNV-1a
}

func (o *ordinals) add(ordinal uint16, isFirst bool) {
	if isFirst {
		o.first, o.hash = ordinal, 2166136261
	}
	o.last, o.hash = ordinal, (o.hash^uint32(ordinal))*16777619
}

// ordinalsOf returns the summary of the first n records of b.
func ordinalsOf(b stream.Batch, n int) (o ordinals) {
	i := 0
	for ordinal := range b.Ordinals() {
		o.add(ordinal, i == 0)
		i++
		if i >= n {
			break
		}
	}
	return o
}

// consecutive reports whether n records have no gaps between their ordinals.
func (o ordinals) consecutive(n int) bool { return int(o.last-o.first) == n-1 }

// find returns the entry that b repeats, and how many of b's leading records that entry has. It returns 0 if b is not a
// repeat. part is AppendOptions.Part. The SDK's invocation id counts only if one of the two batches is marked as a retry.
// Otherwise a client that sends the same id with all requests would lose records.
func (t *dedupTable) find(b stream.Batch, part bool) (remembered, int) {
	if t.list.len() == 0 {
		return remembered{}, 0
	}
	if id := b.RequestID(); id != [16]byte{} {
		if s, ok := t.at(requestKey(id)); ok && s.request == id {
			if n := s.commonRecords(b, part); n > 0 {
				return s, n
			}
		}
	}
	if id := b.InvocationID(); id != [16]byte{} {
		if s, ok := t.at(invocationKey(id)); ok && s.invocation == id && (s.attempt > 1 || b.Attempt() > 1) {
			if n := s.commonRecords(b, part); n > 0 {
				return s, n
			}
		}
	}
	return remembered{}, 0
}

// commonRecords returns how many of b's leading records the entry s has, given that their ids match. part reports that b has
// only the leading records of its attempt. The n records of s match in one of three ways:
//   - b has the same n records. This is the usual case.
//   - b begins with the n records, because the limits have cut the stored attempt short.
//   - b is a part with fewer than n records, and another attempt was stored as a whole.
//
// Two attempts can also bring different records of one request to this shard. After a reshard, an attempt omits the records
// that a parent shard has reported as stored, and the other attempt may not have got that report. The first case below
// detects this in three ways: the first ordinals differ, b's first n records reach past the last ordinal of s, or b has at
// least n records and the summaries differ. A shorter b never has the same summary, so only the first two tests apply to it.
//
// commonRecords compares counts and lengths, not contents: an encrypted record has different bytes in each attempt.
// Encryption may also have been switched on or off between the two attempts.
func (s remembered) commonRecords(b stream.Batch, part bool) int {
	n := int(s.end - s.base)
	switch o := ordinalsOf(b, n); {
	case o.first != s.first, o.last > s.last, o != s.ordinals && n <= b.Count():
		// The attempts have different records. Storing records twice is better than acknowledging missing ones (I19).
		return 0
	case n == b.Count() && int(s.length) == b.RecordBytes():
		return n
	case n < b.Count() && beginsWith(b, n, int(s.length)):
		return n
	case n > b.Count() && part:
		// b is a part of a late attempt. A later attempt of the SDK was stored as a whole.
		if s.consecutive(n) && o.consecutive(b.Count()) {
			return b.Count()
		}
		return 1 // the gaps may differ, so only the first record is certain (I19)
	}
	return 0
}

// beginsWith reports whether b's first n records have the given length. If b is encrypted, the
// length of each record is unknown, and it reports whether that length is possible.
func beginsWith(b stream.Batch, n, bytes int) bool {
	if b.Encrypted() {
		return bytes <= b.RecordBytes()-(b.Count()-n)*stream.RecordHeaderSize
	}
	for size := range b.Sizes() {
		n--
		if n < 0 {
			break
		}
		bytes -= stream.RecordHeaderSize + size
	}
	return bytes == 0
}

// add adds a batch that was appended to the log.
func (t *dedupTable) add(b stream.Batch, now time.Duration) {
	t.prefetchSections(b)
	for s := range describe(b) {
		t.push(s, now)
	}
}

// mayRepeat reports whether any request in a merged batch is a retry, or has met another attempt in this shard. It does not
// compare the full ids of the entries that it finds, because a false match only makes the gateway send the requests one by
// one.
func (t *dedupTable) mayRepeat(b stream.Batch) bool {
	t.prefetchSections(b)
	for i := range b.Sections() {
		s := b.Section(i)
		_, isReplayed := t.at(requestKey(s.Request))
		other, _ := t.at(invocationKey(s.Invocation))
		_, isTakenOver := t.takeoverOf(s.Invocation)
		if s.Attempt > 1 || isReplayed || other.attempt > 1 || isTakenOver {
			return true
		}
	}
	return false
}

// addRefusal notes that an SDK retry exceeded the shard's limits; see overtaken. A first attempt needs no entry, because no
// earlier attempt can arrive after it.
func (t *dedupTable) addRefusal(b stream.Batch, end stream.Offset, now time.Duration) {
	if b.Attempt() > 1 {
		t.push(remembered{invocation: b.InvocationID(), base: end, end: end, attempt: b.Attempt()}, now)
	}
}

// overtaken reports whether a later attempt of the same invocation was refused. The SDK no longer
// waits for b, and has told its caller that the records are not stored.
func (t *dedupTable) overtaken(b stream.Batch) bool {
	s, ok := t.at(invocationKey(b.InvocationID()))
	return ok && s.invocation == b.InvocationID() && s.refused() && b.Attempt() < s.attempt
}

// refused reports whether s has no records. That is true for a refusal, and also for a takeover. A lookup by invocationKey
// never finds a takeover, which has a key of its own.
func (s remembered) refused() bool { return s.base == s.end }

// push adds s as the newest entry, unless it has no id.
func (t *dedupTable) push(s remembered, now time.Duration) {
	t.expire(now)
	if s.request == [16]byte{} && s.invocation == [16]byte{} {
		return
	}
	t.makeRoom()
	s.since = now
	if t.list.len() == 0 {
		t.oldest = now
	}
	t.list.push(s)
	t.index(t.list.len() - 1)
	t.peak = max(t.peak, t.list.len())
	t.count(1)
}

// makeRoom forgets the oldest batches while the memory is full.
func (t *dedupTable) makeRoom() {
	for t.memory.full(t.list.len()) {
		t.memory.noteEviction(t.list.at(0))
		t.forgetFirst()
	}
}

// count updates the shared DedupBudget after n batches were added to the list, or removed if n is
// negative.
func (t *dedupTable) count(n int) {
	t.memory.used.Add(int64(n))
	switch t.list.len() {
	case n: // the list was empty
		t.memory.sharers.Add(1)
	case 0:
		t.memory.sharers.Add(-1)
	}
}

func (t *dedupTable) forgetFirst() {
	t.list.dropFirst()
	t.first++
	t.count(-1)
}

// expire forgets entries from the front of the list, and stops at the first one that must stay. These rules apply in order:
//   - An entry stays for stream.RepeatWindow after its since, which renewUncommitted can advance.
//   - The entry of a signed request stays longer while there is room; see awaitsReplay. The entries behind it stay too.
//   - If memory is nearly full, an entry goes despite both rules once its arrival time has left the window.
//
// When the list has shrunk to a quarter of its peak, expire also releases the unused memory.
func (t *dedupTable) expire(now time.Duration) {
	for t.list.len() > 0 && t.oldest < now-stream.RepeatWindow {
		t.oldest = t.list.at(0).since
		if t.oldest >= now-stream.RepeatWindow || t.awaitsReplay(t.list.at(0), now) {
			break
		}
		t.forgetFirst()
	}
	// Old batches from a restart or a catch-up must not displace the recent batches of other shards. Arrival
	// times decide only if memory is short, because their clock can jump.
	for t.list.len() > 0 && t.memory.nearlyFull() && t.memory.age(t.list.at(0)) > stream.RepeatWindow+arrivalSlack {
		t.forgetFirst()
	}
	if t.list.len() < t.peak/4 {
		t.rebuild()
	}
}

// renewUncommitted restarts the window of the batches above the high watermark. Their puts have failed with an unknown
// outcome, so SDKs retry them for as long as the outage lasts.
func (t *dedupTable) renewUncommitted(hw stream.Offset, now time.Duration) {
	for i := t.list.len() - 1; i >= 0 && t.list.at(i).end > hw; i-- {
		t.list.at(i).since = now
	}
}

// awaitsReplay reports whether to keep s after RepeatWindow. If the request id comes from a signature that may still be
// valid, someone could send the same signed request again. awaitsReplay returns false once maxReplayBytes or half of the
// memory is in use, to leave room for retries.
func (t *dedupTable) awaitsReplay(s *remembered, now time.Duration) bool {
	return s.request == stream.SignedID(s.request) &&
		s.since >= now-stream.ReplayWindow &&
		t.memory.Used() < min(t.memory.Limit/2, maxReplayBytes)
}

// rebuild allocates the list and the slots at the size that they need now. Neither shrinks by itself.
func (t *dedupTable) rebuild() {
	t.peak = t.list.len()
	t.list.shrink()
	t.slots, t.taken = nil, 0
	for i := range t.list.len() {
		t.index(i)
	}
}

// truncate forgets the batches after an offset at which the log is cut.
func (t *dedupTable) truncate(to stream.Offset) {
	for n := t.list.len(); n > 0 && t.list.at(n-1).end > to; n-- {
		t.unindex(n - 1)
		t.list.dropLast()
		t.count(-1)
	}
	t.from = min(t.from, to)
}

// restore puts old, the entries of the batches that the log had when the process started, before the current entries. It
// skips those that a cut has removed while Restore was reading, since a cut lowers t.from. It modifies old.
func (t *dedupTable) restore(old []remembered, now time.Duration) {
	old = slices.DeleteFunc(old, func(s remembered) bool { return s.end > t.from })
	if len(old) > 0 {
		if t.list.len() > 0 {
			now = t.list.at(0).since // expire needs the times in order
		}
		for i := range old {
			old[i].since = now
		}
		var list chunkedList
		list.pushAll(slices.Values(old))
		list.pushAll(t.list.all())
		t.list, t.oldest = list, now
		t.count(len(old))
		t.makeRoom()
		t.rebuild()
	}
	t.from = 0
}

// findRequest returns the stored batch of a request. Unlike find, it matches only ids, because the
// caller does not know which of the request's records went to this shard.
func (t *dedupTable) findRequest(request, invocation [16]byte, attempt uint16) (remembered, bool) {
	if request != [16]byte{} {
		if s, ok := t.at(requestKey(request)); ok && s.request == request {
			return s, true
		}
	}
	if invocation != [16]byte{} {
		if s, ok := t.at(invocationKey(invocation)); ok && s.invocation == invocation && !s.refused() && (s.attempt > 1 || attempt > 1) {
			return s, true
		}
	}
	return remembered{}, false
}

// A Repeat describes the records that a shard has stored for a request.
type Repeat struct {
	Base     stream.Offset
	Arrival  int64    // Unix ms
	Ordinals []uint16 // the records' positions in the request
}

// FindRepeat returns the records that the shard has stored for a request. Kinds: NotLeader; NotFound
// if there is none; Unavailable if that is not known before Restore has ended, or if the batch is
// not committed yet; AlreadyExists if a later attempt has taken over the call; and those of the log.
func (r *Replica) FindRepeat(request, invocation [16]byte, attempt uint16) (Repeat, error) {
	const op = "replica.FindRepeat"
	s, err := r.findCommitted(op, request, invocation, attempt)
	if err != nil {
		return Repeat{}, err
	}
	batches, err := r.log.Read(s.base, r.log.End(), int(s.length)) // a merged batch ends after s.end
	if err != nil {
		return Repeat{}, err
	}
	if len(batches) == 0 || batches[0].Base() > s.base {
		return Repeat{}, stream.Errorf(stream.NotFound, op, "the batch at offset %d has expired", s.base)
	}
	b := batches[0]
	return Repeat{s.base, s.arrival, slices.Collect(b.Ordinals())[s.base-b.Base() : s.end-b.Base()]}, nil
}

// Retried returns the ids of the SDK invocations for which the shard has a retry's batch or takeover,
// 16 bytes each. Kinds: NotLeader; Unavailable before Restore has ended.
func (r *Replica) Retried() (ids []byte, err error) {
	const op = "replica.Retried"
	r.mu.Lock()
	defer r.unlock()
	if r.role != leading {
		return nil, stream.Errorf(stream.NotLeader, op, "this node does not lead shard %s", r.key.Shard)
	}
	if r.dedup.from > 0 {
		return nil, stream.Errorf(stream.Unavailable, op, "shard %s is still reading the ids of earlier requests", r.key.Shard)
	}
	for s := range r.dedup.list.all() {
		if s.attempt > 1 && s.invocation != [16]byte{} && (s.takeover || !s.refused()) {
			ids = append(ids, s.invocation[:]...)
		}
	}
	return ids, nil
}

// findCommitted returns what the shard remembers of a request whose batch is committed.
func (r *Replica) findCommitted(op string, request, invocation [16]byte, attempt uint16) (remembered, error) {
	r.mu.Lock()
	defer r.unlock()
	if r.role != leading {
		return remembered{}, stream.Errorf(stream.NotLeader, op, "this node does not lead shard %s", r.key.Shard)
	}
	s, found := r.dedup.findRequest(request, invocation, attempt)
	switch {
	case r.dedup.takenOverAfter(invocation, attempt):
		return s, errTakenOver(op, r.key.Shard)
	case r.view.Stranded: // only one disk has the batch
		return s, stream.Errorf(stream.NotFound, op, "shard %s has a single replica, which has a hole", r.key.Shard)
	case !found && r.dedup.from > 0:
		return s, stream.Errorf(stream.Unavailable, op, "shard %s is still reading the ids of earlier requests", r.key.Shard)
	case !found:
		return s, stream.Errorf(stream.NotFound, op, "shard %s has no records of the request", r.key.Shard)
	case s.end > r.hw:
		return s, stream.Errorf(stream.Unavailable, op, "the records of the request in shard %s are not committed yet", r.key.Shard)
	}
	return s, nil
}

// Restore reads the batches of the last minutes that the log had when the process started, to
// recognise their repeats. Until Restore succeeds, a leader refuses possible repeats with Kind
// Unavailable. Restore waits for the disk.
//
// Restore skips the batches that leave stream.RepeatWindow while it runs. So even on a saturated disk,
// it ends about that long after the start of the process.
func (r *Replica) Restore() error {
	r.mu.Lock()
	from := r.dedup.from
	r.unlock()
	if from == 0 {
		return nil
	}
	var old []remembered
	var at stream.Offset
	readUntil := int64(math.MinInt64) // the arrival time of the last batch that was read
	for at < from {
		if recent := r.env.Recent(); readUntil < recent {
			first, err := r.firstSince(recent)
			if err != nil {
				return err
			}
			at = max(at, first)
		}
		if at >= from {
			break
		}
		batches, err := r.log.Read(at, from, readStep)
		if err != nil {
			return err
		}
		if len(batches) == 0 {
			break
		}
		for _, b := range batches {
			if b.RequestID() != [16]byte{} || b.InvocationID() != [16]byte{} {
				old = slices.AppendSeq(old, describe(b))
			}
			at, readUntil = b.End(), b.Arrival()
		}
		old = r.dedup.memory.newest(old)
	}
	r.mu.Lock()
	defer r.unlock()
	r.dedup.restore(old, r.env.Elapsed())
	return nil
}

// firstSince returns the offset of the first batch that arrived at or after a time. If there is none, it reads nothing.
func (r *Replica) firstSince(ms int64) (stream.Offset, error) {
	end := r.log.End()
	if r.log.LastArrival() < ms {
		return end, nil
	}
	return r.log.FindTime(ms)
}
