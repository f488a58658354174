package recordlog

import (
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"shardstream/broker/storage/recordlog/iosched"
	"shardstream/internal/wait"
	"shardstream/stream"
)

// The mover empties the shared files: it moves each replica's pieces to the replica's own segment, in one
// write. That bounds the number of pieces, makes old records cheap to read, and lets them expire by replica.

// leastPiece is the least number of bytes that a piece counts towards Config.sharedBudget, because each
// piece takes memory and a part of each manifest.
const leastPiece = 2 << 10

// moveOverhead is the most disk space that a move takes beside the batches: a directory, a header and padding.
const moveOverhead = 3 * pageSize

// heldTicks is the pause after a round that had to leave unreadable pieces.
const heldTicks = 60

// errStopped ends the mover's round when the log closes.
var errStopped = errors.New("the log is closing")

func (l *Log) runMover(stop <-chan struct{}) {
	tick := time.NewTicker(l.cfg.flushTick)
	defer tick.Stop()
	for {
		select {
		case <-stop:
			return
		case <-tick.C:
		}
		tick.Reset(l.cfg.flushTick)
		if err := errors.Join(l.reclaim(stop), l.moveIfDue(stop), l.eraseIfDue(stop)); errors.Is(err, errHeld) {
			tick.Reset(heldTicks * l.cfg.flushTick)
		}
	}
}

func (l *Log) moveIfDue(stop <-chan struct{}) (err error) {
	if below := l.moveDue(); below > 0 {
		if err = l.moveAll(below, stop); err != nil {
			l.shared.changed.Store(true) // try again
		}
	}
	return err
}

// moveDue returns the number below which the shared files should be emptied now, or 0. They are due in any of these cases:
//   - A file has reached SegmentAge, or the compressor has asked.
//   - Their size, or leastPiece for each piece, has reached Config.sharedBudget.
//   - At least half of their bytes are unused, and those are at least 1/64 of the budget, so that a small gain starts no round.
func (l *Log) moveDue() (below uint32) {
	sh := &l.shared
	if sh.bytes.Load() == 0 || l.journal.err() != nil {
		return 0
	}
	now, old := l.cfg.Now().UnixMilli(), sh.isDue.Swap(false)
	numbers := l.sharedNumbers()
	sh.mu.Lock()
	for _, f := range sh.files {
		old = old || max(now-f.created, f.created-now) >= l.cfg.SegmentAge.Milliseconds()
	}
	size := sh.bytes.Load()
	sh.mu.Unlock()
	if !sh.changed.Swap(false) && !old {
		return 0
	}
	needed, total, pieces := l.countPieces()
	unused := size - total
	if !old && max(size, pieces*leastPiece) < l.cfg.sharedBudget && unused < max(total, l.cfg.sharedBudget/64) {
		return 0
	}
	return l.movable(numbers, needed)
}

func (l *Log) sharedNumbers() []uint32 {
	l.shared.mu.Lock()
	defer l.shared.mu.Unlock()
	return slices.Sorted(maps.Keys(l.shared.files))
}

// movable returns the number below which the disk has room to empty the shared files, or 0. numbers lists the files in
// ascending order, and needed has the space that moving each takes.
func (l *Log) movable(numbers []uint32, needed map[uint32]int64) (below uint32) {
	sh, room := &l.shared, l.roomToMove()
	for _, n := range numbers {
		room -= needed[n]
		if room < 0 {
			sh.changed.Store(true) // the rest must wait for space
			// A closed file without pieces needs no room. Return at least the first number, so that moveAll runs even if it can
			// move nothing: its checkpoint deletes this file.
			if needed[n] == 0 && n < sh.current.Load() {
				below = max(below, numbers[0])
			}
			continue
		}
		below = n + 1
	}
	return below
}

// countPieces returns the disk space that moving each file's pieces takes, and the bytes and the number of all pieces.
func (l *Log) countPieces() (byFile map[uint32]int64, bytes, pieces int64) {
	byFile = map[uint32]int64{}
	for _, r := range l.Replicas() {
		r.mu.Lock()
		overhead := int64(moveOverhead)
		for _, s := range r.segs[len(own(r.segs)):] {
			byFile[s.shared] += s.size() + overhead
			overhead = 0
			bytes, pieces = bytes+s.size(), pieces+1
		}
		r.mu.Unlock()
	}
	return byFile, bytes, pieces
}

// moveAll empties and deletes the shared files below a number. It takes the replicas in the order of
// the files, so it reads each write of them from front to back.
func (l *Log) moveAll(below uint32, stop <-chan struct{}) error {
	l.shared.mu.Lock()
	l.shared.current.Store(max(l.shared.current.Load(), below))
	l.shared.mu.Unlock()
	var held atomic.Bool
	for replicas := range slices.Chunk(l.Replicas(), 4*parallelSyncs) {
		if wait.IsClosed(stop) {
			return errStopped
		}
		// One replica at a time leaves the flusher its turns at the disk. Hurry only if the puts are faster.
		workers := 1
		if l.shared.bytes.Load() >= 2*l.cfg.sharedBudget {
			workers = parallelSyncs
		}
		err := inParallel(workers, replicas, func(r *Replica) error {
			r.files.Lock()
			defer r.files.Unlock()
			if err := l.movePieces(r, below); !errors.Is(err, errHeld) {
				return err
			}
			held.Store(true)
			return nil
		})
		if err != nil {
			return err
		}
	}
	if err := l.saveManifest(); err != nil || !held.Load() {
		return err
	}
	return errHeld
}

// movePieces moves a replica's pieces of the shared files below a number to its own segments. It
// reports what it can't read as damage. The caller holds r.files.
func (l *Log) movePieces(r *Replica, below uint32) error {
	for len(r.firstPieces(below).pieces) > 0 {
		if err := l.truncateFiles(r); err != nil {
			return l.mustNotFail(err)
		}
		if next := r.firstPieces(below); next.settled && len(next.pieces) > 0 {
			if err := l.moveRun(r, next); err != nil && !errors.Is(err, errTruncated) {
				return l.mustNotFail(err)
			}
		}
	}
	return nil
}

// pieceRun holds consecutive pieces for one write to a segment.
type pieceRun struct {
	pieces     []segment
	size       int64 // in the shared files
	batchBytes int64
	gen        uint32
	settled    bool // false if truncateFiles must run first
}

func (r *Replica) firstPieces(below uint32) pieceRun {
	r.mu.Lock()
	defer r.mu.Unlock()
	run := pieceRun{gen: r.gen, settled: !r.truncatePendingLocked()}
	pieces, n := r.segs[len(own(r.segs)):], 0
	for ; n < len(pieces) && pieces[n].shared < below && run.batchBytes < spillChunk && !r.dropped; n++ {
		run.size += pieces[n].size()
		run.batchBytes += int64(pieces[n].batchBytes)
	}
	run.pieces = slices.Clone(pieces[:n])
	return run
}

// batchEnd is the end of an item in a piece.
type batchEnd struct {
	offset stream.Offset
	pos    int64
}

// moveRun moves the batches of the pieces, up to the first gap among them. If the pieces begin with lost
// batches, it only turns those into damage.
func (l *Log) moveRun(r *Replica, from pieceRun) error {
	memory := takeBuffer(int(from.size))
	defer memory.release()
	free := memory.bytes
	// Pieces whose batches are clearly larger than their stored size have blocks, and must be compressed again to fit on the
	// disk.
	run := spillRun{gen: from.gen, moved: &batchEnd{offset: from.pieces[0].base}, wasCompressed: from.batchBytes > from.size+from.size/leastGain}
	for _, s := range from.pieces {
		if s.base != run.moved.offset {
			break
		}
		lost, err := l.readPiece(r.key, s, free[:s.size()], &run)
		if err != nil {
			return err
		}
		if lost != nil && len(run.batches) == 0 {
			return l.losePiece(r, s, from.gen, *lost)
		}
		if lost != nil {
			break
		}
		free = free[s.size():]
	}
	l.shared.changed.Store(true)
	return l.writeRun(r, run)
}

// readPiece reads a piece into memory, and adds its batches to a run. It stops at the first lost range and returns it, with the
// file position after that range in Corruption.Pos.
func (l *Log) readPiece(key stream.ReplicaKey, s segment, memory []byte, run *spillRun) (*Corruption, error) {
	f, err := l.cache.get(key, s)
	if err != nil {
		if lost := l.openCorruption(key, s, err); lost != nil {
			return &lost[0], nil
		}
		return nil, err
	}
	defer l.cache.release(f)
	sc := newScanner(l.io.File(f.file, iosched.Flush), key, s)
	sc.buf, sc.reuse = memory[:0], true
	sc.load(sc.pos, len(memory)) // the whole piece, so the steps read nothing more
	sc.reuse = false
	for sc.next < s.end {
		step := sc.step()
		if step.lost.Start < step.lost.End {
			lost := l.lostIn(key, s, step)
			return &lost, nil
		}
		run.batches, run.size = append(run.batches, step.batch), run.size+int64(len(step.batch))
		*run.moved = batchEnd{sc.next, sc.pos}
	}
	return nil, nil
}

// losePiece records the damage at the start of the replica's first piece, and removes that part. If the
// records may still be there, the piece stays (I27).
func (l *Log) losePiece(r *Replica, s segment, gen uint32, lost Corruption) error {
	if !r.unchanged(gen, s) {
		return errTruncated
	}
	l.foundCorruption(r, []Corruption{lost})
	if r.mayReturn(lost) {
		return errHeld
	}
	l.shared.corrupt.Store(s.shared, nil)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.gen == gen {
		r.dropPiecesLocked(batchEnd{lost.Range.End, lost.Pos})
	}
	return nil
}

// dropPiecesLocked removes the part of the replica's pieces that is before a place.
func (r *Replica) dropPiecesLocked(to batchEnd) {
	first := len(own(r.segs))
	n := first
	for n < len(r.segs) && r.segs[n].end <= to.offset {
		n++
	}
	if n < len(r.segs) && r.segs[n].base < to.offset {
		r.segs[n].base = to.offset
		r.segs[n].narrow(extent{to.pos, r.segs[n].bytes})
	}
	r.segs = slices.Concat(r.segs[:first], r.segs[n:])
}
