package recordlog

import (
	"log/slog"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/internal/wait"
	"shardstream/stream"
)

// op is a journal entry that waits to become durable. An op without a type is a
// barrier: it writes nothing, and completes after all earlier ops.
type op struct {
	key      stream.ReplicaKey
	r        *Replica // set only for appends
	typ      entryType
	epoch    stream.Epoch
	base     stream.Offset
	end      stream.Offset
	gen      uint32 // Replica.gen at the append; after a cut, the op must not move the durable end
	batch    stream.Batch
	pos      int // of the batch in its frame's payload
	blockLen int // see entry
	done     func(error)
}

func (o *op) entry() entry {
	e := entry{key: o.key, typ: o.typ, epoch: o.epoch, base: o.base, end: o.end}
	if o.batch != nil {
		e.crc = o.batch.CRC()
		e.pos, e.len = uint32(o.pos), uint32(len(o.batch))
		e.blockLen = uint32(o.blockLen)
	}
	return e
}

// journal makes ops durable in the order of their pushes. One goroutine, the
// writer, writes and syncs a frame while new ops collect in a second frame. No
// timer delays a write: frames grow because syncs take time.
//
// A pushed op joins fill, or waiting if fill lacks room or other ops already wait. Both belong to the holder of mu. In take,
// the writer becomes the owner of the filled frame. It writes the frame and runs the callbacks without mu, and complete
// then returns the buffer as other. The journal itself is in one of these states:
//   - Running: when no more ops arrive, the writer adds a cover. That is a frame without batches, which proves to recovery
//     that the previous frame was durable. See "Crash recovery" in DESIGN.md.
//   - Starved: the writer needs a new file, and waits for disk space. Ops stay queued, and do not fail.
//   - Closing: pushes fail. The writer finishes the queued ops, calls writeLastCover, and returns.
//   - Failed: a disk error has stopped the log permanently. Pushes fail, and the writer fails the queued ops and returns.
type journal struct {
	log *Log

	mu           sync.Mutex
	fill         *frameBuf // collects the next frame
	other        *frameBuf // the second buffer; nil while the writer uses it
	waiting      []op      // ops that did not fit in fill
	pendingBytes int64     // bytes of queued batches that are not yet durable
	durable      uint64    // frame number that Position returns
	gate         gate
	closing      bool
	writeBegan   time.Time     // start of the current write; zero if there is none
	starved      chan struct{} // closed while the writer waits for disk space; replaced afterwards
	failed       error         // the first error; all later ops fail with it (I15)
	files        []journalFile
	standbys     []standbyFile
	keep         map[uint64]bool // damaged files, which go to trash/ instead of being reused

	wake    chan struct{} // wakes the writer
	freed   chan struct{} // a standby file or disk space has appeared
	prepare chan struct{} // wakes prepareStandbys

	probeDue atomic.Bool // the writer must write its next frame even if it is empty
	catchUp  catchUpMeter

	// After Open, only the writer changes these fields.
	uuid [16]byte // identifies the journal, so that frames of another one are never replayed
	file vfs.File // the active file, which is the last of files
	seq  uint64   // the active file's number
	size int64    // its allocated bytes
	// pos is where the next frame begins in file. It is a page boundary, so no write touches a sector with durable data.
	pos    int64
	frame  uint64      // number of the last frame; a durable frame's number is never reused
	prev   uint32      // checksum of the last frame's head
	synced uint64      // highest frame known to be durable; at most frame
	empty  atomic.Bool // the last frame holds at most hints (high watermarks), or there is no frame yet
	hints  []*Replica
}

// journalFile is a file that recovery would read. The writer appends to the last file in
// journal.files.
type journalFile struct {
	seq   uint64
	size  int64
	first uint64 // number of the file's first frame
}

type standbyFile struct {
	name string
	size int64
}

// push queues ops and returns the oldest journal file that may receive them. It
// never blocks, and fails only if the journal has failed or is closed.
func (j *journal) push(ops ...op) (file uint64, err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if err := j.refusalLocked(); err != nil {
		return 0, err
	}
	for i := range ops {
		j.addLocked(&ops[i])
	}
	wait.Wake(j.wake)
	return j.files[len(j.files)-1].seq, nil
}

// pushAppend is like push, but fails if too many bytes wait for the disk.
func (j *journal) pushAppend(o op) (file uint64, err error) {
	n := int64(len(o.batch))
	j.mu.Lock()
	defer j.mu.Unlock()
	if err := j.refusalLocked(); err != nil {
		return 0, err
	}
	if err := j.overloadedLocked(n); err != nil {
		return 0, err
	}
	j.gate.admitted = max(0, j.gate.admitted-n)
	j.addLocked(&o)
	wait.Wake(j.wake)
	return j.files[len(j.files)-1].seq, nil
}

// pushQuietly queues an op for the next frame without waking the writer.
func (j *journal) pushQuietly(o op) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.refusalLocked() == nil {
		j.addLocked(&o)
	}
}

func (j *journal) refusalLocked() error {
	if j.failed != nil {
		return j.failed
	}
	if j.closing {
		return stream.Errorf(stream.Unavailable, "recordlog.Append", "the log is closed")
	}
	return nil
}

func (j *journal) addLocked(o *op) {
	j.pendingBytes += int64(len(o.batch))
	if len(j.waiting) == 0 && j.fill.hasRoom(len(o.batch)) {
		j.fill.add(*o)
	} else {
		j.waiting = append(j.waiting, *o)
	}
}

// do pushes ops and waits until they are durable.
func (j *journal) do(ops ...op) error { return j.doUnless(nil, ops...) }

// doUnless is like do, but returns errStarved when starved closes. The writer
// still writes any ops that were queued by then.
func (j *journal) doUnless(starved <-chan struct{}, ops ...op) error {
	if wait.IsClosed(starved) {
		return errStarved // retries must not grow the queue
	}
	result := make(chan error, 1)
	last := &ops[len(ops)-1]
	before := last.done
	last.done = func(err error) {
		if before != nil {
			before(err)
		}
		result <- err
	}
	if _, err := j.push(ops...); err != nil {
		return err
	}
	select {
	case err := <-result:
		return err
	case <-starved:
		return errStarved
	}
}

// barrier waits until everything pushed so far is durable.
func (j *journal) barrier() error { return j.do(op{}) }

// liveBytes returns the size of all files that recovery would read.
func (j *journal) liveBytes() int64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.liveBytesLocked()
}

// exceeds reports whether the journal is larger than a size, and has more files than a checkpoint may have to keep.
func (j *journal) exceeds(size int64) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return len(j.files) > 2 && j.liveBytesLocked() > size
}

func (j *journal) liveBytesLocked() (total int64) {
	for _, f := range j.files {
		total += f.size
	}
	return total
}

// take swaps the buffers and returns the frame to write. It returns nil if the
// frame is empty, unless wantEmpty is set.
func (j *journal) take(wantEmpty bool) (b *frameBuf, closed bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if len(j.fill.ops) == 0 && !wantEmpty {
		return nil, j.closing
	}
	b = j.fill
	j.fill, j.other = j.other, nil
	n := 0
	for n < len(j.waiting) && j.fill.hasRoom(len(j.waiting[n].batch)) {
		j.fill.add(j.waiting[n])
		n++
	}
	rest := copy(j.waiting, j.waiting[n:])
	clear(j.waiting[rest:])
	j.waiting = j.waiting[:rest]
	if rest == 0 && cap(j.waiting) > 1<<12 {
		j.waiting = nil
	}
	return b, false
}

// run is the writer's loop. It returns when the journal has failed, or is closed
// and has no ops left.
func (j *journal) run() {
	idle := time.NewTimer(time.Hour)
	defer idle.Stop()
	for {
		if j.err() != nil {
			j.failWaiting()
			return
		}
		if j.pending() {
			j.log.io.AwaitJournalTurn()
			j.addHints()
		}
		b, closed := j.take(j.probeDue.Swap(false))
		if closed {
			j.writeLastCover()
			return
		}
		if b == nil {
			// Only a later frame proves that the last frame was durable. Write an empty frame, so
			// that recovery does not mistake damage for a torn tail.
			pause := j.log.cfg.idleFrame
			if j.empty.Load() {
				pause = max(pause, lateHints)
			}
			idle.Reset(pause)
			select {
			case <-j.wake:
				continue
			case <-idle.C:
			}
			if j.empty.Load() && !j.log.hasHints() {
				<-j.wake
				continue
			}
			j.addHints()
			b, _ = j.take(true)
		}
		j.setWriteBegan(time.Now())
		err := j.write(b)
		j.setWriteBegan(time.Time{})
		if err != nil {
			j.fail(err)
			failOps(b.ops, j.err())
			b.reset()
			continue
		}
		j.complete(b)
		// Let the woken callers append before the next frame begins. With 16 appenders on two cores,
		// that doubles the appends per frame, from about 6.5 to 13. Without others, it delays nobody.
		runtime.Gosched()
	}
}

// writeLastCover writes an empty frame at Close, to record that the previous frame was durable. It
// does nothing if the last frame is already empty or the file has no room.
func (j *journal) writeLastCover() {
	b, _ := j.take(true)
	if j.empty.Load() || j.pos+b.size() > j.size {
		return
	}
	if err := j.write(b); err != nil {
		j.fail(err)
	}
}

func (j *journal) setWriteBegan(at time.Time) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.writeBegan = at
}

// Stalled returns how long the current journal write has run, or 0 if there is none. The node calls
// Stalled to detect a hung disk. A wait for disk space does not count, because a full disk still
// serves reads.
func (l *Log) Stalled() time.Duration {
	l.journal.mu.Lock()
	defer l.journal.mu.Unlock()
	if l.journal.writeBegan.IsZero() {
		return 0
	}
	return time.Since(l.journal.writeBegan)
}

// ProbeDisk makes an idle journal write an empty frame, so that Config.OnSync gets a measurement. It does not wait. On a full
// disk it does nothing, because deletions need the journal's remaining space (I30).
func (l *Log) ProbeDisk() {
	if !l.DiskFull() {
		l.journal.probeDue.Store(true)
		wait.Wake(l.journal.wake)
	}
}

// errStarved means that the journal's writer is waiting for disk space.
var errStarved = stream.Errorf(stream.DiskFull, "recordlog", "the disk is full, and the journal has used its last spare file: free some space")

func (j *journal) setStarved(on bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	switch was := wait.IsClosed(j.starved); {
	case on && !was:
		close(j.starved)
	case was && !on:
		j.starved = make(chan struct{})
	}
}

// starving returns a channel that is closed once the writer waits for disk space.
func (j *journal) starving() <-chan struct{} {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.starved
}

// Position returns the journal's id and the number of its last durable frame. A frame that is empty
// or holds only high watermarks does not advance the number. If the number ever decreases, the disk
// was rolled back and may have lost acknowledged records.
func (l *Log) Position() (journal [16]byte, frame uint64) {
	l.journal.mu.Lock()
	defer l.journal.mu.Unlock()
	return l.journal.uuid, l.journal.durable
}

func (j *journal) pending() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return len(j.fill.ops) > 0
}

// write writes one frame and makes it durable.
func (j *journal) write(b *frameBuf) error {
	if b.entries == 0 && len(b.ops) > 0 {
		return nil // the frame holds only barriers
	}
	if need := b.size(); j.file == nil || j.pos+need > j.size {
		if err := j.roll(need, true); err != nil {
			return err
		}
	}
	h := head{version: formatVersion, uuid: j.uuid, file: j.seq, frame: j.frame + 1, synced: j.synced, prev: j.prev}
	if j.log.compression.allowed.Load() {
		h.version = compactVersion
	}
	compressedFrom := time.Now()
	if h.version == compactVersion {
		j.compress(b)
	}
	compressing := time.Since(compressedFrom)
	bytes, crc := b.finish(h)
	j.log.io.BeginJournalWrite(len(bytes), roundTrips(j.file, j.pos+int64(len(bytes))))
	began := time.Now() // with O_DIRECT, the write waits for the disk too
	if _, err := j.file.WriteAt(bytes, j.pos); err != nil {
		return err
	}
	if !j.log.cfg.mutantNoSync {
		if err := j.file.Sync(); err != nil {
			return err
		}
	}
	took := time.Since(began)
	j.log.io.EndJournalWrite(len(bytes), compressing+took)
	j.catchUp.noteWrite(len(bytes), j.log.io.TransferTime(took))
	if observe := j.log.cfg.OnSync; observe != nil {
		observe(took)
	}
	j.frame++
	j.synced, j.prev = j.frame, crc
	j.pos += int64(len(bytes))
	j.empty.Store(b.hintsOnly())
	j.log.counters.frames.Add(1)
	return nil
}

// complete publishes the durable ends and wakes the waiters, in order.
func (j *journal) complete(b *frameBuf) {
	if !j.empty.Load() { // a disk that loses only an empty frame has lost nothing
		j.mu.Lock()
		j.durable = j.frame
		j.mu.Unlock()
	}
	var bytes int64
	for i := range b.ops {
		o := &b.ops[i]
		bytes += int64(len(o.batch))
		if o.typ == entryAppend {
			o.r.appendDurable(o)
		}
		if o.done != nil {
			o.done(nil)
		}
	}
	b.reset()
	if bytes > 0 && j.log.crowded() {
		wait.Wake(j.log.flushNow)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.other = b
	j.pendingBytes -= bytes
	j.gate.admitted = 0 // admitted callers have appended by now, or may never append
	j.admitLocked()
}

func (j *journal) err() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.failed
}

// fail stops the journal with a permanent error (I15). It leaves the waiting
// callbacks to the writer, so that they still run in order.
func (j *journal) fail(cause error) {
	err := stream.Errorf(stream.Internal, "recordlog", "the disk failed, so the log has stopped writing: %w", cause)
	j.mu.Lock()
	if j.failed != nil {
		j.mu.Unlock()
		return
	}
	j.failed = err
	j.admitLocked()
	j.mu.Unlock()
	wait.Wake(j.wake)
	wait.Wake(j.freed)
	j.log.logger.Error("the record log has stopped", slog.Any("error", err))
	j.log.cfg.OnFatal(err)
}

// failWaiting completes all queued ops with the journal's error.
func (j *journal) failWaiting() {
	j.mu.Lock()
	lost := slices.Concat(j.fill.ops, j.waiting)
	j.fill.reset()
	j.waiting = nil
	err := j.failed
	j.mu.Unlock()
	failOps(lost, err)
}

func failOps(ops []op, err error) {
	for i := range ops {
		if done := ops[i].done; done != nil {
			done(err)
		}
	}
}

func (j *journal) close() {
	j.mu.Lock()
	j.closing = true
	j.admitLocked()
	j.mu.Unlock()
	wait.Wake(j.wake)
}
