package recordlog

import (
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"shardstream/internal/invariants"
	"shardstream/stream"
)

// EpochStart holds the offset of an epoch's first batch.
type EpochStart struct {
	Epoch stream.Epoch
	First stream.Offset
}

// Replica is one copy of one shard. It is safe for concurrent use, but only one
// caller should append at a time.
//
// An idle replica needs no goroutine, timer, open file or buffer.
//
// An appended batch passes through these states:
//   - Queued, from durable to end: Append has added it to recent and to the journal's queue. A crash may lose it.
//   - Durable, below durable: the journal's writer has synced it. The journal has its only copy on the disk.
//   - Spilled, below spilled: it is also in a segment, or in a piece of a shared file (shared.go). The flusher may now
//     evict it from recent. The replica is dirty until that segment is synced; a piece is synced from the start.
//   - Synced in its segment or piece: it no longer pins its journal file (pinLocked), so a checkpoint may free that file.
//
// Writes run without mu, so a truncation (a cut) can happen during any of them. Each write therefore notes gen beforehand,
// and moves no offset if gen has changed. See "The write path" in DESIGN.md.
type Replica struct {
	log *Log
	key stream.ReplicaKey

	usesReserve atomic.Bool
	compresses  atomic.Bool  // see SetCompression
	expectedKiB atomic.Int32 // see ExpectSize
	retention   atomic.Int64 // a time.Duration; see SetRetention

	// files serializes the changes to the replica's directory, and keeps pieces from being added
	// meanwhile. Its holder never waits for the journal.
	files   sync.Mutex
	deleted atomic.Bool // the replica is dropped, and its files are gone

	mu invariants.Mutex // see checker
	// These fields hold the logical state. Invariant: start <= durable <= end.
	dropped    bool   // calls fail with NotFound
	removed    bool   // the drop is queued in the journal, so manifests omit the replica
	gen        uint32 // counts cuts and calls of Restart
	durableGen uint32 // gen of the last durable cut or Restart; at most gen
	// epoch is the highest epoch whose adoption is durable. It never decreases (I6), and no batch has a higher one.
	epoch stream.Epoch
	// adopting is the highest epoch passed to Adopt. While it is above epoch, the replica takes no batch.
	adopting stream.Epoch
	// epochs has the first offset of each epoch that has batches. Both epochs and offsets increase.
	epochs           []EpochStart
	start            stream.Offset        // first visible offset
	logged           stream.Offset        // last log start recorded in the journal or the manifest
	durable          stream.Offset        // the batches below it survive a crash
	end              stream.Offset        // offset after the last batch, where the next one must begin
	hw               stream.Offset        // high watermark from SetHW; only a hint
	hinted           bool                 // the replica is in hintQueue
	startMs          int64                // arrival time (Unix ms) of the batch at start; 0 if unknown
	lastMs           int64                // arrival time (Unix ms) of the newest batch, even if trimmed; 0 if none
	lastMsUnsure     bool                 // after a cut, lastMs is only an upper bound
	examined         bool                 // Intact need not verify the segments again
	leaving          bool                 // SetAside has begun
	holes            []stream.OffsetRange // lost ranges that an operator has accepted; reads skip them
	corruption       []Corruption         // lost ranges that nobody has accepted; reads of them fail (I13)
	unreadableRanges []unreadableRange    // failed reads that may succeed later (I27)
	tallies          compressionTallies

	// The segments hold the batches below spilled: first the replica's own files, then its pieces of
	// shared files. recent holds the newest batches in memory, including all from spilled to end.
	segs           []segment
	spilled        stream.Offset
	recent         []recentBatch
	unspilled      int64   // size of the unflushed tail: the recent batches that are not yet in a segment
	dirty          bool    // the last segment has unsynced bytes; the replica then has no pieces
	dirtyFile      uint64  // oldest journal file that may hold the unsynced bytes
	synced         segment // state of the last segment at its latest sync
	queued         bool    // the replica is in spillQueue
	lastTruncation uint64  // journal frame of the last cut or Restart

	// These fields track the file changes that a cut still needs. See truncate.go.
	truncatedAway    []removedSegment // segments to delete
	overlong         uint32           // gen of the cut that must truncate the last segment; 0 if none
	beforeTruncation *replicaMeta     // state before a cut; set until locateTruncation finds the cut's position
	truncateFile     uint64           // oldest journal file that beforeTruncation or the cut needs
}

type recentBatch struct {
	batch     stream.Batch
	base, end stream.Offset // of batch, whose header is rarely in the processor's cache
	file      uint64        // oldest journal file that may hold the batch
	pos       int64         // position in the replica's own segment; 0 if unknown, or if the batch is in a block
}

func (r *Replica) Key() stream.ReplicaKey { return r.key }

// End returns the offset after the last batch, durable or not.
func (r *Replica) End() stream.Offset {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.end
}

// DurableEnd returns the offset after the last durable batch.
func (r *Replica) DurableEnd() stream.Offset {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.durable
}

// Start returns the first visible offset.
func (r *Replica) Start() stream.Offset {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.start
}

// Epoch returns the adopted epoch, which never decreases (I6).
func (r *Replica) Epoch() stream.Epoch {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.epoch
}

// LastArrival returns the arrival time of the newest batch in Unix milliseconds,
// even if that batch was trimmed. It returns 0 if there was no batch. Shortly
// after a cut, the result may be only an upper bound.
func (r *Replica) LastArrival() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lastMs
}

// EpochTable returns the epochs of the log's batches with their first offsets,
// oldest first. It can begin with epochs of trimmed batches.
func (r *Replica) EpochTable() []EpochStart {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.epochs)
}

// Corrupt reports whether the replica has known damage. Holes do not count.
func (r *Replica) Corrupt() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.corruption) > 0
}

// UseReserve lets Append use half of the disk reserve. The caller must bound the replica's size.
func (r *Replica) UseReserve() { r.usesReserve.Store(true) }

// Append takes ownership of a stamped batch and adds it at End. It never blocks;
// see Admit. The batch's epoch must be between the last batch's epoch and the
// adopted epoch, inclusive: a follower that catches up stores old batches
// unchanged.
//
// If Append returns nil, the journal's writer calls done once, after fdatasync
// or with the error that stopped the log. Callbacks run in the order of the
// calls and must not block.
//
// Kinds: Invalid (wrong shard, or the arrival time decreases, I20), Corrupt (bad
// checksum), Gap (the batch does not begin at End), Stale (wrong epoch, or an
// adoption is pending), DiskFull, Throttled (too many bytes wait for the disk),
// Unavailable (closed), NotFound (dropped), Internal (the disk failed).
func (r *Replica) Append(b stream.Batch, done func(error)) error {
	return r.append(b, r.usesReserve.Load(), done)
}

// AppendToReserve is like Append, but may use half of the disk reserve. The caller must bound the batches' size.
func (r *Replica) AppendToReserve(b stream.Batch, done func(error)) error {
	return r.append(b, true, done)
}

func (r *Replica) append(b stream.Batch, useReserve bool, done func(error)) error {
	const op = "recordlog.Append"
	l := r.log
	checked, err := stream.CheckBatch(b)
	if err != nil {
		return err
	}
	if len(checked) != len(b) || b.Shard() != r.key.Shard {
		return stream.Errorf(stream.Invalid, op, "a batch of shard %s (length %d, buffer %d) is invalid for replica %s",
			b.Shard(), len(checked), len(b), r.key)
	}
	if l.DiskFull() {
		if !useReserve || l.lacks(l.cfg.DiskReserve/2) {
			return stream.Errorf(stream.DiskFull, op, "free space is below the disk reserve")
		}
		l.inReserve.Store(true)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch last := r.lastEpochLocked(); {
	case r.dropped:
		return stream.Errorf(stream.NotFound, op, "replica %s is dropped", r.key)
	case r.adopting != r.epoch:
		return stream.Errorf(stream.Stale, op, "the batch has epoch %d, but the replica is adopting epoch %d", b.Epoch(), r.adopting)
	case b.Epoch() > r.epoch || b.Epoch() < last:
		return stream.Errorf(stream.Stale, op, "the batch has epoch %d, want %d (last batch) to %d (adopted)", b.Epoch(), last, r.epoch)
	case b.Base() != r.end:
		return stream.Errorf(stream.Gap, op, "the batch begins at %d, but the log ends at %d", b.Base(), r.end)
	case b.Arrival() < r.lastMs && !r.lastMsUnsure:
		return stream.Errorf(stream.Invalid, op, "the batch arrived at %d, before the previous batch at %d", b.Arrival(), r.lastMs)
	}
	file, err := l.journal.pushAppend(appendOp(r, b, done))
	if err != nil {
		return err
	}
	r.addLocked(b, file)
	l.shardsDisk.free.Add(-int64(len(b)))
	l.counters.appends.Add(1)
	l.counters.appendBytes.Add(int64(len(b)))
	return nil
}

// lastEpochLocked returns the epoch of the last batch, or 0 if there is none.
func (r *Replica) lastEpochLocked() stream.Epoch {
	if n := len(r.epochs); n > 0 {
		return r.epochs[n-1].Epoch
	}
	return 0
}

const whereAdopt = "recordlog.Adopt"

// Adopt makes the replica adopt an epoch. It calls done, as Append does, when
// the epoch is durable. Until then the replica refuses appends, so DurableEnd
// equals End when done runs (I6). If the epoch is already adopted, Adopt writes
// nothing but still calls done.
//
// Kinds: Stale (the epoch would decrease), NotFound (dropped), Unavailable,
// Internal.
func (r *Replica) Adopt(epoch stream.Epoch, done func(error)) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.adoptableLocked(epoch); err != nil {
		return err
	}
	o := op{done: done}
	if epoch > r.adopting {
		o = op{key: r.key, typ: entryAdopt, epoch: epoch, done: func(err error) {
			// Set the epoch in the writer's goroutine, so that any checkpoint that
			// frees this journal entry sees the epoch.
			if err == nil {
				r.mu.Lock()
				r.epoch = max(r.epoch, epoch)
				r.mu.Unlock()
			}
			done(err)
		}}
	}
	if _, err := r.log.journal.push(o); err != nil {
		return err
	}
	r.adopting = epoch
	return nil
}

func (r *Replica) adoptableLocked(epoch stream.Epoch) error {
	if r.dropped {
		return stream.Errorf(stream.NotFound, whereAdopt, "replica %s is dropped", r.key)
	}
	if epoch < r.adopting {
		return stream.Errorf(stream.Stale, whereAdopt, "replica %s has adopted epoch %d and can't go back to %d", r.key, r.adopting, epoch)
	}
	return nil
}

func appendOp(r *Replica, b stream.Batch, done func(error)) op {
	return op{
		key: r.key, r: r, typ: entryAppend, epoch: b.Epoch(), base: b.Base(), end: b.End(), gen: r.gen, batch: b, done: done,
	}
}

func (r *Replica) addLocked(b stream.Batch, file uint64) {
	if n := len(r.epochs); n == 0 || r.epochs[n-1].Epoch != b.Epoch() {
		r.epochs = append(r.epochs, EpochStart{b.Epoch(), b.Base()})
	}
	if r.start == r.end {
		r.startMs = b.Arrival()
	}
	r.end = b.End()
	r.lastMs, r.lastMsUnsure = b.Arrival(), false
	r.recent = append(r.recent, recentBatch{batch: b, base: b.Base(), end: b.End(), file: file})
	r.tallyLocked(b)
	r.unspilled += int64(len(b))
	r.log.recentBytes.Add(int64(len(b)))
	r.log.unspilled.Add(int64(len(b)))
}

// appendDurable advances the durable end, and queues a spill if the unflushed tail is
// large enough.
func (r *Replica) appendDurable(o *op) {
	r.mu.Lock()
	if o.gen == r.gen {
		r.durable = o.end
	}
	spill := r.unspilled >= r.log.cfg.spillAt && !r.queued
	if spill {
		r.queued = true
	}
	r.mu.Unlock()
	if spill {
		r.log.queueSpill(r)
	}
}

// recentAt returns the index of the first recent batch that ends after o.
func (r *Replica) recentAt(o stream.Offset) int {
	return sort.Search(len(r.recent), func(i int) bool { return r.recent[i].end > o })
}

// uncountLocked subtracts batches that leave recent from the sizes of the batches in memory.
func (r *Replica) uncountLocked(batches []recentBatch) {
	var bytes int64
	for _, b := range batches {
		n := int64(len(b.batch))
		bytes += n
		if b.base >= r.spilled {
			r.unspilled -= n
			r.log.unspilled.Add(-n)
		}
	}
	r.log.recentBytes.Add(-bytes)
}

func (r *Replica) dropRecentLocked(n int) {
	r.uncountLocked(r.recent[:n])
	// Move the remaining batches to the front only if that is cheap compared to what was removed, and if the slice is not
	// mostly unused. Otherwise reslice, so that a later append allocates a smaller array.
	switch rest := len(r.recent) - n; {
	case rest == 0:
		r.recent = nil
	case rest <= 4*n && cap(r.recent) <= 8*len(r.recent): // keep the room for the next appends
		r.recent = slices.Delete(r.recent, 0, n)
	default:
		clear(r.recent[:n])
		r.recent = r.recent[n:]
	}
}

// pinLocked returns the oldest journal file that the replica needs for recovery,
// or 0 if it needs none. It checks every unspilled batch, because recovery can find
// a batch in a later file than the batches after it.
func (r *Replica) pinLocked() uint64 {
	pin := uint64(0)
	if r.dropped {
		return pin
	}
	if r.dirty {
		pin = r.dirtyFile
	}
	if r.beforeTruncation != nil && (pin == 0 || r.truncateFile < pin) {
		pin = r.truncateFile
	}
	for i := r.recentAt(r.spilled); i < len(r.recent); i++ {
		if file := r.recent[i].file; pin == 0 || file < pin {
			pin = file
		}
	}
	return pin
}

// RecentStart returns the first offset that Read serves from memory, durable or not.
func (r *Replica) RecentStart() stream.Offset {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.recent) == 0 {
		return r.end
	}
	return max(r.start, r.recent[0].base)
}

// Bytes returns an estimate of the disk space of the batches in [Start, End). Those that are only in the journal count as plain.
func (r *Replica) Bytes() int64 {
	bytes, _ := r.Sizes()
	return bytes
}

// Sizes returns Bytes, and how much larger that would be without blocks.
func (r *Replica) Sizes() (bytes, saved int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	bytes = r.unspilled
	for i := range r.segs {
		size := r.segs[i].sizeFrom(r.start)
		bytes += size
		saved += int64(float64(size) * (r.segs[i].expansion() - 1))
	}
	return bytes, saved
}

// EpochOf returns the epoch of the record before offset o. It returns 0 if there
// is no such record, or if a trim has removed the epoch.
func (r *Replica) EpochOf(o stream.Offset) stream.Epoch {
	r.mu.Lock()
	defer r.mu.Unlock()
	if o > r.end {
		return 0
	}
	i := sort.Search(len(r.epochs), func(i int) bool { return r.epochs[i].First >= o })
	if i == 0 {
		return 0
	}
	return r.epochs[i-1].Epoch
}
