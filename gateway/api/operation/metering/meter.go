// Package metering measures the bytes that tenants store, write and read. Package usage describes how the brokers add them up.
package metering

import (
	"context"
	"crypto/rand"
	"maps"
	"sync"
	"time"

	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/metrics"
	"shardstream/internal/usage"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

const reportEvery = time.Second

// Meter counts the bytes of one gateway's calls, and passes them to its metrics and to the brokers.
type Meter struct {
	leaders *leaders.Client
	metrics *metrics.Metrics
	ownerOf func(stream string) (tenant string)
	id      string
	sizes   Sizes

	mu      sync.Mutex
	counted backlog

	outboxes map[string]*outbox // by node id; only Flush uses it
}

// backlog has bytes that wait for a report.
type backlog struct {
	usage.Table
	since time.Time
}

// outbox has the bytes that one broker has not acknowledged. Every broker gets all reports. A report without a response may have
// been counted, so it is sent again unchanged and with the same number, by which the broker recognises it.
type outbox struct {
	number  uint64  // of the latest report
	sending backlog // the content of that report, until the broker acknowledges it
	waiting backlog // for the next report
}

// New returns a meter. ownerOf returns the tenant that owns a stream, or "". The caller must call Run.
func New(l *leaders.Client, m *metrics.Metrics, ownerOf func(stream string) string) *Meter {
	return &Meter{leaders: l, metrics: m, ownerOf: ownerOf, id: rand.Text(), outboxes: make(map[string]*outbox)}
}

// Count counts bytes for the caller's tenant. If the caller has none, they count for the stream's owner.
func (m *Meter) Count(tenant, stream string, bytes usage.Bytes) {
	if bytes == (usage.Bytes{}) {
		return
	}
	if tenant == "" {
		tenant = m.ownerOf(stream)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.counted.IsEmpty() {
		m.counted.since = time.Now()
	}
	m.counted.Add(usage.Key{Tenant: tenant, Stream: stream}, bytes)
}

// Run reports the counted bytes until ctx ends. The caller then calls Flush, after the gateway's last request.
func (m *Meter) Run(ctx context.Context) {
	for wait.For(ctx, reportEvery) == nil {
		m.Flush(ctx)
	}
}

// Flush passes the counted bytes on. A broker that does not respond gets its report at the next call. Calls must not overlap.
func (m *Meter) Flush(ctx context.Context) {
	m.mu.Lock()
	counted := m.counted
	m.counted = backlog{}
	m.mu.Unlock()

	rows, view := counted.Rows(), m.leaders.Metacache.Load()
	m.metrics.CountUsage(rows)
	maps.DeleteFunc(m.outboxes, func(node string, _ *outbox) bool { return view.Broker(node) == nil })
	for _, b := range view.Brokers {
		if m.outboxes[b.NodeId] == nil {
			m.outboxes[b.NodeId] = new(outbox)
		}
		m.outboxes[b.NodeId].add(rows, counted.since, view)
	}
	_, _ = callBrokers(ctx, m.leaders, view, func(ctx context.Context, node string, data pb.DataClient) (any, error) {
		return nil, m.outboxes[node].send(ctx, data, m.id)
	})
}

func (o *outbox) add(rows []*pb.UsageRow, since time.Time, view *metadata.View) {
	if o.waiting.IsEmpty() {
		o.waiting.since = since
	}
	o.waiting.AddRows(rows)
	o.waiting.Compact(func(name string) bool { return view.StreamByName(name) != nil })
}

func (o *outbox) send(ctx context.Context, data pb.DataClient, gateway string) error {
	for !o.sending.IsEmpty() || !o.waiting.IsEmpty() {
		if o.sending.IsEmpty() {
			o.number++
			o.sending, o.waiting = o.waiting, backlog{}
		}
		report := &pb.UsageReport{Gateway: gateway, Number: o.number, AgeMs: time.Since(o.sending.since).Milliseconds(), Rows: o.sending.Rows()}
		if _, err := data.ReportUsage(ctx, report); err != nil {
			return err
		}
		o.sending = backlog{}
	}
	return nil
}
