// Package logqueue keeps a slow or stalled log destination from blocking a server. Lines wait in a bounded queue, which
// drops and counts the lines that do not fit. The audit log uses a Queue, and a server's stdout and stderr each use a Writer.
package logqueue

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"shardstream/internal/wait"
)

// reportEvery is the minimum time between two lines about dropped lines.
const reportEvery = 10 * time.Second

// Kind is a class of lines. Each kind has its own capacity, so that a flood of one kind can't push out the others.
type Kind string

// Dropped is the kind of the lines that Config.Report returns.
const Dropped Kind = "dropped"

// Line is a queued line.
type Line struct {
	Kind Kind
	Text []byte
}

// Sink stores lines, each of which ends with a newline. It returns how many leading lines it has
// stored, and an error if those are not all. The next call then has exactly the remaining lines.
type Sink func(ctx context.Context, lines [][]byte) (int, error)

// Config configures a Queue. The queue holds its lock while it calls Size, OnDrop and Report.
type Config struct {
	Sink     Sink
	MaxBatch int           // lines in one call of Sink
	Interval time.Duration // the pause after a failed or incomplete batch

	Capacity int // for each kind, in the unit of Size
	Size     func(line []byte) int

	OnDrop func(Kind)
	Report func(dropped map[Kind]int) []byte // returns the line about dropped lines; nil: no such lines
}

// Queue passes lines to a sink in the background, in order. It is safe for concurrent use.
type Queue struct {
	cfg                 Config
	abort               context.CancelFunc
	wake, closing, done chan struct{}

	mu       sync.Mutex
	lines    []Line        // includes the lines that the sink is writing
	emptied  chan struct{} // closed while lines is empty
	used     map[Kind]int
	dropped  map[Kind]int // since reported
	reported time.Time
}

// Start returns a queue that writes until Close.
func Start(cfg Config) *Queue {
	ctx, abort := context.WithCancel(context.Background())
	q := &Queue{
		cfg: cfg, abort: abort, wake: make(chan struct{}, 1), closing: make(chan struct{}), done: make(chan struct{}),
		emptied: make(chan struct{}), used: make(map[Kind]int), dropped: make(map[Kind]int),
	}
	close(q.emptied)
	go q.run(ctx)
	return q
}

// Add queues a line, or drops it if its kind has reached the capacity. The caller must not change text afterwards.
func (q *Queue) Add(kind Kind, text []byte) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.used[kind] < q.cfg.Capacity {
		q.appendLocked(kind, text)
	} else {
		q.dropLocked(kind)
	}
}

// IsFull reports whether Add would drop a line of this kind.
func (q *Queue) IsFull(kind Kind) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.used[kind] >= q.cfg.Capacity
}

func (q *Queue) appendLocked(kind Kind, text []byte) {
	if len(q.lines) == 0 {
		q.emptied = make(chan struct{})
	}
	q.lines = append(q.lines, Line{kind, text})
	q.used[kind] += q.cfg.Size(text)
}

// Drop counts a line that the caller has dropped.
func (q *Queue) Drop(kind Kind) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.dropLocked(kind)
}

func (q *Queue) dropLocked(kind Kind) {
	q.dropped[kind]++
	q.cfg.OnDrop(kind)
}

// dropBacklog drops the queued lines of a kind, except those that the sink may be writing.
func (q *Queue) dropBacklog(kind Kind) {
	q.mu.Lock()
	defer q.mu.Unlock()
	kept := q.lines[:0]
	for i, line := range q.lines {
		if i < q.cfg.MaxBatch || line.Kind != kind {
			kept = append(kept, line)
			continue
		}
		q.used[kind] -= q.cfg.Size(line.Text)
		q.dropLocked(kind)
	}
	q.lines = kept
}

func (q *Queue) isEmpty() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.lines) == 0
}

func (q *Queue) run(ctx context.Context) {
	defer close(q.done)
	var batch [][]byte
	closing := q.closing // nil after Close
	for ctx.Err() == nil {
		if len(batch) == 0 {
			batch = q.next(closing == nil)
		}
		if len(batch) > 0 {
			n, err := q.cfg.Sink(ctx, batch)
			batch = batch[n:]
			q.remove(n)
			if err == nil && (n == q.cfg.MaxBatch || closing == nil) {
				continue
			}
		} else if closing == nil {
			return
		}
		select {
		case <-time.After(q.cfg.Interval):
		case <-q.wake:
		case <-closing:
			closing = nil
		case <-ctx.Done():
		}
	}
}

// next returns the oldest lines. It first queues a line about dropped lines, if one is due.
func (q *Queue) next(closing bool) (batch [][]byte) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.cfg.Report != nil && len(q.dropped) > 0 && (closing || time.Since(q.reported) >= reportEvery) {
		q.appendLocked(Dropped, q.cfg.Report(q.dropped))
		q.reported = time.Now()
		clear(q.dropped)
	}
	for _, line := range q.lines[:min(len(q.lines), q.cfg.MaxBatch)] {
		batch = append(batch, line.Text)
	}
	return batch
}

func (q *Queue) remove(n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, line := range q.lines[:n] {
		q.used[line.Kind] -= q.cfg.Size(line.Text)
	}
	clear(q.lines[:n])
	q.lines = q.lines[n:]
	if len(q.lines) == 0 {
		close(q.emptied)
	}
}

// flush starts writing at once, and waits until the queue is empty, at most for timeout.
func (q *Queue) flush(timeout time.Duration) {
	q.mu.Lock()
	emptied := q.emptied
	q.mu.Unlock()
	wait.Wake(q.wake)
	if timeout <= 0 {
		return
	}
	select {
	case <-emptied:
	case <-time.After(timeout):
	}
}

// Close writes the queued lines, and must be called only once. If that takes longer than timeout, Close returns the remaining
// lines and the unreported drops. It does not wait for the sink then, because a write to a pipe can't be canceled.
func (q *Queue) Close(timeout time.Duration) (unwritten []Line, dropped map[Kind]int) {
	defer q.abort()
	close(q.closing)
	select {
	case <-q.done:
		return nil, nil
	case <-time.After(timeout):
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	return slices.Clone(q.lines), maps.Clone(q.dropped)
}
