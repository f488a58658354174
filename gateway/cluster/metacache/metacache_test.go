package metacache

import (
	"context"
	"io"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/goleak"
	"google.golang.org/grpc"

	"shardstream/gateway/metrics"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	_ "shardstream/test/harness/bubble"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// emptyCache returns a metacache without metadata and without a watch.
func emptyCache(t *testing.T, cluster pb.ClusterClient) *Cache {
	t.Helper()
	m, err := metrics.New(nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	return newCache(Config{Cluster: cluster, Metrics: m, Now: time.Now, Changed: func(*metadata.View) {}})
}

// whole returns the first event of a watch: a cluster with some streams.
func whole(index uint64, cluster string, names ...string) *pb.MetadataEvent {
	e := &pb.MetadataEvent{Index: index, Reset_: true, Cluster: &pb.ClusterInfo{Id: cluster}}
	for i, n := range names {
		e.Streams = append(e.Streams, &pb.Stream{Id: uint64(i) + 1, Name: n})
	}
	return e
}

// TestCacheIgnoresOlderMetadata begins a watch at a broker that is behind. Requests must not see
// that broker's metadata until the broker has caught up. The metadata of another cluster replaces
// the metacache's copy, even if the new index is lower.
func TestCacheIgnoresOlderMetadata(t *testing.T) {
	r := emptyCache(t, nil)
	shows := func(index uint64, names ...string) {
		t.Helper()
		if m := r.Load(); m.Index != index || !slices.Equal(m.StreamNames(), names) {
			t.Errorf("shows %d %q, not %d %q", m.Index, m.StreamNames(), index, names)
		}
	}
	r.pending = step{}
	r.apply(whole(10, "c", "a", "b"))
	shows(10, "a", "b")

	r.pending = step{}
	if m := r.apply(whole(3, "c", "a")); m != nil {
		t.Errorf("the metacache took the older index %d", m.Index)
	}
	shows(10, "a", "b")
	r.apply(&pb.MetadataEvent{Index: 9, Streams: []*pb.Stream{{Id: 2, Name: "b"}}})
	shows(10, "a", "b")
	r.apply(&pb.MetadataEvent{Index: 9}) // a heartbeat
	shows(10, "a", "b")
	r.apply(&pb.MetadataEvent{Index: 11, Streams: []*pb.Stream{{Id: 3, Name: "c"}}})
	shows(11, "a", "b", "c")

	r.pending = step{}
	r.apply(&pb.MetadataEvent{Index: 20, Reset_: true}) // a broker that knows no cluster
	shows(11, "a", "b", "c")
	r.pending = step{}
	r.apply(whole(2, "another", "z"))
	shows(2, "z")
}

// TestMetricsOfLateSubscriptions begins a subscription with metadata from before its stream was
// deleted. The subscription must leave no series.
func TestMetricsOfLateSubscriptions(t *testing.T) {
	shown := prometheus.NewRegistry()
	m, err := metrics.New(shown, func() int64 { return 0 })
	if err != nil {
		t.Fatal(err)
	}
	r := newCache(Config{Metrics: m, Now: time.Now})
	r.apply(whole(1, "c", "kept", "deleted"))
	r.apply(&pb.MetadataEvent{Index: 2, RemovedStreams: []uint64{2}})
	m.OfConsumer("deleted", "late").Begun.Inc()
	r.apply(&pb.MetadataEvent{Index: 3})
	families, err := shown.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() == "shardstream_gateway_subscribe_total" {
			t.Errorf("the series still exist: %v", f)
		}
	}
}

// dyingBroker sends its metadata, and then ends the watch.
type dyingBroker struct {
	pb.ClusterClient
	grpc.ClientStream
	event *pb.MetadataEvent
}

func (b *dyingBroker) WatchMetadata(context.Context, *pb.WatchMetadataRequest, ...grpc.CallOption) (grpc.ServerStreamingClient[pb.MetadataEvent], error) {
	return b, nil
}

func (b *dyingBroker) Recv() (*pb.MetadataEvent, error) {
	e := b.event
	if b.event = nil; e == nil {
		return nil, io.EOF
	}
	return e, nil
}

// TestUnready checks that a metacache without a broker stays ready for readyGrace.
func TestUnready(t *testing.T) {
	r := emptyCache(t, &dyingBroker{event: whole(1, "c")})
	if r.Unready() == nil {
		t.Error("ready without metadata")
	}
	r.silence = time.Hour
	if received, err := r.watchOnce(t.Context(), func() {}); !received || err != io.EOF {
		t.Fatal(received, err)
	}
	if err := r.Unready(); err != nil {
		t.Errorf("at once: %v", err)
	}
	r.watching.lost = r.watching.lost.Add(-readyGrace)
	if r.Unready() == nil {
		t.Error("ready without a broker")
	}
}

// TestFencedBrokerResetsTheSilence checks that a metacache becomes impatient again once the cluster has
// confirmed a failure. Otherwise each silent broker would double the time of the next failover.
func TestFencedBrokerResetsTheSilence(t *testing.T) {
	broker := &dyingBroker{}
	r := emptyCache(t, broker)
	r.cfg.Silence = time.Minute
	for i, c := range []struct {
		state pb.BrokerState
		want  time.Duration
	}{
		{pb.BrokerState_BROKER_STATE_LIVE, time.Hour},
		{pb.BrokerState_BROKER_STATE_FENCED, time.Minute},
		{pb.BrokerState_BROKER_STATE_FENCED, time.Hour}, // an old failure explains no new silence
	} {
		r.silence, broker.event = time.Hour, whole(uint64(i+1), "c")
		broker.event.Brokers = []*pb.Broker{{NodeId: "a", State: c.state, FeatureLevel: metadata.MinLevel}}
		_, _ = r.watchOnce(t.Context(), func() {})
		if r.silence != c.want {
			t.Errorf("watch %d: the limit is %v, want %v", i, r.silence, c.want)
		}
	}
}

// TestLeaderlessWatches checks that the metacache does not change from broker to broker while there
// is no raft leader. Each change would transfer the whole metadata.
func TestLeaderlessWatches(t *testing.T) {
	w := &watching{}
	left := 0
	for range 20 {
		w.begin(func(error) { left++ })
		w.markStarted()
		w.leaveIfLeaderless(true)
	}
	if left != 1 {
		t.Errorf("the metacache left %d of 20 watches at once", left)
	}
}

// TestReadIndexIsShared checks that callers that arrive during a call share the next call, because
// the current call's index may be too old for them.
func TestReadIndexIsShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var wg sync.WaitGroup
		defer wg.Wait()
		let := make(chan struct{})
		calls := uint64(0)
		r := &indexReader{owner: &wg, ask: func() (uint64, error) {
			calls++
			n := calls
			<-let
			return n, nil
		}}
		read := func(to chan uint64) {
			i, err := r.read(t.Context())
			if err != nil {
				t.Error(err)
			}
			to <- i
		}
		const late = 20
		first, others := make(chan uint64, 1), make(chan uint64, late)
		go read(first)
		synctest.Wait()
		for range late {
			go read(others)
		}
		synctest.Wait()
		close(let)
		if i := <-first; i != 1 {
			t.Errorf("the first caller got %d", i)
		}
		for range late {
			if i := <-others; i != 2 {
				t.Errorf("a later caller got %d", i)
			}
		}
	})
}

// TestClock checks that the time continues between two messages, and that a delayed message does
// not set it back.
func TestClock(t *testing.T) {
	own := time.UnixMilli(1e12)
	c := Clock{own: func() time.Time { return own }}
	want := func(ms int64) {
		t.Helper()
		if got := c.NowMs(); got != ms {
			t.Fatalf("%d, not %d", got, ms)
		}
	}
	want(own.UnixMilli()) // no message yet
	c.set(1000, false)
	want(1000)
	own = own.Add(100 * time.Millisecond)
	want(1100)
	c.set(1050, false)
	want(1100)
	c.set(1200, false)
	want(1200)
	own = own.Add(readingLife - time.Millisecond)
	c.set(500, false)
	want(1199 + readingLife.Milliseconds())
	own = own.Add(time.Millisecond)
	c.set(500, false) // the cluster's time has gone back
	want(500)
	own = own.Add(time.Hour)
	c.set(600, true) // the time of a broker without a raft leader
	want(500 + time.Hour.Milliseconds())
}
