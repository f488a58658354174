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

func (s *shardCounts) add(metric pb.ShardMetric, n int) {
	if s != nil {
		s.values[metric].Add(int64(n))
	}
}

// CountWrite counts a stored record.
func (s *shardCounts) CountWrite(bytes int) {
	s.add(pb.ShardMetric_SHARD_METRIC_INCOMING_RECORDS, 1)
	s.add(pb.ShardMetric_SHARD_METRIC_INCOMING_BYTES, bytes)
}

// WriteExceeded counts a record that was refused because the shard is over its throughput.
func (s *shardCounts) WriteExceeded() {
	s.add(pb.ShardMetric_SHARD_METRIC_WRITE_PROVISIONED_THROUGHPUT_EXCEEDED, 1)
}

// CountRead counts records that were returned to a reader.
func (s *shardCounts) CountRead(records, bytes int) {
	s.add(pb.ShardMetric_SHARD_METRIC_OUTGOING_RECORDS, records)
	s.add(pb.ShardMetric_SHARD_METRIC_OUTGOING_BYTES, bytes)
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
	s.add(pb.ShardMetric_SHARD_METRIC_READ_PROVISIONED_THROUGHPUT_EXCEEDED, 1)
}

// shardMonitor has the counts of a stream's shards, and is replaced as a whole. Only streams with enabled shard-level
// metrics have a monitor, so requests to other streams pay for one nil check.
type shardMonitor struct {
	stream  uint64 // id; a new stream with the same name starts at zero
	shards  map[uint32]*shardCounts
	enabled []pb.ShardMetric
}

// Shard returns the counts of a shard, nil if the stream has no shard-level metrics.
func (s *Stream) Shard(number uint32) *shardCounts {
	m := s.monitor.Load()
	if m == nil {
		return nil
	}
	return m.shards[number]
}

// followShards updates the monitor after a change of the stream.
func (s *Stream) followShards(v *metadata.Stream) {
	if len(v.ShardMetrics) == 0 || s.isOther {
		s.monitor.Store(nil)
		return
	}
	was := s.monitor.Load()
	if was == nil || was.stream != v.Id {
		was = new(shardMonitor)
	}
	shards := make(map[uint32]*shardCounts, len(v.Shards))
	for _, shard := range v.Shards {
		switch shard.State {
		case pb.ShardState_SHARD_STATE_OPEN, pb.ShardState_SHARD_STATE_SEALING, pb.ShardState_SHARD_STATE_CLOSED:
			counts := was.shards[shard.Number]
			if counts == nil {
				counts = new(shardCounts)
			}
			for _, metric := range v.ShardMetrics {
				// A metric is counted even while it is disabled, but must start at zero when it is enabled.
				if !slices.Contains(was.enabled, metric) {
					counts.reset(metric)
				}
			}
			shards[shard.Number] = counts
		}
	}
	s.monitor.Store(&shardMonitor{v.Id, shards, v.ShardMetrics})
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
	return desc("shardstream_shard_"+name, help, "stream", "shard")
}

// collectShards exports the enabled shard-level metrics. Each gateway counts its own requests, so a shard's count is the
// sum over all gateways.
func (s *Stream) collectShards(out scrape) {
	monitor := s.monitor.Load()
	if monitor == nil {
		return
	}
	for number, counts := range monitor.shards {
		for _, metric := range monitor.enabled {
			value, shard := counts.values[metric].Load(), stream.ShardName(number)
			if metric != pb.ShardMetric_SHARD_METRIC_ITERATOR_AGE_MILLISECONDS {
				out.counter(shardDescs[metric], value, s.name, shard)
			} else if counts.read.Load() {
				out.gauge(shardDescs[metric], float64(value)/1000, s.name, shard)
			}
		}
	}
}
