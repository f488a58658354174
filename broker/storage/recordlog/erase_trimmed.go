package recordlog

import (
	"errors"

	"shardstream/broker/storage/recordlog/iosched"
)

// A trim deletes only whole segments. To erase the trimmed batches of the segment in which a replica starts, the mover
// rewrites that segment without them (rewrite.go).

// EraseTrimmed schedules an erasure (purge.go) that also removes a replica's trimmed batches from the disk. The log remembers
// only the replica of the last call. That replica must be small, because its first segment is copied, and its start must be a
// batch boundary. The request is not durable, and a lazy log (Config.Lazy) ignores it.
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
	start, gen, dropped, isSettled := r.start, r.gen, r.dropped, r.isSettledLocked()
	r.mu.Unlock()
	if dropped || !found || old.base >= start {
		return nil
	}
	if !isSettled {
		return errors.New("the ledger is being truncated, or has corruption")
	}
	w := rewrite{replica: r, old: old, gen: gen, class: iosched.Flush}
	if err := w.create(start); err != nil {
		return err
	}
	return w.finish(w.copy(func() error { return nil }))
}
