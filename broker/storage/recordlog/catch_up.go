package recordlog

import (
	"context"
	"time"

	"shardstream/broker/storage/recordlog/iosched"
	"shardstream/internal/wait"
)

// A follower that is behind its leader appends the old batches in slices. They go through the journal like live batches, but
// must not delay those, so each slice first waits for the I/O scheduler.

const (
	// A slice of catch-up waits for the flusher in steps of flushPause. So that it can't starve, it waits at most for
	// maxFlushWait, or for saturatedFlushWait if puts alone keep the flusher behind.
	flushPause         = 2 * time.Millisecond
	maxFlushWait       = time.Second
	saturatedFlushWait = 200 * time.Millisecond
)

// CatchUpSlice returns about how many bytes to append with one call of AdmitCatchUp. The scheduler counts bytes on the disk, so
// a slice is larger while the journal compresses the batches (journal_blocks.go).
func (l *Log) CatchUpSlice() int {
	return l.io.Slice(iosched.CatchUp) * 100 / l.journal.catchUp.storedPercent()
}

// AdmitCatchUp waits until the disk has room for a follower's old batches, which share the journal with live batches.
// The caller must call appended once it has appended them. They count as background I/O until they are durable.
func (l *Log) AdmitCatchUp(ctx context.Context, bytes int) (appended func()) {
	// Each byte needs a flush too. If catch-up outran the flusher, flushes would become urgent, and delay the journal.
	limit := maxFlushWait
	if l.io.SharesByBytes() {
		limit = saturatedFlushWait
	}
	for began := time.Now(); l.isFlushBehind() && time.Since(began) < limit; {
		if wait.For(ctx, flushPause) != nil {
			break
		}
	}
	meter := &l.journal.catchUp
	release := l.io.Admit(iosched.CatchUp, bytes*meter.storedPercent()/100)
	meter.admitted.Add(int64(bytes))
	meter.slices.Add(1)
	done := func() {
		meter.slices.Add(-1)
		release()
	}
	return func() {
		// An op without a type is a barrier, so its callback runs when the slice is durable.
		if _, err := l.journal.push(op{done: func(error) { done() }}); err != nil {
			done()
		}
	}
}
