package traffic

import (
	"context"
	"math"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"shardstream/gateway/metrics"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// producer is a broker whose one shard has the records that a function of the time returns.
type producer struct {
	pb.DataClient
	began   time.Time
	records func(since time.Duration) uint64
}

func (p producer) Traffic(context.Context, *pb.TrafficRequest, ...grpc.CallOption) (*pb.TrafficResponse, error) {
	since := time.Since(p.began)
	return written(1, since.Milliseconds(), p.records(since)), nil
}

// startSampler must run in a bubble. Only broker a has records.
func startSampler(t *testing.T, records func(since time.Duration) uint64) *Sampler {
	view := ledBy("a")
	brokers := map[string]producer{
		"a": {began: time.Now(), records: records},
		"b": {began: time.Now(), records: func(time.Duration) uint64 { return 0 }},
	}
	s := New(Config{
		Metrics:   new(metrics.Metrics),
		View:      func() *metadata.View { return view },
		Broker:    func(_ *metadata.View, node string) (pb.DataClient, error) { return brokers[node], nil },
		ClusterMs: func() int64 { return time.Now().UnixMilli() },
	})
	go s.Run(t.Context())
	return s
}

func TestViewersDoNotChangeAGraph(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bursts := func(since time.Duration) uint64 { return 500 * uint64(since/(5*time.Second)) }
		watched, unwatched := startSampler(t, bursts), startSampler(t, bursts)
		time.Sleep(time.Second / 2)
		for second := range 120 {
			time.Sleep(time.Second)
			mean := watched.Load().StreamMean(1)
			if rate := mean.Leaders["writeRecords"][0]; second > 40 && (math.Abs(float64(rate)-100) > 0.1 || mean.WindowMs != 30_000) {
				t.Fatalf("after %d s, the figure is %v records/s in %d ms", second, rate, mean.WindowMs)
			}
		}
		got, want := watched.OfStream(1, 0), unwatched.OfStream(1, 0)
		if rates := got.Leaders["writeRecords"]; !reflect.DeepEqual(got.AtMs, want.AtMs) || !slices.Equal(rates, want.Leaders["writeRecords"]) {
			t.Errorf("a viewer gets %v, and others get %v", rates, want.Leaders["writeRecords"])
		}
	})
}

func TestGraphsOfAnHourAndADay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const length = 30 * time.Hour
		// The rate is 10 records/s, and 100 in two periods.
		peaks := map[time.Duration]struct{ from, to time.Duration }{
			time.Hour:      {length - 40*time.Minute, length - 30*time.Minute},
			24 * time.Hour: {length - 20*time.Hour, length - 16*time.Hour},
		}
		records := func(since time.Duration) uint64 {
			n := 10 * since.Seconds()
			for _, p := range peaks {
				n += 90 * max(0, min(since, p.to)-p.from).Seconds()
			}
			return uint64(n)
		}
		began, s := time.Now(), startSampler(t, records)
		time.Sleep(length + time.Second/2)
		for span, peak := range peaks {
			graph := s.OfStream(1, began.Add(length-span).UnixMilli())
			rates, peakPoints := graph.Leaders["writeRecords"], 0
			for i := 1; i < len(rates); i++ {
				from, to := time.UnixMilli(graph.AtMs[i-1]).Sub(began), time.UnixMilli(graph.AtMs[i]).Sub(began)
				want := float64(records(to)-records(from)) / (to - from).Seconds()
				if math.Abs(float64(rates[i])-want) > 0.1 || to-from > span/24 {
					t.Errorf("%v: the point from %v to %v has %v records/s, want %v", span, from, to, rates[i], want)
				}
				if from >= peak.from && to <= peak.to {
					peakPoints++
				}
			}
			if first := time.UnixMilli(graph.AtMs[0]).Sub(began); peakPoints < 3 || first > length-span+span/24 {
				t.Errorf("%v: the graph starts at %v, and has %d points of the peak", span, first, peakPoints)
			}
		}
	})
}

func TestLoadOfAChildCoversItsAge(t *testing.T) {
	const openedMs, rate = 41_900, 850
	withChild := func(state pb.ShardState) *metadata.View {
		view := ledBy("a", "a")
		child := view.Stream(1).Shards[1]
		child.State, child.CreatedMs, child.Parents = state, openedMs, []uint32{0}
		return view
	}
	creating, open := withChild(pb.ShardState_SHARD_STATE_CREATING), withChild(pb.ShardState_SHARD_STATE_OPEN)
	read := func(second int64) *reading {
		view, ageMs := open, second*1000-openedMs
		if ageMs < 0 {
			view, ageMs = creating, 0
		}
		return readingOf(second, view, written(1, second*1000, 0, uint64(ageMs*rate/1000)), written(1, second*1000))
	}
	s := New(Config{})
	for second := int64(40); second <= 55; second++ {
		s.record(read(second-1), read(second))
		loads, ageMs := s.Load().ShardLoads(open.Stream(1)), second*1000-openedMs
		if ageMs < measuringMs {
			if !slices.Equal(loads.Measuring, []uint32{1}) || len(loads.Shards) > 0 {
				t.Errorf("at the age of %d ms: %+v", ageMs, loads)
			}
		} else if len(loads.Shards) != 1 || math.Abs(float64(loads.WriteRecords[0])-rate) > 1 || loads.YoungMs[1] != ageMs {
			t.Errorf("at the age of %d ms: %+v", ageMs, loads)
		}
	}
}
