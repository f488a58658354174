package metrics

import (
	"slices"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// shardCounts has the shard-level metrics of one shard. It counts all seven, whichever are
// enabled. The methods of a nil shardCounts do nothing.
type shardCounts struct {
	values [len(shardDescs)]atomic.Int64 // by pb.ShardMetric; the iterator age is in ms
	read   atomic.Bool                   // a GetRecords has set the iterator age
}

func (s *shardCounts) reset(metric pb.ShardMetric) {
	s.values[metric].Store(0)
	if metric == pb.ShardMetric_SHARD_METRIC_ITERATOR_AGE_MILLISECONDS {
		s.read.Store(false)
	}
}

// CountWrite counts a stored record.
func (s *shardCounts) CountWrite(bytes int) {
	if s != nil {
		s.values[pb.ShardMetric_SHARD_METRIC_INCOMING_RECORDS].Add(1)
		s.values[pb.ShardMetric_SHARD_METRIC_INCOMING_BYTES].Add(int64(bytes))
	}
}

// WriteExceeded counts a record that was refused because the shard is over its throughput.
func (s *shardCounts) WriteExceeded() {
	if s != nil {
		s.values[pb.ShardMetric_SHARD_METRIC_WRITE_PROVISIONED_THROUGHPUT_EXCEEDED].Add(1)
	}
}

// CountRead counts records that were returned to a reader.
func (s *shardCounts) CountRead(records, bytes int) {
	if s != nil {
		s.values[pb.ShardMetric_SHARD_METRIC_OUTGOING_RECORDS].Add(int64(records))
		s.values[pb.ShardMetric_SHARD_METRIC_OUTGOING_BYTES].Add(int64(bytes))
	}
}

// Behind sets the iterator age: the MillisBehindLatest of the latest GetRecords.
func (s *shardCounts) Behind(behindMs int64) {
	if s != nil {
		s.values[pb.ShardMetric_SHARD_METRIC_ITERATOR_AGE_MILLISECONDS].Store(behindMs)
		s.read.Store(true)
	}
}

// ReadExceeded counts a GetRecords that was refused because the shard is over its throughput.
func (s *shardCounts) ReadExceeded() {
	if s != nil {
		s.values[pb.ShardMetric_SHARD_METRIC_READ_PROVISIONED_THROUGHPUT_EXCEEDED].Add(1)
	}
}

// shardMonitor has the counts of a stream's shards. Only streams with enabled shard-level metrics
// have a monitor, so requests to other streams pay for one nil check.
type shardMonitor struct {
	stream uint64                                  // id; a new stream with the same name starts at zero
	shards atomic.Pointer[map[uint32]*shardCounts] // replaced as a whole

	enabled []pb.ShardMetric // protected by Metrics.mu
}

// Shard returns the counts of a shard, nil if the stream has no shard-level metrics.
func (s *Stream) Shard(number uint32) *shardCounts {
	m := s.monitor.Load()
	if m == nil {
		return nil
	}
	return (*m.shards.Load())[number]
}

// follow updates the monitor after a change of the stream. The caller holds all.mu.
func (s *Stream) follow(v *metadata.Stream) {
	if len(v.ShardMetrics) == 0 || s.isOther {
		s.monitor.Store(nil)
		return
	}
	was := s.monitor.Load()
	if was == nil || was.stream != v.Id {
		was = &shardMonitor{stream: v.Id}
		was.shards.Store(&map[uint32]*shardCounts{})
	}
	known, shards := *was.shards.Load(), make(map[uint32]*shardCounts, len(v.Shards))
	for _, shard := range v.Shards {
		switch shard.State {
		case pb.ShardState_SHARD_STATE_OPEN, pb.ShardState_SHARD_STATE_SEALING, pb.ShardState_SHARD_STATE_CLOSED:
			counts := known[shard.Number]
			if counts == nil {
				counts = new(shardCounts)
			}
			for _, metric := range v.ShardMetrics {
				if !slices.Contains(was.enabled, metric) {
					counts.reset(metric)
				}
			}
			shards[shard.Number] = counts
		}
	}
	was.enabled = v.ShardMetrics
	was.shards.Store(&shards)
	s.monitor.Store(was)
}

// shardDescs describes the exported shard-level metrics.
var shardDescs = [...]*prometheus.Desc{
	pb.ShardMetric_SHARD_METRIC_INCOMING_BYTES:                        shardDesc("incoming_bytes_total", "Bytes of data and partition keys stored in a shard."),
	pb.ShardMetric_SHARD_METRIC_INCOMING_RECORDS:                      shardDesc("incoming_records_total", "Records stored in a shard."),
	pb.ShardMetric_SHARD_METRIC_OUTGOING_BYTES:                        shardDesc("outgoing_bytes_total", "Bytes of data and partition keys returned to readers of a shard."),
	pb.ShardMetric_SHARD_METRIC_OUTGOING_RECORDS:                      shardDesc("outgoing_records_total", "Records returned to readers of a shard."),
	pb.ShardMetric_SHARD_METRIC_WRITE_PROVISIONED_THROUGHPUT_EXCEEDED: shardDesc("write_throughput_exceeded_total", "Records refused because their shard is over its throughput."),
	pb.ShardMetric_SHARD_METRIC_READ_PROVISIONED_THROUGHPUT_EXCEEDED:  shardDesc("read_throughput_exceeded_total", "GetRecords calls refused because the shard is over its throughput."),
	pb.ShardMetric_SHARD_METRIC_ITERATOR_AGE_MILLISECONDS:             shardDesc("iterator_age_seconds", "How far behind now the latest GetRecords of a shard ended, 0 at the tip."),
}

func shardDesc(name, help string) *prometheus.Desc {
	return prometheus.NewDesc("shardstream_shard_"+name, help, []string{"stream", "shard"}, nil)
}

// collectShards exports the enabled shard-level metrics. Each gateway counts its own requests, so a shard's count is the
// sum over all gateways.
func (m *Metrics) collectShards(ch chan<- prometheus.Metric) {
	type monitored struct {
		name    string
		enabled []pb.ShardMetric
		shards  map[uint32]*shardCounts
	}
	var all []monitored
	m.mu.Lock()
	for name, s := range m.streams.Range {
		if monitor := s.(*Stream).monitor.Load(); monitor != nil {
			all = append(all, monitored{name.(string), monitor.enabled, *monitor.shards.Load()})
		}
	}
	m.mu.Unlock()
	for _, s := range all {
		for number, counts := range s.shards {
			for _, metric := range s.enabled {
				kind, value := prometheus.CounterValue, float64(counts.values[metric].Load())
				if metric == pb.ShardMetric_SHARD_METRIC_ITERATOR_AGE_MILLISECONDS {
					if !counts.read.Load() {
						continue // nobody has read the shard yet
					}
					kind, value = prometheus.GaugeValue, value/1000
				}
				ch <- prometheus.MustNewConstMetric(shardDescs[metric], kind, value, s.name, stream.ShardName(number))
			}
		}
	}
}
