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

	"shardstream/internal/logqueue"
	"shardstream/internal/throttle"
)

// Event is the kind of a line. Each kind has its own rate and its own room in the queue, so that
// a flood of one kind can't push out the others.
type Event = logqueue.Kind

const (
	Change          Event = "change"          // a control operation that has changed something, or may have
	Control         Event = "control"         // any other control operation
	Refused         Event = "refused"         // a put or read that failed
	Unauthenticated Event = "unauthenticated" // a request without a valid signature, or a replay
	Search          Event = "search"          // a search has begun or goes on
	Read            Event = "read"            // an identity reads a stream in this interval
	Write           Event = "write"           // an identity writes to a stream in this interval
	KeyUsed         Event = "key-used"
)

// rates limits the lines of each access key whose signature was verified, a proven key. All other callers share one rate. The
// events that are not listed have no rate limit.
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
	writeEvery = 200 * time.Millisecond
)

// Line is one entry of the log. The log sets Time, Event and Gateway. The JSON form is public (docs/reference/audit-log.md).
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

// Sink stores the lines.
type Sink = logqueue.Sink

type Config struct {
	Sink    Sink
	Gateway string
	Now     func() time.Time // the time in the lines
	Logger  *slog.Logger
	Dropped *prometheus.CounterVec // by Event
}

type Log struct {
	cfg       Config
	started   time.Time
	queue     *logqueue.Queue
	failing   bool // only write uses it
	closeOnce sync.Once
	accesses  accesses
	budgets   throttle.Buckets[source]
}

type source struct {
	event Event
	key   string
}

// Start returns a log that writes in the background until Close.
func Start(cfg Config) *Log {
	l := &Log{cfg: cfg, started: time.Now()}
	for _, e := range []Event{Change, Control, Refused, Unauthenticated, Read, Write, KeyUsed} {
		cfg.Dropped.WithLabelValues(string(e)) // an alert sees the first drop only if the series starts at 0
	}
	l.queue = logqueue.Start(logqueue.Config{
		Sink:     l.write,
		MaxBatch: maxBatch,
		Interval: writeEvery,
		Capacity: maxQueued,
		Size:     func([]byte) int { return 1 },
		OnDrop:   func(e Event) { cfg.Dropped.WithLabelValues(string(e)).Inc() },
		Report:   func(dropped map[Event]int) []byte { return l.encode(logqueue.Dropped, Line{Dropped: dropped}) },
	})
	return l
}

// Add queues a line or drops it. Above the rate limit, it does not call line. provenKey is "" for an unknown caller.
func (l *Log) Add(e Event, provenKey string, line func() Line) {
	rate, limited := rates[e]
	if !limited || l.budgets.Take(source{e, provenKey}, rate, time.Since(l.started)) {
		l.queue.Add(e, l.encode(e, line()))
	} else {
		l.queue.Drop(e)
	}
}

func (l *Log) encode(e Event, line Line) []byte {
	line.Time, line.Event, line.Gateway = l.cfg.Now().UTC().Format("2006-01-02T15:04:05.000Z"), e, l.cfg.Gateway
	for _, field := range []*string{&line.Key, &line.User, &line.Subject, &line.Resource} {
		if len(*field) > maxField {
			*field = (*field)[:maxField] + "..."
		}
	}
	text, _ := json.Marshal(line) // can't fail for these types
	return append(text, '\n')
}

// write calls the sink, and logs when the sink starts or stops failing.
func (l *Log) write(ctx context.Context, lines [][]byte) (int, error) {
	n, err := l.cfg.Sink(ctx, lines)
	if err != nil && !l.failing {
		l.cfg.Logger.Error("cannot write the audit log; lines wait in memory", "error", err)
	} else if err == nil && l.failing {
		l.cfg.Logger.Info("the audit log works again")
	}
	l.failing = err != nil
	return n, err
}

// Close writes the queued lines. If that takes longer than timeout, Close passes the changes among them to the Logger.
func (l *Log) Close(timeout time.Duration) {
	l.closeOnce.Do(func() {
		unwritten, dropped := l.queue.Close(timeout)
		if len(unwritten) > 0 || len(dropped) > 0 {
			l.cfg.Logger.Error("stopping before the audit log is complete", "unwritten_lines", len(unwritten), "dropped_lines", dropped)
		}
		for _, line := range unwritten {
			if line.Kind == Change {
				l.cfg.Logger.Error("the audit log may lack this change", "line", string(line.Text))
			}
		}
	})
}
