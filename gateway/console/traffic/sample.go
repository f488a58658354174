package traffic

import (
	"time"

	"shardstream/gateway/metrics"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A reading has all counters at one time.
type reading struct {
	at        time.Time
	clusterMs int64
	view      *metadata.View
	brokers   map[string]*brokerCounters // by node; only those that answered
	gateway   map[string]metrics.Totals  // by stream name; only streams with calls
}

type brokerCounters struct {
	incarnation uint64
	elapsedMs   int64
	shards      map[stream.ShardID]*[stream.Counters]uint64
}

// parseCounters returns nil if the table is malformed. Rows can be shorter or longer than stream.Counters during an upgrade.
func parseCounters(r *pb.TrafficResponse) *brokerCounters {
	rows := len(r.Shards)
	if len(r.StreamIds) != rows || len(r.Counters) < rows {
		return nil
	}
	b := &brokerCounters{r.Incarnation, r.ElapsedMs, make(map[stream.ShardID]*[stream.Counters]uint64, rows)}
	for i, number := range r.Shards {
		width := len(r.Counters) / rows
		row := new([stream.Counters]uint64)
		copy(row[:], r.Counters[width*i:width*(i+1)])
		b.shards[shardID(r.StreamIds[i], number)] = row
	}
	return b
}

func shardID(streamID uint64, number uint32) stream.ShardID {
	return stream.ShardID{Stream: stream.StreamID(streamID), Number: number}
}

// A Sample has the mean rates between two readings. It never changes.
type Sample struct {
	AtMs     int64 // 0 before the second reading
	WindowMs int64 // the time between the readings

	view      *metadata.View // of the later reading
	clusterMs int64          // of the later reading
	earlier   *metadata.View // of the earlier reading
	parts     []*Sample      // those of which this sample is the mean

	// These maps omit idle streams and shards.
	shards  map[stream.ShardID]*rates
	streams map[stream.StreamID]*rates
	hottest map[stream.StreamID]stream.ShardID
	total   rates // of the brokers that answered

	// A shard is unknown if its leader lacks one of the readings. Its stream is then partial.
	unknown map[stream.ShardID]bool
	partial map[stream.StreamID]bool
}

func emptySample(view *metadata.View) *Sample {
	return &Sample{
		view:   view,
		shards: make(map[stream.ShardID]*rates), streams: make(map[stream.StreamID]*rates), hottest: make(map[stream.StreamID]stream.ShardID),
		unknown: make(map[stream.ShardID]bool), partial: make(map[stream.StreamID]bool),
	}
}

func newSample(before, now *reading) *Sample {
	s := emptySample(now.view)
	s.clusterMs, s.earlier = now.clusterMs, before.view
	measured := make(map[string]bool)
	for node, b := range now.brokers {
		if a := before.brokers[node]; a != nil && a.incarnation == b.incarnation && a.elapsedMs < b.elapsedMs {
			measured[node] = true
			s.addBroker(a, b)
		}
	}
	for id, r := range s.shards {
		entry(s.streams, id.Stream).add(r)
	}
	for name, totals := range now.gateway {
		if totals != before.gateway[name] {
			r := gatewayRates(before.gateway[name], totals, now.at.Sub(before.at).Seconds())
			entry(s.streams, stream.StreamID(now.view.StreamByName(name).Id)).add(&r)
		}
	}
	for _, r := range s.streams {
		s.total.add(r)
	}
	if len(measured) == 0 {
		s.total = s.total.withGap()
	}
	s.markUnknown(now.view, measured)
	if before.view != now.view {
		s.markUnknown(before.view, measured)
	}
	return s
}

// addBroker adds what a broker served between two readings. It ignores who leads now, so a shard
// that changed its leader has the sum of both leaders.
func (s *Sample) addBroker(before, now *brokerCounters) {
	seconds := float32(now.elapsedMs-before.elapsedMs) / 1000
	for id, counters := range now.shards {
		grown := growth(before.shards[id], counters)
		if grown == [stream.Counters]uint64{} {
			continue
		}
		r := entry(s.shards, id)
		for c, n := range grown {
			r[c] += float32(n) / seconds
		}
	}
}

func growth(before, now *[stream.Counters]uint64) (grown [stream.Counters]uint64) {
	for c := range now {
		if before == nil || now[c] < before[c] {
			return *now // the replica is new, and has counted from 0
		}
		grown[c] = now[c] - before[c]
	}
	return grown
}

func (s *Sample) markUnknown(view *metadata.View, measured map[string]bool) {
	for v := range view.All {
		for _, route := range v.Routes {
			if !measured[route.Node] {
				id := shardID(v.Id, route.Shard.Number)
				s.unknown[id], s.partial[id.Stream] = true, true
			}
		}
	}
}

func entry[K comparable](m map[K]*rates, key K) *rates {
	r := m[key]
	if r == nil {
		r = new(rates)
		m[key] = r
	}
	return r
}
