package traffic

import (
	"context"
	"encoding/json"
	"math"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"shardstream/gateway/metrics"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// ledBy returns metadata with brokers a and b, and with stream 1, whose shards the given nodes lead.
func ledBy(nodes ...string) *metadata.View {
	m := new(metadata.View).Apply([]*pb.MetadataEvent{{Streams: []*pb.Stream{{Id: 1}}, Brokers: []*pb.Broker{{NodeId: "a"}, {NodeId: "b"}}}})
	v := m.Stream(1)
	for i, node := range nodes {
		v.Shards = append(v.Shards, &pb.Shard{Number: uint32(i)})
		v.Routes = append(v.Routes, metadata.Route{Shard: v.Shards[i], Node: node})
	}
	return m
}

// written returns a table with the records of each shard. Its rows are those of a later release.
func written(incarnation uint64, elapsedMs int64, records ...uint64) *pb.TrafficResponse {
	r := &pb.TrafficResponse{Incarnation: incarnation, ElapsedMs: elapsedMs}
	for i, n := range records {
		row := [stream.Counters + 1]uint64{stream.WriteRecords: n}
		r.StreamIds, r.Shards, r.Counters = append(r.StreamIds, 1), append(r.Shards, uint32(i)), append(r.Counters, row[:]...)
	}
	return r
}

func readingOf(second int64, view *metadata.View, a, b *pb.TrafficResponse) *reading {
	r := &reading{at: time.Unix(second, 0), clusterMs: second * 1000, view: view, brokers: map[string]*brokerCounters{"b": parseCounters(b)}}
	if a != nil {
		r.brokers["a"] = parseCounters(a)
	}
	return r
}

// record takes two readings as a whole step.
func (s *Sampler) record(before, now *reading) {
	sample := s.sample(before, now)
	s.recordLoad(sample)
	s.recordStep(sample)
}

func TestRatesHaveGapsInsteadOfZerosOrSpikes(t *testing.T) {
	for name, c := range map[string]struct {
		leader       string
		before, a, b *pb.TrafficResponse
		want         string
	}{
		"steady":        {"a", written(1, 0, 900), written(1, 2000, 920), written(1, 2000), "[10]"},
		"idle":          {"a", written(1, 0, 900), written(1, 2000, 900), written(1, 2000), "[0]"},
		"leader moved":  {"b", written(1, 0, 900), written(1, 2000, 908), written(1, 2000, 12), "[10]"},
		"new replica":   {"a", written(1, 0, 900), written(1, 2000, 20), written(1, 2000), "[10]"},
		"restart":       {"a", written(1, 0, 900), written(2, 2000, 20), written(1, 2000), "[null]"},
		"silent":        {"a", written(1, 0, 900), nil, written(1, 2000), "[null]"},
		"leader died":   {"b", written(1, 0, 900), nil, written(1, 2000, 12), "[null]"},
		"answers again": {"a", nil, written(1, 2000, 920), written(1, 2000), "[null]"},
	} {
		s := New(Config{})
		s.OfStream(1, 0)
		s.OfShard(1, 0, 0)
		s.record(readingOf(1, ledBy("a"), c.before, written(1, 0)), readingOf(3, ledBy(c.leader), c.a, c.b))
		for _, series := range []Series{s.OfStream(1, 0), s.OfShard(1, 0, 0)} {
			if got, _ := json.Marshal(series.Leaders["writeRecords"]); string(got) != c.want {
				t.Errorf("%s: %s, want %s", name, got, c.want)
			}
		}
	}
}

func TestAThrottledShardIsTheHottest(t *testing.T) {
	view, now := ledBy("a", "a"), written(1, 1000, 990, 1000)
	now.Counters[stream.ThrottledRecords] = 500
	s := newSample(readingOf(1, view, written(1, 0), written(1, 0)), readingOf(2, view, now, written(1, 1000)))
	s.WindowMs = 1000
	if got, want := mean([]*Sample{s}).StreamLoad(1), (StreamLoad{WriteRecords: 1990, Throttled: 500, HottestShare: 0.99}); got != want {
		t.Fatalf("%+v, want %+v", got, want)
	}
}

func TestLoadIsTheMeanOfItsWindow(t *testing.T) {
	s, one, two := New(Config{}), ledBy("a"), ledBy("a", "a")
	// Shard 0 gets 500 records every 5 s. Shard 1 is created after 50 s, and gets 40 records per second.
	read := func(second int64) *reading {
		if second <= 50 {
			return readingOf(second, one, written(1, second*1000, uint64(second/5*500)), written(1, second*1000))
		}
		return readingOf(second, two, written(1, second*1000, uint64(second/5*500), uint64(second-50)*40), written(1, second*1000))
	}
	for second := int64(1); second <= 60; second++ {
		s.record(read(second-1), read(second))
		if second < 30 {
			continue
		}
		load := s.Load()
		if got := load.ShardLoad(1, 0).WriteRecords; math.Abs(float64(got)-100) > 0.1 || load.WindowMs != 30_000 {
			t.Fatalf("after %d s: %v records/s in %d ms", second, got, load.WindowMs)
		}
		if got := load.ShardLoad(1, 1).WriteRecords; second > 50 && math.Abs(float64(got)-40) > 0.1 {
			t.Fatalf("after %d s: the new shard has %v records/s", second, got)
		}
	}
}

func TestHistoryKeepsItsStartAndItsSumInBoundedMemory(t *testing.T) {
	const seconds = 10_000
	var h history
	for i := range int64(seconds) {
		h.add(point{i * 1000, (i + 1) * 1000, rates{float32(i % 2)}}, shardPoints)
	}
	sum := 0.0
	for _, p := range h.points {
		sum += float64(p.rates[0]) * float64(p.toMs-p.fromMs) / 1000
	}
	recent := len(h.after((seconds - 20) * 1000))
	if cap(h.points) > shardPoints || h.points[0].fromMs != 0 || math.Abs(sum-seconds/2) > 1 || recent != 20 {
		t.Fatalf("%d points from %d ms with the sum %f; the last 20 s have %d", cap(h.points), h.points[0].fromMs, sum, recent)
	}
}

func TestBusyAndViewedShardsKeepTheirHistory(t *testing.T) {
	h := histories[string]{2, shardPoints, make(map[string]*history)}
	h.admit(map[string]*rates{"calm": {1}, "calmer": {0.5}})
	h.view("viewed")
	h.admit(map[string]*rates{"warm": {5}, "hot": {50}})
	if len(h.byKey) != 2 || h.byKey["viewed"] == nil || h.byKey["hot"] == nil {
		t.Fatal(h.byKey)
	}
}

type fakeBroker struct {
	pb.DataClient
	paused bool
	calls  atomic.Int64
}

func (b *fakeBroker) Traffic(ctx context.Context, _ *pb.TrafficRequest, _ ...grpc.CallOption) (*pb.TrafficResponse, error) {
	if b.paused {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return written(1, time.Now().UnixMilli(), uint64(b.calls.Add(1))), nil
}

func TestSamplerHurriesOnlyForViewersAndSurvivesAPausedBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		view, brokers := ledBy("a", "b"), map[string]*fakeBroker{"a": {}, "b": {paused: true}}
		s := New(Config{
			Metrics: new(metrics.Metrics), ClusterMs: func() int64 { return time.Now().UnixMilli() },
			View:   func() *metadata.View { return view },
			Broker: func(_ *metadata.View, node string) (pb.DataClient, error) { return brokers[node], nil },
		})
		go s.Run(t.Context())
		time.Sleep(time.Minute)
		idle := brokers["a"].calls.Swap(0)
		load := s.Load().ShardLoads(view.Stream(1))
		time.Sleep(viewedFor)
		if viewed := brokers["a"].calls.Load(); idle > 6 || viewed < 5 || len(load.Shards) != 1 || len(load.Unknown) != 1 {
			t.Fatalf("%d readings in an idle minute, %d for a viewer; %+v", idle, viewed, load)
		}
	})
}

// BenchmarkSample reports the percentage of a core that a viewer of 2,000 busy shards costs, without RPCs.
func BenchmarkSample(b *testing.B) {
	nodes, records := make([]string, 2000), make([]uint64, 2000)
	for i := range nodes {
		nodes[i], records[i] = "a", 1
	}
	s, view, table := New(Config{}), ledBy(nodes...), written(1, 1000, records...)
	before := readingOf(0, view, written(1, 0, make([]uint64, 2000)...), written(1, 0))
	for b.Loop() {
		now := readingOf(before.at.Unix()+1, view, table, written(1, 1000))
		s.record(before, now)
		before.at = now.at
		_, _ = json.Marshal(s.Load().ShardLoads(view.Stream(1)))
	}
	b.ReportMetric(100*b.Elapsed().Seconds()/float64(b.N)/before.pause().Seconds(), "%core")
}

func TestExpiredShardsLoseTheirHistory(t *testing.T) {
	s, view := New(Config{}), ledBy("a", "a", "a")
	for number := range uint32(3) {
		s.OfShard(1, number, 0)
	}
	v := view.Stream(1)
	v.Shards, v.Routes = v.Shards[1:], v.Routes[2:] // shard 0 is forgotten
	v.Shards[0].State = pb.ShardState_SHARD_STATE_EXPIRED
	s.record(readingOf(1, view, written(1, 0), written(1, 0)), readingOf(2, view, written(1, 1000), written(1, 1000)))
	if len(s.shards.byKey) != 1 || s.shards.byKey[shardID(1, 2)] == nil {
		t.Errorf("got the histories %v", s.shards.byKey)
	}
}

func TestRowsWithFewerCounters(t *testing.T) {
	const width = int(stream.OtherReadBytes)
	counters := make([]uint64, 2*width)
	counters[width+int(stream.WriteBytes)] = 7
	b := parseCounters(&pb.TrafficResponse{StreamIds: []uint64{1, 1}, Shards: []uint32{0, 1}, Counters: counters})
	if b == nil || b.shards[shardID(1, 0)][stream.OtherReadBytes] != 0 || b.shards[shardID(1, 1)][stream.WriteBytes] != 7 {
		t.Errorf("got %+v", b)
	}
}
