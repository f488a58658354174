package cloudwatch

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

const (
	// Full pools add 70,000 lines and about 1 s of processor time to a scrape. With larger pools, clients
	// could make the scrapes of a busy gateway time out.
	maxBehindSeries = 20_000
	maxOtherSeries  = 10_000
	maxLabelBytes   = 768 // of all labels of a series

	// lifetime is how long a series stays after its last report. The KCL reports every 10 s.
	lifetime = 5 * time.Minute
	// sweepEvery limits how often the collector looks for expired series.
	sweepEvery = 10 * time.Second

	separator = "\xff" // joins label values; UTF-8 never contains this byte
)

var (
	behindLabels = []string{"application", "stream", "shard"}
	otherLabels  = []string{"application", "stream", "shard", "metric", "unit", "operation", "worker", "dimensions"}

	descBehind   = prometheus.NewDesc("shardstream_client_behind_seconds", "The highest MillisBehindLatest in a shard's latest report to this gateway.", behindLabels, nil)
	descReported = prometheus.NewDesc("shardstream_client_behind_timestamp_seconds", "When this gateway received a shard's latest MillisBehindLatest.", behindLabels, nil)
	descSum      = prometheus.NewDesc("shardstream_client_values_total", "Sum of the values that applications reported with PutMetricData.", otherLabels, nil)
	descSamples  = prometheus.NewDesc("shardstream_client_samples_total", "Number of the values that applications reported with PutMetricData.", otherLabels, nil)
	descMaximum  = prometheus.NewDesc("shardstream_client_maximum", "The highest value in a metric's latest report to this gateway.", otherLabels, nil)
	descDropped  = prometheus.NewDesc("shardstream_client_dropped_total", "Data of PutMetricData that were not exported, by kind (behind, other) and by the limit that they exceeded.", []string{"kind", "limit"}, nil)
)

// collector exports the data that applications have reported.
type collector struct {
	now func() time.Time // measures only durations

	mu sync.Mutex
	// MillisBehindLatest of shards has its own pool, so that other metrics cannot crowd it out.
	behind, other pool
	swept         time.Time
}

// pool is a bounded set of series. It never evicts a series that still gets reports.
type pool struct {
	size                 int
	series               map[string]*series // by labels
	byApplication, byKey map[string]int     // numbers of series
	dropped              map[string]int     // by limit
}

type series struct {
	labels                string // joined by separator
	application, key      string // whose shares the series counts against
	sum, samples, maximum float64
	reportedMs            int64     // the cluster's time, so that queries can compare gateways
	touched               time.Time // by collector.now
}

func newCollector(now func() time.Time) *collector {
	return &collector{now: now, behind: newPool(maxBehindSeries), other: newPool(maxOtherSeries)}
}

func newPool(size int) pool {
	return pool{
		size: size, series: map[string]*series{}, byApplication: map[string]int{}, byKey: map[string]int{},
		dropped: map[string]int{"labels": 0, "application": 0, "key": 0},
	}
}

// add records a valid input from an access key, which is "" without authentication.
func (c *collector) add(key string, in *input, nowMs int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.sweepLocked()
	for _, d := range in.MetricData {
		p := &c.other
		labels, isBehind := d.labels(in.Namespace)
		if isBehind {
			p = &c.behind
		}
		if s := p.admit(key, strings.Join(labels, separator)); s != nil {
			report := d.summarize()
			s.sum += report.Sum
			s.samples += report.SampleCount
			s.maximum, s.reportedMs, s.touched = report.Maximum, nowMs, now
		}
	}
}

// labels returns the values of behindLabels or of otherLabels.
func (d *datum) labels(application string) (values []string, isBehind bool) {
	var stream, shard, operation, worker string
	var rest []string
	for _, n := range d.Dimensions {
		switch n.Name {
		case "StreamId", "StreamName":
			stream = n.Value
			if parts := strings.SplitN(stream, ":", 3); len(parts) == 3 {
				stream = parts[1] // the KCL sends ACCOUNT:NAME:CREATION
			}
		case "ShardId":
			shard = n.Value
		case "Operation":
			operation = n.Value
		case "WorkerIdentifier":
			worker = n.Value
		default:
			rest = append(rest, n.Name+"="+n.Value)
		}
	}
	if d.MetricName == "MillisBehindLatest" && shard != "" {
		return []string{application, stream, shard}, true
	}
	slices.Sort(rest)
	return []string{application, stream, shard, d.MetricName, d.Unit, operation, worker, strings.Join(rest, ",")}, false
}

// admit returns the series with these labels, or nil if a new series would exceed a limit. So that no client crowds out the
// others, an application may have a tenth of the pool. An access key gets more series only while it has fewer than three times as
// many as are free, as in membudget.Budget. That rule also enforces the pool's size.
func (p *pool) admit(key, labels string) *series {
	// The first label is the namespace. input.Namespace can be a substring of the whole form, and would keep that in memory.
	application, _, _ := strings.Cut(labels, separator)
	switch {
	case p.series[labels] != nil:
	case len(labels) > maxLabelBytes:
		p.dropped["labels"]++
	case p.byApplication[application] >= p.size/10:
		p.dropped["application"]++
	case p.byKey[key] >= 3*(p.size-len(p.series)):
		p.dropped["key"]++
	default:
		p.series[labels] = &series{labels: labels, application: application, key: key}
		p.byApplication[application]++
		p.byKey[key]++
	}
	return p.series[labels]
}

// sweepLocked removes expired series if a sweep is due, and returns the time.
func (c *collector) sweepLocked() time.Time {
	now := c.now()
	if now.Sub(c.swept) >= sweepEvery {
		c.swept = now
		c.behind.expire(now)
		c.other.expire(now)
	}
	return now
}

func (p *pool) expire(now time.Time) {
	for labels, s := range p.series {
		if now.Sub(s.touched) > lifetime {
			delete(p.series, labels)
			p.byApplication[s.application]--
			p.byKey[s.key]--
		}
	}
	isZero := func(_ string, n int) bool { return n == 0 }
	maps.DeleteFunc(p.byApplication, isZero)
	maps.DeleteFunc(p.byKey, isZero)
}

// snapshot copies a pool, so that a slow scrape does not delay requests.
func (c *collector) snapshot(p *pool) (all []series, dropped map[string]int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sweepLocked()
	all = make([]series, 0, len(p.series))
	for _, s := range p.series {
		all = append(all, *s)
	}
	return all, maps.Clone(p.dropped)
}

func (c *collector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{descBehind, descReported, descSum, descSamples, descMaximum, descDropped} {
		out <- d
	}
}

func (c *collector) Collect(out chan<- prometheus.Metric) {
	for kind, p := range map[string]*pool{"behind": &c.behind, "other": &c.other} {
		all, dropped := c.snapshot(p)
		for limit, n := range dropped {
			out <- prometheus.MustNewConstMetric(descDropped, prometheus.CounterValue, float64(n), kind, limit)
		}
		for _, s := range all {
			labels := strings.Split(s.labels, separator)
			if p == &c.behind {
				out <- prometheus.MustNewConstMetric(descBehind, prometheus.GaugeValue, s.maximum/1000, labels...)
				out <- prometheus.MustNewConstMetric(descReported, prometheus.GaugeValue, float64(s.reportedMs)/1000, labels...)
				continue
			}
			out <- prometheus.MustNewConstMetric(descSum, prometheus.CounterValue, s.sum, labels...)
			out <- prometheus.MustNewConstMetric(descSamples, prometheus.CounterValue, s.samples, labels...)
			out <- prometheus.MustNewConstMetric(descMaximum, prometheus.GaugeValue, s.maximum, labels...)
		}
	}
}
