// Package audit writes a gateway's audit log, one JSON object per line. Requests never wait for it:
// if lines come too fast or the sink fails for too long, the log drops lines and counts them.
package audit

import (
	"context"
	"encoding/json"
	"log/slog"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"shardstream/internal/throttle"
)

// Event is the kind of a line. Each kind has its own rate and its own room in the queue, so that
// a flood of one kind can't push out the others.
type Event string

const (
	Change          Event = "change"          // a control operation that has changed something, or may have
	Control         Event = "control"         // any other control operation
	Refused         Event = "refused"         // a put or read that failed
	Unauthenticated Event = "unauthenticated" // a request without a valid signature, or a replay
	Search          Event = "search"          // a search has begun or goes on
	KeyUsed         Event = "key-used"
)

// rates limits the lines of each proven access key. All other callers share one rate.
var rates = map[Event]throttle.Rate{
	Control:         {PerSecond: 50, Burst: 2000},
	Search:          {PerSecond: 50, Burst: 2000},
	Refused:         {PerSecond: 2, Burst: 200},
	Unauthenticated: {PerSecond: 2, Burst: 200},
}

const (
	maxQueued = 10_000 // lines of one Event
	maxBatch  = 500    // lines; the limit of PutRecords
	maxField  = 600    // bytes
	// writeEvery is also the pause after a failed write.
	writeEvery  = 200 * time.Millisecond
	reportEvery = 10 * time.Second // least time between two lines about dropped lines
)

// Line is described in docs/audit.md. The log sets Time, Event and Gateway.
type Line struct {
	Time      string        `json:"time"`
	Event     Event         `json:"event"`
	Gateway   string        `json:"gateway,omitempty"`
	Request   string        `json:"request,omitempty"`
	Key       string        `json:"key,omitempty"`
	Proven    *bool         `json:"proven,omitempty"`
	User      string        `json:"user,omitempty"`
	Subject   string        `json:"subject,omitempty"`
	Issued    string        `json:"issued,omitempty"`
	Address   string        `json:"address,omitempty"`
	Operation string        `json:"operation,omitempty"`
	Resource  string        `json:"resource,omitempty"`
	Outcome   string        `json:"outcome,omitempty"`
	Dropped   map[Event]int `json:"dropped,omitempty"`
}

// Sink stores lines, each of which ends with a newline. It returns how many leading lines it has
// stored, and an error if those are not all. The next call then has exactly the remaining lines.
type Sink func(ctx context.Context, lines [][]byte) (int, error)

type Config struct {
	Sink    Sink
	Gateway string
	Now     func() time.Time // the time in the lines
	Logger  *slog.Logger
	Dropped *prometheus.CounterVec // by Event
}

type Log struct {
	cfg           Config
	started       time.Time
	abort         context.CancelFunc
	closing, done chan struct{}
	closeOnce     sync.Once

	mu       sync.Mutex
	queue    []entry // includes the lines that the sink is writing
	queued   map[Event]int
	dropped  map[Event]int // since reported
	reported time.Time
	budgets  throttle.Table[source, budget, *budget]
}

type entry struct {
	event Event
	text  []byte
}

type source struct {
	event Event
	key   string
}

type budget struct {
	rate   throttle.Rate
	bucket throttle.Bucket
}

func (b *budget) Idle(now time.Duration) bool { return b.bucket.Full(b.rate, now) }

// Start returns a log that writes in the background until Close.
func Start(cfg Config) *Log {
	ctx, abort := context.WithCancel(context.Background())
	l := &Log{
		cfg: cfg, started: time.Now(), abort: abort, closing: make(chan struct{}), done: make(chan struct{}),
		queued: make(map[Event]int), dropped: make(map[Event]int),
	}
	for _, e := range []Event{Change, Control, Refused, Unauthenticated, KeyUsed} {
		cfg.Dropped.WithLabelValues(string(e)) // an alert sees the first drop only if the series starts at 0
	}
	go l.run(ctx)
	return l
}

// Add queues a line, or drops it without calling line. provenKey is "" for an unknown caller.
func (l *Log) Add(e Event, provenKey string, line func() Line) {
	if !l.admit(e, provenKey) {
		l.cfg.Dropped.WithLabelValues(string(e)).Inc()
		return
	}
	encoded := l.encode(e, line())
	l.mu.Lock()
	defer l.mu.Unlock()
	l.queue = append(l.queue, encoded)
}

// admit reserves room in the queue for a line, or counts the line as dropped.
func (l *Log) admit(e Event, provenKey string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	ok := l.queued[e] < maxQueued
	if rate, limited := rates[e]; ok && limited {
		now := time.Since(l.started)
		b := l.budgets.At(source{e, provenKey}, now)
		b.rate = rate
		ok = b.bucket.Take(rate, now, 1)
	}
	if ok {
		l.queued[e]++
	} else {
		l.dropped[e]++
	}
	return ok
}

func (l *Log) encode(e Event, line Line) entry {
	line.Time, line.Event, line.Gateway = l.cfg.Now().UTC().Format("2006-01-02T15:04:05.000Z"), e, l.cfg.Gateway
	for _, field := range []*string{&line.Key, &line.User, &line.Subject, &line.Resource} {
		if len(*field) > maxField {
			*field = (*field)[:maxField] + "..."
		}
	}
	text, _ := json.Marshal(line) // can't fail for these types
	return entry{e, append(text, '\n')}
}

func (l *Log) run(ctx context.Context) {
	defer close(l.done)
	var batch [][]byte
	closing, failing := l.closing, false // closing is nil after Close
	for ctx.Err() == nil {
		if len(batch) == 0 {
			batch = l.next(closing == nil)
		}
		if len(batch) > 0 {
			n, err := l.cfg.Sink(ctx, batch)
			batch = batch[n:]
			l.remove(n)
			if err != nil && !failing {
				l.cfg.Logger.Error("cannot write the audit log; lines wait in memory", "error", err)
			} else if err == nil && failing {
				l.cfg.Logger.Info("the audit log works again")
			}
			if failing = err != nil; !failing && (n == maxBatch || closing == nil) {
				continue
			}
		} else if closing == nil {
			return
		}
		select {
		case <-time.After(writeEvery):
		case <-closing:
			closing = nil
		case <-ctx.Done():
		}
	}
}

// next returns the oldest lines. It first queues a line about dropped lines, if one is due.
func (l *Log) next(closing bool) (batch [][]byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.dropped) > 0 && (closing || time.Since(l.reported) >= reportEvery) {
		report := l.encode("dropped", Line{Dropped: l.dropped})
		l.queue, l.reported = append(l.queue, report), time.Now()
		l.queued[report.event]++
		clear(l.dropped)
	}
	for _, e := range l.queue[:min(len(l.queue), maxBatch)] {
		batch = append(batch, e.text)
	}
	return batch
}

func (l *Log) remove(n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.queue[:n] {
		l.queued[e.event]--
	}
	clear(l.queue[:n])
	l.queue = l.queue[n:]
}

// Close writes the queued lines. If that takes longer than timeout, Close passes the changes among
// them to the Logger. It does not wait for the sink then, because a write to a pipe can't be canceled.
func (l *Log) Close(timeout time.Duration) {
	l.closeOnce.Do(func() {
		defer l.abort()
		close(l.closing)
		select {
		case <-l.done:
			return
		case <-time.After(timeout):
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		l.cfg.Logger.Error("stopping before the audit log is complete", "unwritten_lines", len(l.queue), "dropped_lines", l.dropped)
		for _, e := range l.queue {
			if e.event == Change {
				l.cfg.Logger.Error("the audit log may lack this change", "line", string(e.text))
			}
		}
	})
}
