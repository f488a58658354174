package usage

import (
	"maps"
	"sync"
	"time"

	pb "shardstream/proto/shardstream/v1"
)

// rememberReports is how long a broker recognises the retry of a report.
const rememberReports = time.Hour

// Totals has what the gateways have reported to one broker since its start. It is safe for concurrent use.
type Totals struct {
	started time.Time

	mu    sync.Mutex
	table Table
	last  map[string]lastReport // by gateway
}

type lastReport struct {
	number   uint64
	received time.Time
}

// NewTotals returns empty totals whose period begins now.
func NewTotals() *Totals { return &Totals{started: time.Now(), last: make(map[string]lastReport)} }

// Add adds a report, unless it is a retry or has bytes from before the period. exists reports whether a stream exists.
func (t *Totals) Add(r *pb.UsageReport, exists func(stream string) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	last, isKnown := t.last[r.Gateway]
	if r.Number <= last.number || r.AgeMs > time.Since(t.started).Milliseconds() {
		return
	}
	if !isKnown {
		maps.DeleteFunc(t.last, func(_ string, l lastReport) bool { return time.Since(l.received) > rememberReports })
	}
	t.last[r.Gateway] = lastReport{number: r.Number, received: time.Now()}
	t.table.AddRows(r.Rows)
	t.table.Compact(exists)
}

// Read returns the totals and their period.
func (t *Totals) Read() *pb.ReadUsageResponse {
	t.mu.Lock()
	defer t.mu.Unlock()
	return &pb.ReadUsageResponse{PeriodMs: time.Since(t.started).Milliseconds(), Rows: t.table.Rows()}
}
