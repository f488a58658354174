package recordlog

import (
	"context"
	"errors"
	"io/fs"
	"slices"

	"shardstream/broker/storage/recordlog/iosched"
	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/stream"
)

// A rewrite replaces a segment with a copy: to compress it (compress.go), or to leave out trimmed batches (erase_trimmed.go).
// The copy has another name, and is durable before the replica lists it. The old file is then superseded. It stays until
// a durable manifest lists the copy, so a start finds whichever file its manifest has, and deletes the other one.

// rewriteChunk is about how many bytes of batches a rewrite handles at a time.
const rewriteChunk = 1 << 20

var (
	errIncomplete = errors.New("a segment lacks some of its batches")
	errUnreadable = errors.New("a segment can't be read now")
)

type rewrite struct {
	replica  *Replica
	old      segment
	gen      uint32 // of the replica when it had old
	class    iosched.Class
	compress bool

	next segment  // the copy; set by create, and completed by copy
	file vfs.File // of next, from create until copy ends
}

// supersededFile is the file of a replaced segment, which the manifest on the disk may still list.
type supersededFile struct {
	replica *Replica
	id      segID
}

// isSettledLocked reports whether the replica's segments describe their files, and have no known fault.
func (r *Replica) isSettledLocked() bool {
	isTruncating := r.beforeTruncation != nil || r.gen != r.durableGen
	return !r.dropped && !isTruncating && len(r.corruption)+len(r.unreadableRanges) == 0
}

// isCurrentLocked reports whether the replica still has the old segment, unchanged.
func (w *rewrite) isCurrentLocked() bool {
	r := w.replica
	return !r.dropped && r.gen == w.gen && slices.Contains(r.segs, w.old)
}

func (w *rewrite) isCurrent() bool {
	w.replica.mu.Lock()
	defer w.replica.mu.Unlock()
	return w.isCurrentLocked()
}

// create creates the file for the batches from an offset on. The caller holds Replica.files.
func (w *rewrite) create(from stream.Offset) (err error) {
	r := w.replica
	if !w.isCurrent() {
		return errTruncated
	}
	w.next = segment{base: from, end: from, pos: pageSize, bytes: pageSize, created: w.old.created, sealed: w.old.sealed}
	// A file's name has its first offset and its version. With another first offset, the name differs already.
	if from == w.old.base {
		w.next.version = w.old.version + 1
	}
	w.file, err = r.log.createSegmentFile(w.next.id(r.key), vfs.Direct)
	return err
}

// copy fills the new file, syncs it and closes it. It calls pause after each chunk, and stops at its error.
func (w *rewrite) copy(pause func() error) (err error) {
	defer func() { err = errors.Join(err, w.file.Close()) }()
	l := w.replica.log
	file := l.io.File(w.file, w.class)
	var x segIndex
	for w.next.end < w.old.end {
		if err := w.copyChunk(file, &x); err != nil {
			return err
		}
		if err := pause(); err != nil {
			return err
		}
	}
	if _, err := file.WriteAt(firstPage(w.replica.key, w.next, x.idx), 0); err != nil {
		return err
	}
	if w.next.sealed {
		entries := x.idx.encode()
		pages := alignedBuffer(int(roundUp(int64(len(entries)))))
		copy(pages, entries)
		if _, err := file.WriteAt(pages, roundUp(w.next.bytes)); err != nil {
			return err
		}
	}
	return file.Sync()
}

func (w *rewrite) copyChunk(file vfs.File, x *segIndex) error {
	batches, err := w.read(w.next.end, rewriteChunk)
	if err != nil {
		return err
	}
	if batches[0].Base() != w.next.end {
		return errIncomplete
	}
	if w.next.end == w.next.base {
		w.next.firstMs = batches[0].Arrival()
	}
	memory := takeBuffer(int(roundUp(sizeOf(batches))))
	defer memory.release()
	e := w.replica.log.encode(memory.bytes[:0], batches, w.next.batchBytes, w.compress)
	at := roundUp(w.next.bytes)
	w.next.extend(x, batches, e, at)
	_, err = file.WriteAt(e.padded(), at)
	return err
}

// read returns about size bytes of consecutive batches of the old segment, from the one with an offset on. It reports
// the corruption that it meets.
func (w *rewrite) read(from stream.Offset, size int64) (all []stream.Batch, _ error) {
	r := w.replica
	options := readOptions{ctx: context.Background(), class: w.class}
	for from < w.old.end && size > 0 {
		batches, lost, err := r.log.readSegment(options, r.key, w.old, from, w.old.end, int(size))
		if !w.isCurrent() {
			return nil, errTruncated
		}
		if doubted := r.log.foundCorruption(r, lost); doubted != nil || err != nil {
			return nil, errUnreadable
		}
		if len(lost) > 0 || len(batches) == 0 {
			return nil, errIncomplete
		}
		all = append(all, batches...)
		from = batches[len(batches)-1].End()
		size -= sizeOf(batches)
	}
	return all, nil
}

// finish makes the copy the replica's segment. If it can't, or if copyErr is set, it deletes the copy, and returns why.
// The caller holds Replica.files.
func (w *rewrite) finish(copyErr error) error {
	r, err := w.replica, copyErr
	if err == nil && !w.replace() {
		err = errTruncated
	}
	if err != nil && !r.deleted.Load() { // a new replica may have the directory of a deleted one
		_ = r.log.discard(r.log.pathOf(r.key, w.next)) // on failure, the next Open deletes the file
	}
	return err
}

// replace reports false if a flush, a trim, a truncation or a drop has intervened.
func (w *rewrite) replace() bool {
	r := w.replica
	r.mu.Lock()
	defer r.mu.Unlock()
	if !w.isCurrentLocked() {
		return false
	}
	r.segs[slices.Index(r.segs, w.old)] = w.next
	// The copy is synced and has no surplus bytes, so the last segment needs neither a sync nor a truncation.
	if r.lastOwnLocked().base == w.next.base {
		r.synced, r.overlong = w.next, 0
		r.dirty, r.dirtyFile = false, 0
	}
	for i := r.recentAt(w.old.base); i < len(r.recent) && r.recent[i].end <= w.old.end; i++ {
		r.recent[i].pos = 0 // it was a position in the old file
	}
	r.log.queueMu.Lock()
	defer r.log.queueMu.Unlock()
	r.log.superseded = append(r.log.superseded, &supersededFile{r, w.old.id(r.key)})
	return true
}

// supersededNow returns the files that have been superseded so far. A manifest whose snapshot begins after this call lists none
// of them, so they can be deleted once that manifest is durable.
func (l *Log) supersededNow() []*supersededFile {
	l.queueMu.Lock()
	defer l.queueMu.Unlock()
	return slices.Clone(l.superseded)
}

// forgetSuperseded removes files from the list of superseded ones, and reports whether it had any of them.
func (l *Log) forgetSuperseded(matches func(*supersededFile) bool) bool {
	l.queueMu.Lock()
	defer l.queueMu.Unlock()
	before := len(l.superseded)
	l.superseded = slices.DeleteFunc(l.superseded, matches)
	return len(l.superseded) < before
}

// deleteSuperseded deletes a file that the durable manifest does not list, unless a new segment has taken its name.
func (l *Log) deleteSuperseded(old *supersededFile) error {
	old.replica.files.Lock()
	defer old.replica.files.Unlock()
	if !l.forgetSuperseded(func(f *supersededFile) bool { return f == old }) {
		return nil
	}
	defer l.cache.forget(old.id)
	if old.replica.deleted.Load() { // the file has gone with its directory, but may still be open
		return nil
	}
	if err := l.discard(old.id.path(l.cfg.Dir)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
