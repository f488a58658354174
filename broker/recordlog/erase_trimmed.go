package recordlog

import (
	"context"
	"errors"
	"io/fs"
	"slices"

	"shardstream/broker/recordlog/iosched"
	"shardstream/broker/recordlog/vfs"
	"shardstream/stream"
)

// A trim deletes only whole segments. To erase the trimmed batches of the segment in which a replica starts, the mover copies
// the other batches to a new segment. It deletes the old file once a durable manifest lists the new one.

// EraseTrimmed makes the next erasure include the batches that a replica has trimmed. It is for one small replica, whose start
// is at a batch boundary. The request is not durable, and a lazy log ignores it.
func (l *Log) EraseTrimmed(r *Replica) {
	if !l.cfg.Lazy {
		l.purges.trimmed.Store(r)
		l.purges.asked.Add(1)
	}
}

// splitAtStart replaces the segment in which the replica starts, if that segment has trimmed batches.
func (l *Log) splitAtStart(r *Replica) error {
	r.files.Lock()
	defer r.files.Unlock()
	if err := l.flushFiles(r); err != nil {
		return err
	}
	r.mu.Lock()
	old, found := r.segmentAtLocked(r.start)
	start, gen, dropped := r.start, r.gen, r.dropped
	settled := !r.dirty && !r.truncatePendingLocked() && len(r.corruption) == 0
	r.mu.Unlock()
	if dropped || !found || old.base >= start {
		return nil
	}
	if !settled {
		return errors.New("the ledger is being truncated, or has corruption")
	}
	next, err := l.copyFrom(r.key, old, start)
	if err == nil && !r.replaceSegment(old, next, gen) {
		err = errTruncated
	}
	if err != nil {
		_ = l.discard(l.segmentPath(r.key, start)) // on failure, the next Open deletes the file
		return err
	}
	l.purges.superseded = append(l.purges.superseded, old.id(r.key))
	return nil
}

// copyFrom writes the batches of a segment from an offset on to a new, durable segment. The copy is sealed with an empty
// index, which readers fill.
func (l *Log) copyFrom(key stream.ReplicaKey, old segment, from stream.Offset) (_ segment, err error) {
	next := old
	next.base, next.sealed = from, true
	content := make([]byte, pageSize, roundUp(old.bytes))
	segmentHeader(content, key, from, next.created)
	for at := from; at < old.end; {
		batches, corruption, err := l.readSegment(readOptions{ctx: context.Background(), class: iosched.Flush}, key, old, at, old.end, spillChunk)
		if err != nil {
			return next, err
		}
		if len(corruption) > 0 || len(batches) == 0 || batches[0].Base() != at {
			return next, errors.New("the ledger's first segment lacks entries")
		}
		if at == from {
			next.firstMs = batches[0].Arrival()
		}
		for _, b := range batches {
			content, at = append(content, b...), b.End()
		}
	}
	next.bytes = int64(len(content))
	content = append(content, make([]byte, roundUp(next.bytes)-next.bytes)...)
	content = append(content, index{}.encode()...)

	f, err := l.fs.Open(l.segmentPath(key, from), vfs.Create|vfs.Write)
	if err != nil {
		return next, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	l.cache.forget(next.id(key))
	l.syncLater(l.replicaDir(key))
	if _, err := f.WriteAt(content, 0); err != nil {
		return next, err
	}
	return next, f.Sync()
}

// replaceSegment reports false if a truncation or a drop has intervened. The caller holds r.files.
func (r *Replica) replaceSegment(old, next segment, gen uint32) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	i := slices.Index(r.segs, old)
	if r.dropped || r.gen != gen || i < 0 {
		return false
	}
	r.segs[i] = next
	if r.lastOwnLocked().base == next.base {
		r.synced = next
	}
	for j := range r.recent {
		if r.recent[j].end <= next.end {
			r.recent[j].pos = 0 // it was a position in the old file
		}
	}
	return true
}

// deleteSuperseded deletes the replaced segments. A checkpoint must have followed their replacement.
func (l *Log) deleteSuperseded() error {
	for _, id := range l.purges.superseded {
		l.cache.forget(id)
		if err := l.discard(l.segmentPath(id.key, id.base)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	l.purges.superseded = nil
	return nil
}
