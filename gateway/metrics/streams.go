package metrics

import (
	"slices"
	"sync/atomic"
	"time"

	"shardstream/metadata"
)

var (
	descInRecords  = desc(prefix+"incoming_records_total", "Records stored by puts, by stream.", "stream")
	descInBytes    = desc(prefix+"incoming_bytes_total", "Bytes of data and partition keys stored by puts, by stream.", "stream")
	descOutRecords = desc(prefix+"outgoing_records_total", "Records returned to readers, by stream.", "stream")
	descOutBytes   = desc(prefix+"outgoing_bytes_total", "Bytes of data and partition keys returned to readers, by stream.", "stream")
	descAge        = desc(prefix+"iterator_age_seconds", "How far behind now the latest read of a stream ended, 0 at the tip.", "stream")
	descRetention  = desc(prefix+"retention_seconds", "Retention period of a stream.", "stream")
)

// Stream has the metrics of one stream.
type Stream struct {
	*volume
	Age Lag

	name      string
	retention atomic.Int64 // a time.Duration
	isOther   bool         // the stream has no series of its own
	ops       [recordOps]opCounts
	consumers atomic.Pointer[map[string]*Consumer] // by name; replaced as a whole
	monitor   atomic.Pointer[shardMonitor]         // nil if no shard-level metrics are enabled
	tenants   []string                             // that have usage series; protected by Metrics.mu
}

type volume struct{ InRecords, InBytes, OutRecords, OutBytes Count }

func newStream(name string) *Stream {
	s := &Stream{volume: new(volume), name: name}
	s.consumers.Store(&map[string]*Consumer{})
	return s
}

// deleted counts the requests that are still running when their stream is deleted.
var deleted = newStream("")

// OfStream returns the metrics of a stream. Those of a deleted stream are not exported.
func (m *Metrics) OfStream(name string) *Stream {
	if s, ok := m.streams.Load(name); ok {
		return s.(*Stream)
	}
	return deleted
}

// FollowStreams creates and drops metrics to match the streams, shards and consumers in next. Call it before requests see next.
func (m *Metrics) FollowStreams(old, next *metadata.View) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for before, after := range next.Changes(old) {
		if before != nil && next.StreamByName(before.Name) == nil {
			m.dropUsage(m.OfStream(before.Name))
			m.streams.Delete(before.Name)
		}
		if after == nil || metadata.IsLedger(after.Stream) {
			continue
		}
		s := m.addStream(after.Name)
		s.retention.Store(int64(metadata.Retention(after.Stream)))
		m.followConsumers(s, after)
		if !after.SharesShards(before) || !slices.Equal(after.ShardMetrics, before.ShardMetrics) {
			s.followShards(after)
		}
	}
}

func (m *Metrics) addStream(name string) *Stream {
	if s := m.OfStream(name); s != deleted {
		return s
	}
	s := newStream(name)
	if m.isNamed != nil && !m.isNamed(name) {
		m.hasOthers.Store(true)
		s.isOther, s.volume = true, m.others.volume
		for op := range s.ops {
			s.ops[op].shared = &m.others.ops[op]
		}
	}
	m.streams.Store(name, s)
	return s
}

func (m *Metrics) collectStreams(out scrape) {
	var others []*Stream
	for _, value := range m.streams.Range {
		s := value.(*Stream)
		if s.isOther {
			others = append(others, s)
			continue
		}
		s.collectCounters(out)
		out.gauge(descAge, s.Age.seconds(), s.name)
		out.gauge(descRetention, time.Duration(s.retention.Load()).Seconds(), s.name)
		s.collectConsumers(out)
		s.collectShards(out)
	}
	m.collectOthers(out, others)
}

func (s *Stream) collectCounters(out scrape) {
	out.counter(descInRecords, s.InRecords.n.Load(), s.name)
	out.counter(descInBytes, s.InBytes.n.Load(), s.name)
	out.counter(descOutRecords, s.OutRecords.n.Load(), s.name)
	out.counter(descOutBytes, s.OutBytes.n.Load(), s.name)
	s.collectOps(out)
}
