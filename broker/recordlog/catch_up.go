package recordlog

import (
	"context"
	"time"

	"shardstream/broker/recordlog/iosched"
	"shardstream/internal/wait"
)

const (
	// A slice of catch-up waits for the flusher in steps of flushPause, but at most for maxFlushWait, so that it can't starve.
	flushPause   = 2 * time.Millisecond
	maxFlushWait = 200 * time.Millisecond
)

// CatchUpSlice returns about how many bytes to append with one call of AdmitCatchUp.
func (l *Log) CatchUpSlice() int { return l.io.Slice(iosched.CatchUp) }

// AdmitCatchUp waits until the disk has room for a follower's old batches, which share the journal with live batches.
// The caller must call appended once it has appended them. They count as background I/O until they are durable.
func (l *Log) AdmitCatchUp(ctx context.Context, bytes int) (appended func()) {
	// Each byte needs a flush too. If catch-up outran the flusher, flushes would become urgent, and delay the journal.
	for began := time.Now(); l.isFlushBehind() && time.Since(began) < maxFlushWait; {
		if wait.For(ctx, flushPause) != nil {
			break
		}
	}
	done := l.io.Admit(iosched.CatchUp, bytes)
	return func() {
		if _, err := l.journal.push(op{done: func(error) { done() }}); err != nil {
			done()
		}
	}
}
