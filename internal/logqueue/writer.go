package logqueue

import (
	"bytes"
	"context"
	"io"
	"sync"
	"sync/atomic"
	"time"
)

const (
	writerCapacity = 4 << 20 // bytes
	// All writes together wait for at most maxWait in each waitPeriod.
	maxWait, waitPeriod = 100 * time.Millisecond, 10 * time.Second
	// Close waits drainTimeout for the queued lines, and then fatalTimeout for a fatal error.
	drainTimeout, fatalTimeout = 2 * time.Second, 5 * time.Second

	ordinary, fatal Kind = "ordinary", "fatal"
)

// Writer puts a Queue in front of a server's stdout or stderr. Each write counts as one line, and is passed on or dropped whole.
//
// While the destination keeps up, Write returns after the line is written. So a panic or a SIGKILL loses no line, and stdout
// and stderr stay in order.
type Writer struct {
	queue   *Queue
	dropped atomic.Int64

	mu          sync.Mutex
	periodStart time.Time
	waited      time.Duration // since periodStart
}

// NewWriter returns a writer that the caller must close. report returns the line about dropped lines, and may be nil.
func NewWriter(to io.Writer, report func(dropped int) []byte) *Writer {
	w := new(Writer)
	cfg := Config{
		Sink: func(_ context.Context, lines [][]byte) (int, error) {
			if _, err := to.Write(lines[0]); err != nil {
				w.dropped.Add(1) // no retry, because a closed pipe would delay every exit
			}
			return 1, nil
		},
		MaxBatch: 1,
		Interval: reportEvery,
		Capacity: writerCapacity,
		Size:     func(line []byte) int { return len(line) },
		OnDrop:   func(Kind) { w.dropped.Add(1) },
	}
	if report != nil {
		cfg.Report = func(dropped map[Kind]int) []byte { return report(dropped[ordinary]) }
	}
	w.queue = Start(cfg)
	return w
}

// Write never fails.
func (w *Writer) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	began := time.Now()
	if began.Sub(w.periodStart) >= waitPeriod {
		w.periodStart, w.waited = began, 0
	}
	// Wait for the line to be written only if the destination has kept up so far. Behind a backlog, only queue it.
	var timeout time.Duration
	if w.queue.isEmpty() {
		timeout = maxWait - w.waited
	}
	w.queue.Add(ordinary, bytes.Clone(line))
	w.queue.flush(timeout)
	w.waited += time.Since(began)
	return len(line), nil
}

// Dropped returns the number of lines that did not fit in the queue, or whose write failed.
func (w *Writer) Dropped() int64 { return w.dropped.Load() }

// Close writes the queued lines and then fatalError, which may be empty. If the destination is slow, fatalError takes
// the place of the queued lines. Close returns within seconds even if the destination accepts nothing.
func (w *Writer) Close(fatalError []byte) {
	if len(fatalError) == 0 {
		w.queue.Close(drainTimeout)
		return
	}
	w.queue.Add(fatal, fatalError)
	w.queue.flush(drainTimeout)
	w.queue.dropBacklog(ordinary)
	w.queue.Close(fatalTimeout)
}
