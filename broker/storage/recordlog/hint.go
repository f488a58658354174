package recordlog

import (
	"time"

	"shardstream/stream"
)

// The stored high watermark is only a hint. It shortens a new leader's wait, and lets a replica
// refuse to cut committed records (I7). SetHW wakes nobody: a later frame, a checkpoint or Close
// stores the hint.

// maxHints limits the number of high watermarks in one frame.
const maxHints = 128

// lateHints is how long an idle journal waits after its empty frame before it looks for hints once more. A follower learns the
// high watermark of the last put only after that frame. After a crash, the stored value proves which records were committed
// (I29).
const lateHints = 100 * time.Millisecond

// SetHW raises the high watermark to o. Only a cut or Restart lowers the high watermark.
func (r *Replica) SetHW(o stream.Offset) {
	r.mu.Lock()
	if o <= r.hw || r.dropped {
		r.mu.Unlock()
		return
	}
	r.hw = o
	queue := !r.hinted
	r.hinted = true
	r.mu.Unlock()
	if queue {
		r.log.queueMu.Lock()
		r.log.hintQueue = append(r.log.hintQueue, r)
		r.log.queueMu.Unlock()
	}
}

// HW returns the known high watermark, at most DurableEnd. After Open, it
// returns the last value that reached the disk.
func (r *Replica) HW() stream.Offset {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.hwLocked()
}

func (r *Replica) hwLocked() stream.Offset { return max(r.start, min(r.hw, r.durable)) }

func (l *Log) hasHints() bool {
	l.queueMu.Lock()
	defer l.queueMu.Unlock()
	return len(l.hintQueue) > 0
}

// addHints puts high watermarks into the frame that is about to be written.
func (j *journal) addHints() {
	l := j.log
	l.queueMu.Lock()
	n := min(len(l.hintQueue), maxHints)
	rs := append(j.hints[:0], l.hintQueue[:n]...)
	rest := copy(l.hintQueue, l.hintQueue[n:])
	clear(l.hintQueue[rest:])
	l.hintQueue = l.hintQueue[:rest]
	l.queueMu.Unlock()
	for _, r := range rs {
		r.mu.Lock()
		r.hinted = false
		if hw := min(r.hw, r.durable); hw > r.start && !r.dropped {
			// Push under the lock, so that the journal and memory order the high
			// watermark and a concurrent cut in the same way.
			j.pushQuietly(op{key: r.key, typ: entryHW, base: hw})
		}
		r.mu.Unlock()
	}
	clear(rs)
	j.hints = rs[:0]
}

// hintsOnly reports whether the frame holds only high watermarks and barriers.
func (f *frameBuf) hintsOnly() bool {
	for i := range f.ops {
		if t := f.ops[i].typ; t != entryHW && t != 0 {
			return false
		}
	}
	return true
}
