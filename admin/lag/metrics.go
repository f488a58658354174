package lag

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const (
	// The pause between measurements grows with their rows. A row is one consumer in one shard.
	minPause    = 10 * time.Second
	pausePerRow = 150 * time.Microsecond
	// maxAge limits the age of exported values, from the start of their measurement. It grows with the pause.
	maxAge      = 30 * time.Second
	maxExported = 5000 // consumers
	// These limit the shards that have series of their own: of one consumer, and of all consumers.
	maxShardsEach = 10
	maxShards     = 1000
)

var (
	labels      = []string{"consumer", "stream", "kind"}
	descSeconds = prometheus.NewDesc("shardstream_consumer_lag_seconds", "Age of the oldest record that the consumer has not finished; 0 if there is none.", labels, nil)
	descRecords = prometheus.NewDesc("shardstream_consumer_lag_records", "Records that the consumer has not finished.", labels, nil)
	descUsed    = prometheus.NewDesc("shardstream_consumer_retention_used_ratio", "Share of the retention period or size limit that the oldest unfinished record has used. It is gone at 1.", labels, nil)
	descUnknown = prometheus.NewDesc("shardstream_consumer_unknown_shards", "Shards in which the consumer's lag is unknown.", labels, nil)
	descPartial = prometheus.NewDesc("shardstream_consumer_list_incomplete", "1 if consumers are missing, because the lease store did not respond or because there are too many.", nil, nil)
	descTrouble = prometheus.NewDesc("shardstream_consumer_trouble",
		"1 for each problem of the consumer; absent otherwise. A loss counts for an hour.", append(labels, "reason"), nil)
	descCause = prometheus.NewDesc("shardstream_consumer_loss_cause",
		"1 for what has last removed records from the stream of a consumer that has lost some.", append(labels, "reason", "cause"), nil)
	descLimitUsed = prometheus.NewDesc("shardstream_consumer_size_limit_used_ratio",
		"Share of the stream's size limit that the records from the oldest unfinished one on take. A loss can begin at 0.9.", labels, nil)

	shardLabels      = []string{"consumer", "stream", "kind", "shard"}
	descShardSeconds = prometheus.NewDesc("shardstream_consumer_shard_lag_seconds", "Age of the oldest unfinished record, in the shards in which the consumer is furthest behind.", shardLabels, nil)
	descShardRecords = prometheus.NewDesc("shardstream_consumer_shard_lag_records", "Unfinished records, in the shards in which the consumer is furthest behind.", shardLabels, nil)
)

// Exporter is a prometheus.Collector of the lag of all consumers and mirrors. A scrape makes no calls.
type Exporter struct {
	// Leads reports whether this process is the one in the cluster that exports the lag.
	Leads   func() bool
	Cluster func() Cluster
	// Mirrors measures the mirrors, which share a metric and the totals with consumers. It may be nil.
	Mirrors func(context.Context, Cluster) []MirrorMeasurement

	last atomic.Pointer[measurement]
}

type measurement struct {
	began   time.Time
	pause   time.Duration // until the next measurement
	metrics []prometheus.Metric
	totals  *pb.LagTotals       // without an age
	limits  map[uint64]limitUse // by stream id
}

// Run measures the lag while this process leads, until ctx ends.
func (e *Exporter) Run(ctx context.Context) {
	for pause := minPause; wait.For(ctx, pause) == nil; {
		pause = minPause
		if e.Leads() {
			e.Refresh(ctx)
			pause = e.last.Load().pause
		}
	}
}

// Refresh replaces the exported measurement.
func (e *Exporter) Refresh(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, maxAge)
	defer cancel()
	m := &measurement{began: time.Now(), totals: &pb.LagTotals{}}
	cluster := e.Cluster()
	mirrors := make(chan []MirrorMeasurement, 1) // an unresponsive lease store must not delay the measurement once more
	go func() { mirrors <- e.measureMirrors(ctx, cluster) }()

	list, err := cluster.observe(ctx, Filter{})
	cluster.rememberStreams(ctx, list)
	var partial float64
	if err != nil || len(list) > maxExported {
		partial, m.totals.Problem = 1, cmp.Or(err, errTooMany).Error()
	}
	m.gauge(descPartial, partial)
	list = list[:min(len(list), maxExported)]
	for _, n := range list {
		m.pause += time.Duration(len(n.Shards)) * pausePerRow
	}
	m.pause = max(m.pause, minPause)
	list = Distinct(list) // equal labels would fail the scrape

	m.limits = cluster.measureLimits(ctx, list, e.last.Load())
	shareKeyFailures(list)
	for _, n := range list {
		n.judge(cluster.Meta)
		m.addConsumer(cluster.Meta, n)
	}
	m.addShards(list)
	for _, mirror := range <-mirrors {
		m.addMirror(mirror)
	}
	e.last.Store(m)
}

func (m *measurement) addConsumer(meta *metadata.View, n *Consumer) {
	m.addTotal(n)
	s, labels := meta.StreamByName(n.Stream), []string{n.Name, n.Stream, string(n.Kind)}
	m.addTroubles(n)
	if n.Has(Expired) {
		m.gauge(descCause, 1, n.Name, n.Stream, string(n.Kind), string(Expired), string(LastRemoval(meta, s).cause))
	}
	if n.Standby {
		return // its backlog is no lag
	}
	m.gauge(descUnknown, float64(n.UnknownShards), labels...)
	if n.Mapping != nil && n.Mapping.Progress != nil {
		m.addMapping(n, n.Mapping.Progress)
	}
	if n.Lag == nil {
		return
	}
	m.gauge(descSeconds, n.Lag.Seconds, labels...)
	m.gauge(descRecords, float64(n.Lag.Records), labels...)
	if s == nil {
		return
	}
	m.gauge(descUsed, max(n.periodUsed(meta, s), n.facts.limitUsed), labels...)
	if metadata.SizeLimit(s.Stream) > 0 {
		m.gauge(descLimitUsed, n.facts.limitUsed, labels...)
	}
}

func (m *measurement) addTroubles(n *Consumer) {
	for _, t := range n.Troubles {
		m.gauge(descTrouble, 1, n.Name, n.Stream, string(n.Kind), string(t.Reason))
	}
}

// addShards exports the lag of the shards that are furthest behind.
func (m *measurement) addShards(list []*Consumer) {
	var behind []shardLag
	for _, n := range list {
		if n.Lag == nil || n.Standby {
			continue
		}
		for _, s := range furthestBehind(n.Shards, maxShardsEach) {
			behind = append(behind, shardLag{n, s})
		}
	}
	slices.SortFunc(behind, func(a, b shardLag) int { return cmp.Compare(b.Lag.Seconds, a.Lag.Seconds) })
	for _, s := range behind[:min(len(behind), maxShards)] {
		labels := []string{s.consumer.Name, s.consumer.Stream, string(s.consumer.Kind), stream.ShardName(s.Number)}
		m.gauge(descShardSeconds, s.Lag.Seconds, labels...)
		m.gauge(descShardRecords, float64(s.Lag.Records), labels...)
	}
}

func (m *measurement) gauge(d *prometheus.Desc, value float64, labels ...string) {
	if metric, err := prometheus.NewConstMetric(d, prometheus.GaugeValue, value, labels...); err == nil { // a name may be invalid UTF-8
		m.metrics = append(m.metrics, metric)
	}
}

// shardLag is a shard in which a consumer has unfinished records.
type shardLag struct {
	consumer *Consumer
	*Shard
}

// fresh returns the measurement to export, or nil.
func (e *Exporter) fresh() *measurement {
	if m := e.last.Load(); m != nil && time.Since(m.began) < maxAge+m.pause-minPause && e.Leads() {
		return m
	}
	return nil
}

// Describe describes nothing, which makes the exporter an unchecked collector.
func (e *Exporter) Describe(chan<- *prometheus.Desc) {}

func (e *Exporter) Collect(out chan<- prometheus.Metric) {
	if m := e.fresh(); m != nil {
		for _, metric := range m.metrics {
			out <- metric
		}
	}
}
