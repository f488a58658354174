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
		"1 while the consumer is stalled, and for an hour after a loss; absent otherwise.", append(labels, "reason"), nil)
	descCause = prometheus.NewDesc("shardstream_consumer_loss_cause",
		"1 for what has last removed records from the stream of a consumer that has lost some.", append(labels, "reason", "cause"), nil)
	descLimitUsed = prometheus.NewDesc("shardstream_consumer_size_limit_used_ratio",
		"Share of the stream's size limit that the records from the oldest unfinished one on take. A loss can begin at 0.9.", labels, nil)

	shardLabels      = []string{"consumer", "stream", "kind", "shard"}
	descShardSeconds = prometheus.NewDesc("shardstream_consumer_shard_lag_seconds", "Age of the oldest unfinished record, in the shards in which the consumer is furthest behind.", shardLabels, nil)
	descShardRecords = prometheus.NewDesc("shardstream_consumer_shard_lag_records", "Unfinished records, in the shards in which the consumer is furthest behind.", shardLabels, nil)

	// The totals are gauges, because Prometheus would take a forgotten shard for a reset of a counter.
	mappingLabels  = []string{"mapping", "stream", "function"}
	descUnattended = prometheus.NewDesc("shardstream_mapping_unattended", "1 if the mapping is enabled, and no gateway works on it.", mappingLabels, nil)
	descFailing    = prometheus.NewDesc("shardstream_mapping_failing_shards", "Shards in which the last attempt of an enabled mapping has failed.", mappingLabels, nil)
	descDiscarded  = prometheus.NewDesc("shardstream_mapping_discarded_records", "Records that the mapping has discarded. It drops when the cluster forgets an old shard.", mappingLabels, nil)
	descExpired    = prometheus.NewDesc("shardstream_mapping_expired_records", "Records that expired or were lost before the mapping got to them. It drops when the cluster forgets an old shard.", mappingLabels, nil)

	descHandled  = prometheus.NewDesc("shardstream_mapping_handled_records", "Records that the function has handled.", mappingLabels, nil)
	descFiltered = prometheus.NewDesc("shardstream_mapping_filtered_records", "Records that matched no filter.", mappingLabels, nil)
	descNotJSON  = prometheus.NewDesc("shardstream_mapping_not_json_records", "Filtered records whose data is not JSON.", mappingLabels, nil)
	descSkipped  = prometheus.NewDesc("shardstream_mapping_skipped_records", "Records that rewinds have skipped.", mappingLabels, nil)
	descStalled  = prometheus.NewDesc("shardstream_mapping_stalled_seconds",
		"Longest time for which due records of a shard have had neither progress nor a failure; 0 up to a minute.", mappingLabels, nil)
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
	began    time.Time
	pause    time.Duration // until the next measurement
	metrics  []prometheus.Metric
	totals   []*pb.ConsumerLag
	channels []*pb.ConsumerLag // the channels and mirrors with troubles
	problem  string            // why consumers are missing
	atRisk   []*pb.ConsumerLag
	limits   map[uint64]limitUse // by stream id
}

// Run measures the lag while this process leads, until ctx ends.
func (e *Exporter) Run(ctx context.Context) {
	for pause := minPause; wait.For(ctx, pause) == nil; {
		if pause = minPause; e.Leads() {
			e.Refresh(ctx)
			pause = e.last.Load().pause
		}
	}
}

// Refresh replaces the exported measurement.
func (e *Exporter) Refresh(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, maxAge)
	defer cancel()
	m := &measurement{began: time.Now()}
	add, cluster := m.gauge, e.Cluster()
	mirrors := make(chan []MirrorMeasurement, 1) // a silent lease store must not delay the measurement once more
	go func() { mirrors <- e.measureMirrors(ctx, cluster) }()
	list, err := cluster.Measure(ctx, Filter{})
	var partial float64
	if err != nil || len(list) > maxExported {
		partial, m.problem = 1, cmp.Or(err, errTooMany).Error()
	}
	add(descPartial, partial)
	var behind []shardLag
	var exported []*Consumer
	for i, n := range list[:min(len(list), maxExported)] {
		m.pause += time.Duration(len(n.Shards)) * pausePerRow
		if i > 0 && compare(list[i-1], n) == 0 {
			continue // a table can name one stream in two ways, and equal labels would fail the scrape
		}
		m.totals = append(m.totals, n.message())
		if n.Standby {
			continue // its backlog is no lag
		}
		labels := []string{n.Name, n.Stream, string(n.Kind)}
		add(descUnknown, float64(n.UnknownShards), labels...)
		m.addTroubles(cluster.Meta, n)
		exported = append(exported, n)
		if n.Lag != nil {
			add(descSeconds, n.Lag.Seconds, labels...)
			add(descRecords, float64(n.Lag.Records), labels...)
			for _, s := range furthestBehind(n.Shards, maxShardsEach) {
				behind = append(behind, shardLag{n, s})
			}
		}
		if n.Mapping != nil && n.Mapping.Progress != nil {
			p, labels := n.Mapping.Progress, []string{n.Name, n.Stream, n.Mapping.Function}
			var unattended float64
			if p.Unattended {
				unattended = 1
			}
			add(descUnattended, unattended, labels...)
			add(descFailing, float64(p.FailingShards), labels...)
			add(descDiscarded, float64(p.Discarded), labels...)
			add(descExpired, float64(p.Expired), labels...)
			add(descHandled, float64(p.Handled), labels...)
			add(descFiltered, float64(p.Filtered), labels...)
			add(descNotJSON, float64(p.NotJSON), labels...)
			add(descSkipped, float64(p.Skipped), labels...)
			add(descStalled, p.StalledSeconds, labels...)
		}
	}
	for _, n := range cluster.measureChannels(ctx, Filter{}) {
		exported = append(exported, n)
		if n.Troubles != nil {
			m.channels = append(m.channels, n.message())
			m.addTroubles(cluster.Meta, n)
		}
	}
	m.addRisks(ctx, cluster, exported, e.last.Load())
	for _, mirror := range <-mirrors {
		m.addMirror(mirror, cluster.Meta.StreamByName(mirror.Stream).Mirror.Id)
	}
	for s := range cluster.Meta.Channels {
		m.pause += time.Duration(len(s.Shards)) * pausePerRow
	}
	slices.SortFunc(behind, func(a, b shardLag) int { return cmp.Compare(b.Lag.Seconds, a.Lag.Seconds) })
	for _, s := range behind[:min(len(behind), maxShards)] {
		labels := []string{s.consumer.Name, s.consumer.Stream, string(s.consumer.Kind), stream.ShardName(s.Number)}
		add(descShardSeconds, s.Lag.Seconds, labels...)
		add(descShardRecords, float64(s.Lag.Records), labels...)
	}
	m.pause = max(m.pause, minPause)
	e.last.Store(m)
}

func (m *measurement) addTroubles(meta *metadata.View, n *Consumer) {
	for _, t := range n.Troubles {
		m.gauge(descTrouble, 1, n.Name, n.Stream, string(n.Kind), string(t.Reason))
		if t.Reason == Expired {
			cause := LastRemoval(meta, meta.StreamByName(n.Stream)).cause
			m.gauge(descCause, 1, n.Name, n.Stream, string(n.Kind), string(t.Reason), string(cause))
		}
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
