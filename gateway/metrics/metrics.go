// Package metrics counts what a gateway does. It keeps the series of streams, shards and
// consumers only as long as these exist.
//
// The number of series is bounded: the label "operation" has the API's operations and "none",
// "code" has the API's error codes, and "stream" has the streams that exist.
//
// After NameOnly, only some streams have series with their names. The remaining streams are the "others". They share one set of
// series with the label "(other)".
package metrics

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"shardstream/gateway/kinesis"
	"shardstream/gateway/metrics/rejections"
)

// prefix begins the name of each metric of a gateway.
const prefix = "shardstream_gateway_"

// Metrics is the prometheus.Collector of a gateway. Streams count in their own atomic variables, which each scrape reads,
// so the series of a stream end with it.
type Metrics struct {
	Throttled, Failed, Retries, ZoneReads, KeyCalls, AuditDropped *prometheus.CounterVec
	WatchBreaks, Evicted, Paced, MergedPuts, MergeWait            prometheus.Counter
	Connections                                                   prometheus.Gauge
	KeyLastUsed                                                   *prometheus.GaugeVec

	Rejections *rejections.Tracker // may be nil; set before the first request

	registerer prometheus.Registerer
	vectors    vectors
	requests   *prometheus.CounterVec
	seconds    *prometheus.HistogramVec
	ok         map[string]okMetrics // by operation; set once
	sources    atomic.Pointer[Sources]

	usageWritten, usageRead *prometheus.CounterVec

	streams sync.Map // *Stream by name; mu protects changes
	mu      sync.Mutex
	isNamed func(stream string) bool // nil if all streams have their own series; protected by mu

	// The streams without their own series share these counters, so a deletion lowers no total.
	others         *Stream
	otherConsumers subscriptionCounts
	hasOthers      atomic.Bool // there has been such a stream
}

// okMetrics has the series of an operation's successful requests. Looking them up by their
// labels for each request would be slow.
type okMetrics struct {
	requests prometheus.Counter
	seconds  prometheus.Observer
}

// New creates the metrics of a gateway and registers them with r, which may be nil. inFlight returns
// the reserved bytes of all bodies.
func New(r prometheus.Registerer, inFlight func() int64) (*Metrics, error) {
	var all vectors
	m := &Metrics{
		registerer: r,
		requests:   all.counter("requests_total", "Requests by operation and by the error code of the response (\"ok\" for none).", "operation", "code"),
		seconds: add(&all, prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: prefix + "request_seconds", Help: "Time from a request's header to its response, by operation.",
			Buckets: []float64{.0005, .001, .002, .005, .01, .02, .05, .1, .2, .5, 1, 2, 5, 10},
		}, []string{"operation"})),
		Throttled:    all.counter("throttled_total", "Requests and records refused for throughput, by operation.", "operation"),
		Failed:       all.counter("put_record_failures_total", "Records of puts that were not stored, by error code.", "code"),
		Retries:      all.counter("retries_total", "Calls to brokers that were retried within a request, by reason.", "reason"),
		ZoneReads:    all.counter("zone_reads_total", "Reads that a leader referred to a follower in this gateway's zone, by outcome: ok, or why the leader sent the records instead (miss, failed, avoided).", "outcome"),
		KeyCalls:     all.counter("key_service_calls_total", "Calls of the key service, by call (generate, unwrap) and by outcome: ok, failed, or the reason of a refusal.", "call", "outcome"),
		KeyLastUsed:  all.gauge("access_key_last_used_timestamp_seconds", "When this gateway last accepted a signature, by access key.", "access_key"),
		AuditDropped: all.counter("audit_dropped_lines_total", "Lines that the audit log dropped, by event.", "event"),
		usageWritten: all.counter("usage_written_bytes_total", "Bytes of data and partition keys that a tenant has written through this gateway.", "tenant", "stream"),
		usageRead:    all.counter("usage_read_bytes_total", "Bytes of data and partition keys that a tenant has read through this gateway.", "tenant", "stream"),
		WatchBreaks:  all.counter("metadata_watch_breaks_total", "Times that the metadata watch broke or was unresponsive for too long.").WithLabelValues(),
		Connections:  all.gauge("connections", "Open client connections.").WithLabelValues(),
		Evicted:      all.counter("evicted_connections_total", "Idle or unauthenticated connections that were closed to make room.").WithLabelValues(),
		MergedPuts:   all.counter("merged_puts_total", "Puts whose batches were merged with those of other puts.").WithLabelValues(),
		MergeWait:    all.counter("merge_wait_seconds_total", "Time that puts have waited for other puts, to merge their batches.").WithLabelValues(),
		Paced:        all.counter("paced_reads_total", "Times that a connection without a valid signature waited for its turn to read.").WithLabelValues(),
		others:       newStream(otherLabel),
		ok:           make(map[string]okMetrics),
	}
	for _, op := range kinesis.Ops() {
		m.ok[string(op)] = okMetrics{m.requests.WithLabelValues(string(op), "ok"), m.seconds.WithLabelValues(string(op))}
	}
	bodies := prometheus.GaugeOpts{Name: prefix + "body_bytes_in_flight", Help: "Bytes reserved for request and response bodies."}
	m.vectors = append(all, prometheus.NewGaugeFunc(bodies, func() float64 { return float64(inFlight()) }))
	if r == nil {
		return m, nil
	}
	return m, r.Register(m)
}

// Unregister undoes the registration by New.
func (m *Metrics) Unregister() {
	if m.registerer != nil {
		m.registerer.Unregister(m)
	}
}

// Observe counts a request by its operation and the error code of its answer.
func (m *Metrics) Observe(operation, code string, started time.Time) {
	if ok, there := m.ok[operation]; there && code == "ok" {
		ok.requests.Inc()
		ok.seconds.Observe(time.Since(started).Seconds())
		return
	}
	m.Rejections.Failed(operation, code)
	m.requests.WithLabelValues(operation, code).Inc()
	m.seconds.WithLabelValues(operation).Observe(time.Since(started).Seconds())
	if code == kinesis.CodeProvisionedThroughputExceeded {
		m.Throttled.WithLabelValues(operation).Inc()
	}
}

// Describe implements prometheus.Collector.
func (m *Metrics) Describe(out chan<- *prometheus.Desc) {
	for _, v := range m.vectors {
		v.Describe(out)
	}
	for _, d := range computed {
		out <- d
	}
}

// Collect implements prometheus.Collector.
func (m *Metrics) Collect(out chan<- prometheus.Metric) {
	for _, v := range m.vectors {
		v.Collect(out)
	}
	m.collectStreams(out)
	if sources := m.sources.Load(); sources != nil {
		m.collectSources(out, sources)
	}
}
