// Package metrics counts what a gateway does. It keeps the series of streams, shards and
// consumers only as long as these exist.
//
// The number of series is bounded: the label "operation" has the API's operations and "none",
// "code" has the API's error codes, and "stream" has the streams that exist.
package metrics

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"shardstream/gateway/kinesis"
	"shardstream/gateway/metrics/rejections"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// prefix begins the name of each metric of a gateway.
const prefix = "shardstream_gateway_"

type Metrics struct {
	registerer prometheus.Registerer
	all        collectors

	quotas, stored, warnings, skew *sampled

	requests    *prometheus.CounterVec
	seconds     *prometheus.HistogramVec
	inRecords   *prometheus.CounterVec
	inBytes     *prometheus.CounterVec
	outRecords  *prometheus.CounterVec
	outBytes    *prometheus.CounterVec
	age         *prometheus.GaugeVec
	Throttled   *prometheus.CounterVec
	Failed      *prometheus.CounterVec
	Retries     *prometheus.CounterVec
	ZoneReads   *prometheus.CounterVec
	WatchBreaks prometheus.Counter
	KeyCalls    *prometheus.CounterVec
	Connections prometheus.Gauge
	Evicted     prometheus.Counter
	Paced       prometheus.Counter

	usageWritten, usageRead *prometheus.CounterVec

	KeyLastUsed  *prometheus.GaugeVec
	AuditDropped *prometheus.CounterVec

	Rejections *rejections.Tracker // may be nil; set before the first request

	byStream streamVectors

	ok map[string]okMetrics // by operation; set once

	fanout consumerVecs
	others others

	streams sync.Map // *Stream by name; mu protects changes

	mu        sync.Mutex
	consumers map[string]map[string]*Consumer // by stream and name; protected by mu
	// unchecked has the streams whose consumers FollowConsumers must check even if the stream has not
	// changed. A request with older metadata can create the series of a deleted consumer. Protected by mu.
	unchecked []string
}

// okMetrics has the series of an operation's successful requests. Looking them up by their
// labels for each request would be slow.
type okMetrics struct {
	requests prometheus.Counter
	seconds  prometheus.Observer
}

type Stream struct {
	all     *Metrics
	name    string
	isOther bool     // the stream has no series of its own
	tenants []string // that have usage series; protected by Metrics.mu

	InRecords, InBytes, OutRecords, OutBytes prometheus.Counter
	Age                                      prometheus.Gauge

	ops     opSlots
	monitor atomic.Pointer[shardMonitor] // nil if no shard-level metrics are enabled
}

// New creates the metrics of a gateway and registers them with r, which may be nil. inFlight returns
// the reserved bytes of all bodies.
func New(r prometheus.Registerer, inFlight func() int64) (*Metrics, error) {
	var all collectors
	m := &Metrics{
		registerer: r,
		requests:   all.counter("requests_total", "Requests by operation and by the error code of the response (\"ok\" for none).", "operation", "code"),
		seconds: add(&all, prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: prefix + "request_seconds", Help: "Time from a request's header to its response, by operation.",
			Buckets: []float64{.0005, .001, .002, .005, .01, .02, .05, .1, .2, .5, 1, 2, 5, 10},
		}, []string{"operation"})),
		inRecords:    all.counter("incoming_records_total", "Records stored by puts, by stream.", "stream"),
		inBytes:      all.counter("incoming_bytes_total", "Bytes of data and partition keys stored by puts, by stream.", "stream"),
		outRecords:   all.counter("outgoing_records_total", "Records returned to readers, by stream.", "stream"),
		outBytes:     all.counter("outgoing_bytes_total", "Bytes of data and partition keys returned to readers, by stream.", "stream"),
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
		Paced:        all.counter("paced_reads_total", "Times that a connection without a valid signature waited for its turn to read.").WithLabelValues(),
		quotas:       all.sampled(descQuotaLimit, descQuotaUsed, descQuotaCharged, descQuotaRefusals),
		stored:       all.sampled(descUsageStored),
		warnings:     all.sampled(descAccessWarnings),
		skew:         all.sampled(descSkew),
		age:          newAgeVec(),
		fanout:       newConsumerVecs(&all),
		byStream:     newStreamVectors(&all),
		others:       others{age: newAgeVec(), behind: newBehindVec(), byStream: newStreamVectors(new(collectors))},
		consumers:    make(map[string]map[string]*Consumer),
		ok:           make(map[string]okMetrics),
	}
	for _, op := range kinesis.Ops() {
		m.ok[string(op)] = okMetrics{m.requests.WithLabelValues(string(op), "ok"), m.seconds.WithLabelValues(string(op))}
	}
	all.sampled(shardDescs[1:]...).set(m.collectShards) // 0 is no metric
	bodies := prometheus.GaugeOpts{Name: prefix + "body_bytes_in_flight", Help: "Bytes reserved for request and response bodies."}
	m.all = append(all,
		prometheus.NewGaugeFunc(bodies, func() float64 { return float64(inFlight()) }),
		lagCollector{m.age, m.otherAges, []string{otherLabel}},
		lagCollector{m.fanout.behind, m.otherLags, []string{otherLabel, otherLabel}},
	)
	if r == nil {
		return m, nil
	}
	var err error
	for _, c := range m.all {
		err = errors.Join(err, r.Register(c))
	}
	return m, err
}

func newAgeVec() *prometheus.GaugeVec {
	return new(collectors).gauge("iterator_age_seconds", "How far behind now the latest read of a stream ended, 0 at the tip.", "stream")
}

func (m *Metrics) Unregister() {
	if m.registerer == nil {
		return
	}
	for _, c := range m.all {
		m.registerer.Unregister(c)
	}
}

// OfStream returns the series of a stream. The series of a deleted stream are not exported.
func (m *Metrics) OfStream(name string) *Stream {
	if s, ok := m.streams.Load(name); ok {
		return s.(*Stream)
	}
	return deleted
}

// deleted counts the requests that are still running when their stream is deleted.
var deleted = func() *Stream {
	m, err := New(nil, nil)
	if err != nil {
		panic(err) // without a registerer, nothing can fail
	}
	return m.addStream("")
}()

// FollowStreams creates and drops series to match the streams in next. Call it before requests see
// next.
func (m *Metrics) FollowStreams(old, next *metadata.View) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for before, after := range next.Changes(old) {
		if before != nil && next.StreamByName(before.Name) == nil {
			m.dropStream(before.Name)
		}
		if after == nil || metadata.IsLedger(after.Stream) {
			continue
		}
		if !after.SharesShards(before) || !slices.Equal(after.ShardMetrics, before.ShardMetrics) {
			m.addStream(after.Name).follow(after)
		}
	}
}

func (m *Metrics) addStream(name string) *Stream {
	if s, ok := m.streams.Load(name); ok {
		return s.(*Stream)
	}
	label, age, isOther := name, m.age, m.others.has(name)
	if isOther {
		label, age = otherLabel, m.others.age
	}
	s := &Stream{
		all: m, name: name, isOther: isOther,
		InRecords: m.inRecords.WithLabelValues(label), InBytes: m.inBytes.WithLabelValues(label),
		OutRecords: m.outRecords.WithLabelValues(label), OutBytes: m.outBytes.WithLabelValues(label),
		Age: age.WithLabelValues(name),
	}
	m.streams.Store(name, s)
	return s
}

// dropStream drops the series of a stream, except those of its consumers.
func (m *Metrics) dropStream(name string) {
	m.dropUsage(m.OfStream(name))
	m.streams.Delete(name)
	m.byStream.forget(name)
	m.inRecords.DeleteLabelValues(name)
	m.inBytes.DeleteLabelValues(name)
	m.outRecords.DeleteLabelValues(name)
	m.outBytes.DeleteLabelValues(name)
	m.age.DeleteLabelValues(name)
	m.others.age.DeleteLabelValues(name)
	m.others.byStream.forget(name)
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

const (
	outcomeOK = iota
	outcomeThrottled
	outcomeFailed
	outcomes
)

var outcomeNames = [outcomes]string{"ok", "throttled", "failed"}

// These constants are the arguments of Stream.Op.
const (
	PutRecord = iota
	PutRecords
	GetRecords
	recordOps
)

var recordOpNames = [recordOps]kinesis.Op{kinesis.PutRecord, kinesis.PutRecords, kinesis.GetRecords}

// streamVectors match CloudWatch's metrics of the operations that carry records. A series begins with the first call, so
// streams without traffic have none.
type streamVectors struct {
	seconds  *prometheus.SummaryVec
	success  *prometheus.CounterVec
	bytes    *prometheus.CounterVec
	records  *prometheus.CounterVec
	exceeded *prometheus.CounterVec
}

func newStreamVectors(all *collectors) streamVectors {
	return streamVectors{
		// Without quantiles, a summary has only a sum and a count, and costs almost nothing.
		seconds: add(all, prometheus.NewSummaryVec(prometheus.SummaryOpts{
			Name: prefix + "stream_request_seconds", Help: "Time from a request's header to its response, by stream and operation that carries records.",
		}, []string{"stream", "operation"})),
		success:  all.counter("stream_success_total", "Requests that succeeded at least in part, by stream and operation.", "stream", "operation"),
		bytes:    all.counter("stream_bytes_total", "Bytes of data and partition keys stored or returned, by stream and operation.", "stream", "operation"),
		records:  all.counter("stream_records_total", "Records of requests, by stream, operation and outcome: ok, throttled or failed.", "stream", "operation", "outcome"),
		exceeded: all.counter("throughput_exceeded_total", "Refusals because a shard is over its throughput, by stream and direction: records (write) and GetRecords calls (read).", "stream", "direction"),
	}
}

// opMetrics has the series of one operation on one stream.
type opMetrics struct {
	seconds  prometheus.Observer
	success  prometheus.Counter
	bytes    prometheus.Counter
	records  [outcomes]prometheus.Counter
	exceeded prometheus.Counter

	shared *opMetrics // if set, it counts each call too, and is exported instead
}

// opSlots has the series of a stream's operations. Each is nil until the first call.
type opSlots [recordOps]atomic.Pointer[opMetrics]

func (v *streamVectors) resolve(name string, op int) *opMetrics {
	label, direction := string(recordOpNames[op]), "write"
	if op == GetRecords {
		direction = "read"
	}
	o := &opMetrics{
		seconds: v.seconds.WithLabelValues(name, label), success: v.success.WithLabelValues(name, label),
		bytes: v.bytes.WithLabelValues(name, label), exceeded: v.exceeded.WithLabelValues(name, direction),
	}
	for i := range o.records {
		o.records[i] = v.records.WithLabelValues(name, label, outcomeNames[i])
	}
	return o
}

func (v *streamVectors) forget(name string) {
	for _, op := range recordOpNames {
		v.seconds.DeleteLabelValues(name, string(op))
		v.success.DeleteLabelValues(name, string(op))
		v.bytes.DeleteLabelValues(name, string(op))
		for _, outcome := range outcomeNames {
			v.records.DeleteLabelValues(name, string(op), outcome)
		}
	}
	for _, direction := range []string{"read", "write"} {
		v.exceeded.DeleteLabelValues(name, direction)
	}
}

// Op returns the series of an operation on the stream, and creates them on first use.
func (s *Stream) Op(op int) *opMetrics {
	if o := s.ops[op].Load(); o != nil {
		return o
	}
	s.all.mu.Lock()
	defer s.all.mu.Unlock()
	if now, ok := s.all.streams.Load(s.name); !ok || now != s {
		return deleted.Op(op)
	}
	o := s.ops[op].Load()
	if o == nil {
		if s.isOther {
			o = s.all.others.byStream.resolve(s.name, op)
			o.shared = s.all.byStream.resolve(otherLabel, op)
		} else {
			o = s.all.byStream.resolve(s.name, op)
		}
		s.ops[op].Store(o)
	}
	return o
}

// Put counts a PutRecord or PutRecords. ok, throttled and failed are numbers of records.
func (o *opMetrics) Put(started time.Time, bytes, ok, throttled, failed int) {
	if o.shared != nil {
		o.shared.Put(started, bytes, ok, throttled, failed)
	}
	o.seconds.Observe(time.Since(started).Seconds())
	if ok > 0 {
		o.success.Inc()
		o.records[outcomeOK].Add(float64(ok))
		o.bytes.Add(float64(bytes))
	}
	if throttled > 0 {
		o.records[outcomeThrottled].Add(float64(throttled))
		o.exceeded.Add(float64(throttled))
	}
	if failed > 0 {
		o.records[outcomeFailed].Add(float64(failed))
	}
}

// Get counts a GetRecords. code is the error code of its answer, "" if it succeeded.
func (o *opMetrics) Get(started time.Time, records, bytes int, code string) {
	if o.shared != nil {
		o.shared.Get(started, records, bytes, code)
	}
	o.seconds.Observe(time.Since(started).Seconds())
	switch code {
	case "":
		o.success.Inc()
		o.records[outcomeOK].Add(float64(records))
		o.bytes.Add(float64(bytes))
	case kinesis.CodeProvisionedThroughputExceeded:
		o.exceeded.Inc()
	}
}

// consumerVecs has the series of all consumers with subscriptions. They exist from a
// consumer's first subscription until the consumer is deregistered.
type consumerVecs struct {
	open                                        *prometheus.GaugeVec
	begun, events, records, bytes, rateExceeded *prometheus.CounterVec
	disconnects                                 *prometheus.CounterVec
	behind                                      *prometheus.GaugeVec
}

func newConsumerVecs(all *collectors) consumerVecs {
	return consumerVecs{
		open:         all.gauge("subscriptions", "Open subscriptions at this gateway, by stream and consumer.", "stream", "consumer"),
		begun:        all.counter("subscribe_total", "Calls of SubscribeToShard that began a subscription.", "stream", "consumer"),
		events:       all.counter("subscribe_events_total", "Events written to subscriptions, including events without records.", "stream", "consumer"),
		records:      all.counter("subscribe_records_total", "Records written to subscriptions.", "stream", "consumer"),
		bytes:        all.counter("subscribe_bytes_total", "Bytes of data and partition keys written to subscriptions.", "stream", "consumer"),
		rateExceeded: all.counter("subscribe_rate_exceeded_total", "Calls of SubscribeToShard refused because the consumer called too often.", "stream", "consumer"),
		disconnects:  all.counter("subscribe_slow_disconnects_total", "Subscriptions that were disconnected while their client was not reading.", "stream", "consumer"),
		behind:       newBehindVec(),
	}
}

func newBehindVec() *prometheus.GaugeVec {
	return new(collectors).gauge("subscribe_behind_seconds", "How far behind now the latest event of a consumer ended, 0 at the tip.", "stream", "consumer")
}

type Consumer struct {
	Open, Behind                                prometheus.Gauge
	Begun, Events, Records, Bytes, RateExceeded prometheus.Counter
	Disconnects                                 prometheus.Counter
}

// OfConsumer returns the series of a consumer, and creates them on first use.
func (m *Metrics) OfConsumer(stream, consumer string) *Consumer {
	m.mu.Lock()
	defer m.mu.Unlock()
	byName := m.consumers[stream]
	if byName == nil {
		byName = make(map[string]*Consumer)
		m.consumers[stream] = byName
	}
	c := byName[consumer]
	if c == nil {
		v, labels, behind := &m.fanout, []string{stream, consumer}, m.fanout.behind
		if m.others.has(stream) {
			labels, behind = []string{otherLabel, otherLabel}, m.others.behind
		}
		c = &Consumer{
			Open: v.open.WithLabelValues(labels...), Behind: behind.WithLabelValues(stream, consumer),
			Begun: v.begun.WithLabelValues(labels...), Events: v.events.WithLabelValues(labels...), Records: v.records.WithLabelValues(labels...),
			Bytes: v.bytes.WithLabelValues(labels...), RateExceeded: v.rateExceeded.WithLabelValues(labels...),
			Disconnects: v.disconnects.WithLabelValues(labels...),
		}
		byName[consumer] = c
		m.unchecked = append(m.unchecked, stream)
	}
	return c
}

// FollowConsumers drops the series of consumers that do not exist any more.
func (m *Metrics) FollowConsumers(old, now *metadata.View) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for before := range now.Changes(old) {
		if before != nil {
			m.dropConsumers(before.Name, now)
		}
	}
	slices.Sort(m.unchecked)
	for _, stream := range slices.Compact(m.unchecked) {
		m.dropConsumers(stream, now)
	}
	m.unchecked = nil
}

// dropConsumers drops the series of a stream's consumers that now does not have.
func (m *Metrics) dropConsumers(stream string, now *metadata.View) {
	v, byName := now.StreamByName(stream), m.consumers[stream]
	for consumer := range byName {
		if v != nil && v.Consumer(&pb.ConsumerRef{Name: consumer}) != nil {
			continue
		}
		delete(byName, consumer)
		f := &m.fanout
		for _, vec := range []interface{ DeleteLabelValues(...string) bool }{
			f.open, f.begun, f.events, f.records, f.bytes, f.rateExceeded, f.disconnects, f.behind, m.others.behind,
		} {
			vec.DeleteLabelValues(stream, consumer)
		}
	}
	if len(byName) == 0 {
		delete(m.consumers, stream)
	}
}
