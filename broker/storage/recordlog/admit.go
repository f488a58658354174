package recordlog

import (
	"context"
	"slices"
	"time"

	"shardstream/internal/wait"
	"shardstream/stream"
)

// gate queues the callers of Admit in arrival order, so that small appends cannot starve a large
// append. journal.mu guards the gate.
type gate struct {
	// admitted estimates the bytes that passed Admit and have not reached Append. Each frame resets
	// the estimate, because an admitted caller need not append.
	admitted int64
	queue    []*admission
}

// admission is a waiting call of Admit.
type admission struct {
	bytes int64
	in    chan struct{} // closed when the caller may continue
}

// Admit waits until the log has room for the given number of bytes. It waits for a second, or for half
// of the time until ctx's deadline if that is longer, because a flush takes seconds on a saturated disk.
// Callers that can block should call Admit before Append, which never blocks and fails at twice Admit's limit.
//
// Kinds: DiskFull, Throttled (timeout, or the context ended), Unavailable
// (closed), Internal (the disk failed).
func (l *Log) Admit(ctx context.Context, bytes int) error {
	const where = "recordlog.Admit"
	if l.DiskFull() {
		return stream.Errorf(stream.DiskFull, where, "free space is below the disk reserve")
	}
	j := l.journal
	j.mu.Lock()
	if err := j.refusalLocked(); err != nil {
		j.mu.Unlock()
		return err
	}
	if j.admitNowLocked(int64(bytes)) {
		j.mu.Unlock()
		return nil
	}
	a := &admission{bytes: int64(bytes), in: make(chan struct{})}
	j.gate.queue = append(j.gate.queue, a)
	if j.pendingBytes == 0 {
		// The writer admits waiters only after a frame, so wake an idle writer with a barrier.
		j.addLocked(&op{done: func(error) {}})
		wait.Wake(j.wake)
	}
	j.mu.Unlock()
	l.wakeFlusher()
	limit := l.cfg.admitWait
	if deadline, ok := ctx.Deadline(); ok {
		limit = max(limit, time.Until(deadline)/2)
	}
	cause := "timed out"
	select {
	case <-a.in:
		return j.admitted()
	case <-time.After(limit):
	case <-ctx.Done():
		cause = ctx.Err().Error()
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if i := slices.Index(j.gate.queue, a); i >= 0 {
		j.gate.queue = slices.Delete(j.gate.queue, i, i+1)
		j.admitLocked() // smaller appends later in the queue may fit
		l.counters.throttled.Add(1)
		return stream.Errorf(stream.Throttled, where, "%d bytes wait for the disk: %s", j.pendingBytes, cause)
	}
	return j.refusalLocked()
}

// TryAdmit is like Admit, but never waits. If it returns false, call Admit.
func (l *Log) TryAdmit(bytes int) bool {
	if l.DiskFull() {
		return false
	}
	j := l.journal
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.refusalLocked() == nil && j.admitNowLocked(int64(bytes))
}

func (j *journal) admitNowLocked(bytes int64) bool {
	if len(j.gate.queue) > 0 || !j.fitsLocked(bytes) {
		return false
	}
	j.gate.admitted += bytes
	return true
}

// admitted returns the result of Admit for a waiter that was woken. admitLocked also wakes the waiters of a failed or closing
// journal.
func (j *journal) admitted() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.refusalLocked()
}

// fitsLocked reports whether the log has room for an append of the given size. An append may exceed
// Config.inFlight if no other append is pending.
func (j *journal) fitsLocked(bytes int64) bool {
	under := j.pendingBytes + j.gate.admitted
	return (under == 0 || under+bytes <= j.log.cfg.inFlight) && j.log.recentHasRoom() && j.hasRoomLocked()
}

// hasRoomLocked reports whether the journal is within its budget. Up to two files are always
// allowed, because a checkpoint may be unable to free more.
func (j *journal) hasRoomLocked() bool {
	return len(j.files) <= 2 || j.liveBytesLocked() <= j.log.cfg.JournalBudget
}

// overloadedLocked returns a Throttled error if an append exceeds the hard limits. These also apply to followers, which do not
// call Admit. Each is Config.inFlight above the corresponding limit of Admit, which leaves room for the appends that Admit has
// let through.
func (j *journal) overloadedLocked(bytes int64) error {
	l := j.log
	if (j.pendingBytes == 0 || j.pendingBytes+bytes <= 2*l.cfg.inFlight) && l.unspilled.Load() <= l.recentBound()+l.cfg.inFlight {
		return nil
	}
	l.counters.throttled.Add(1)
	l.wakeFlusher()
	return stream.Errorf(stream.Throttled, "recordlog.Append", "%d bytes wait for the disk", j.pendingBytes)
}

// admitLocked wakes the leading waiters that fit now. It wakes all waiters if
// the journal has failed or is closing.
func (j *journal) admitLocked() {
	n := 0
	for n < len(j.gate.queue) && (j.failed != nil || j.closing || j.fitsLocked(j.gate.queue[n].bytes)) {
		j.gate.admitted += j.gate.queue[n].bytes
		close(j.gate.queue[n].in)
		n++
	}
	j.gate.queue = slices.Delete(j.gate.queue, 0, n)
}

// admitWaiting wakes the waiters that fit after the flusher has freed memory.
func (j *journal) admitWaiting() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.admitLocked()
}

// recentBound returns the size of all unflushed tails above which Admit makes callers wait.
func (l *Log) recentBound() int64 { return max(l.cfg.TailCache, 1<<20) }

// recentHasRoom reports whether the unspilled batches are within their memory
// limit.
func (l *Log) recentHasRoom() bool { return l.unspilled.Load() <= l.recentBound() }
