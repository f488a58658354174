package broker

import (
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"shardstream/internal/rpc"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
	"shardstream/test/harness/tailtest"
)

type tailClient struct {
	t    *testing.T
	next tailtest.Reader
}

func startTail(t *testing.T, data pb.DataClient, s *pb.Stream, change ...func(*pb.TailRequest)) *tailClient {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(cancel)
	req := &pb.TailRequest{Shard: &pb.ShardRef{StreamId: s.Id}}
	for _, f := range change {
		f(req)
	}
	next, err := tailtest.Open(ctx, data, req)
	must(t, err)
	return &tailClient{t, next}
}

func (r *tailClient) event() *pb.TailEvent {
	r.t.Helper()
	e, err := r.next(stream.MaxBatchSize)
	must(r.t, err)
	return e
}

func (r *tailClient) records(n int) string {
	r.t.Helper()
	var all []string
	for len(all) < n {
		e := r.event()
		for _, raw := range e.Batches {
			b, err := stream.CheckBatch(raw)
			if err == nil {
				b, err = b.Plain()
			}
			must(r.t, err)
			if b.End() > stream.Offset(e.HighWatermark) {
				r.t.Errorf("I12: the event has records up to %d, above the high watermark %d", b.End(), e.HighWatermark)
			}
			for _, record := range b.Records() {
				all = append(all, string(record.Data))
			}
		}
	}
	return strings.Join(all, " ")
}

// kind reads until the call fails, and returns the kind of the error.
func (r *tailClient) kind() stream.Kind {
	r.t.Helper()
	for {
		_, err := r.next(stream.MaxBatchSize)
		if kind := rpc.ExplicitKind(err); kind != 0 {
			return kind
		} else if err != nil {
			r.t.Fatalf("ended with %v", err)
		}
	}
}

// inProcessAndGRPC runs a test with a client in the same process, and with one that uses gRPC.
func inProcessAndGRPC(t *testing.T, f func(t *testing.T, b *Broker, data pb.DataClient, stop func())) {
	t.Run("in process", func(t *testing.T) {
		b := open(t, t.TempDir())
		stop := sync.OnceFunc(func() { closeBroker(t, b) })
		defer stop()
		f(t, b, b.Data(), stop)
	})
	t.Run("gRPC", func(t *testing.T) {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		must(t, err)
		b := open(t, t.TempDir(), func(c *Config) { c.GRPCListener = l })
		stop := sync.OnceFunc(func() { closeBroker(t, b) })
		defer stop()
		conn, err := grpc.NewClient(l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithInitialWindowSize(64<<10))
		must(t, err)
		defer conn.Close()
		f(t, b, pb.NewDataClient(conn), stop)
	})
}

// TestCallsForAnotherCluster calls a broker with another cluster's id, as happens when an address is
// reused. The broker must refuse the call, because streams of both clusters can have the same ids.
func TestCallsForAnotherCluster(t *testing.T) {
	inProcessAndGRPC(t, func(t *testing.T, b *Broker, data pb.DataClient, _ func()) {
		s := streamNamed(t, b, "s", 1)
		for id, want := range map[string]codes.Code{"another": codes.Unavailable, b.identity.ClusterID: codes.OK} {
			if b.cfg.GRPCListener == nil {
				want = codes.OK // a call in the process can't reach another broker
			}
			ctx := metadata.AppendToOutgoingContext(t.Context(), rpc.ClusterHeader, id)
			_, err := data.Locate(ctx, &pb.LocateRequest{Shard: &pb.ShardRef{StreamId: s.Id}, Position: pb.Position_POSITION_LATEST})
			if status.Code(err) != want {
				t.Errorf("a call for cluster %s: %v", id, err)
			}
		}
	})
}

func TestTailSendsCommittedRecords(t *testing.T) {
	inProcessAndGRPC(t, func(t *testing.T, b *Broker, data pb.DataClient, _ func()) {
		s := streamNamed(t, b, "s", 1)
		put(t, b, s, 0, "0", "1")
		r := startTail(t, data, s)
		if got := r.records(2); got != "0 1" {
			t.Fatal(got)
		}
		empty := startTail(t, data, s, func(r *pb.TailRequest) { r.Offset = 2 })
		if e := empty.event(); len(e.Batches) > 0 || e.HighWatermark != 2 || e.LastArrivalMs == 0 || e.Ended {
			t.Fatalf("the first event: %v", e)
		}
		var want []string
		for i := range 100 { // a reader may be waiting or still busy
			put(t, b, s, 0, fmt.Sprint(i))
			want = append(want, fmt.Sprint(i))
		}
		for _, r := range []*tailClient{r, empty} {
			if got := r.records(100); got != strings.Join(want, " ") {
				t.Fatal(got)
			}
		}
	})
}

func TestTailSendsEmptyEvents(t *testing.T) {
	inProcessAndGRPC(t, func(t *testing.T, b *Broker, data pb.DataClient, _ func()) {
		s := streamNamed(t, b, "s", 1)
		r := startTail(t, data, s, func(r *pb.TailRequest) { r.MaxSilenceMs = 1 })
		for range 3 {
			if e := r.event(); len(e.Batches) > 0 {
				t.Fatal(e)
			}
		}
	})
}

// TestTailEnds ends a Tail call by closing its shard, by deleting its stream and by
// stopping its broker.
func TestTailEnds(t *testing.T) {
	inProcessAndGRPC(t, func(t *testing.T, b *Broker, data pb.DataClient, stop func()) {
		s := streamNamed(t, b, "s", 1)
		put(t, b, s, 0, "x")
		r, behind := startTail(t, data, s), startTail(t, data, s)
		r.records(1)
		propose(t, b, &pb.Command{Op: &pb.Command_Reshard{Reshard: &pb.Reshard{
			StreamId: s.Id, Kind: pb.ReshardKind_RESHARD_KIND_SPLIT, SplitAtHi: 1 << 63,
		}}})
		last := r.event()
		for !last.Ended {
			last = r.event()
		}
		if last.HighWatermark != 1 || len(last.Batches) > 0 {
			t.Fatal(last)
		}
		if _, err := r.next(stream.MaxBatchSize); err != io.EOF {
			t.Fatal(err)
		}
		for got := 0; ; { // a reader that is behind gets all records first
			e := behind.event()
			if got += len(e.Batches); e.Ended {
				if got != 1 {
					t.Fatalf("%d batches before the end", got)
				}
				break
			}
		}
		for _, offset := range []uint64{1, 2} {
			if e := startTail(t, data, s, func(r *pb.TailRequest) { r.Offset = offset }).event(); !e.Ended {
				t.Fatalf("at the end of the shard: %v", e)
			}
		}

		other := streamNamed(t, b, "other", 1)
		r = startTail(t, data, other)
		r.event()
		propose(t, b, &pb.Command{Op: &pb.Command_DeleteStream{DeleteStream: &pb.DeleteStream{StreamId: other.Id}}})
		if k := r.kind(); k != stream.NotLeader && k != stream.NotFound {
			t.Fatal(k)
		}

		third := streamNamed(t, b, "third", 1)
		r = startTail(t, data, third)
		r.event()
		ended := make(chan stream.Kind, 1)
		go func() { ended <- r.kind() }()
		stop()
		if k := <-ended; k != stream.Unavailable && k != stream.NotLeader {
			t.Fatal(k)
		}
	})
}

// TestEventsAreSmall checks the size of events, because a client that does not read keeps
// some of them in memory.
func TestEventsAreSmall(t *testing.T) {
	inProcessAndGRPC(t, func(t *testing.T, b *Broker, data pb.DataClient, _ func()) {
		s := streamNamed(t, b, "s", 1)
		big := strings.Repeat("x", 100<<10)
		const puts = 200
		for range puts {
			put(t, b, s, 0, big)
		}
		r := startTail(t, data, s)
		events, records := 0, 0
		for records < puts {
			e := r.event()
			size := 0
			for _, raw := range e.Batches {
				size += len(raw)
			}
			if size > 256<<10 {
				t.Fatalf("an event of %d bytes", size)
			}
			events++
			records += len(e.Batches)
		}
		if records != puts || events < puts/3 {
			t.Fatalf("%d records in %d events", records, events)
		}
	})
}

func TestSubscriptionsAtTheLeader(t *testing.T) {
	inProcessAndGRPC(t, func(t *testing.T, b *Broker, data pb.DataClient, _ func()) {
		s := streamNamed(t, b, "s", 1)
		as := func(id byte, name string) func(*pb.TailRequest) {
			return func(r *pb.TailRequest) {
				r.Subscription = &pb.Subscription{Consumer: name, ConsumerCreatedS: 5, Id: append(make([]byte, 15), id)}
			}
		}
		first := startTail(t, data, s, as(1, "c"))
		first.event()
		startTail(t, data, s, as(9, "d")).event() // another consumer
		if k := startTail(t, data, s, as(2, "c")).kind(); k != stream.AlreadyExists {
			t.Fatal(k)
		}
		if k := startTail(t, data, s, as(3, "c")).kind(); k != stream.LimitExceeded {
			t.Fatal(k)
		}
		// A subscription that continues from another gateway replaces an older subscription.
		younger := startTail(t, data, s, func(r *pb.TailRequest) { as(4, "c")(r); r.Subscription.Resumed = true })
		younger.event()
		if k := first.kind(); k != stream.WrongState {
			t.Fatal(k)
		}
	})
}

// TestReplacedSubscriptionGetsNoMoreEvents replaces a subscription while there are many
// records to read.
func TestReplacedSubscriptionGetsNoMoreEvents(t *testing.T) {
	b := open(t, t.TempDir())
	defer closeBroker(t, b)
	s := streamNamed(t, b, "s", 1)
	for range 20 {
		put(t, b, s, 0, strings.Repeat("x", 100<<10))
	}
	as := func(id byte) func(*pb.TailRequest) {
		return func(r *pb.TailRequest) {
			r.Subscription = &pb.Subscription{Consumer: "c", ConsumerCreatedS: 5, Id: append(make([]byte, 15), id), Resumed: true}
		}
	}
	first := startTail(t, b.Data(), s, as(1))
	first.event()
	startTail(t, b.Data(), s, as(2)).event()
	if e, err := first.next(stream.MaxBatchSize); err == nil {
		t.Fatalf("an event with %d batches after another subscription has replaced this one", len(e.Batches))
	}
}

func propose(t *testing.T, b *Broker, c *pb.Command) {
	t.Helper()
	r, err := b.Cluster().Propose(t.Context(), &pb.ProposeRequest{Command: c})
	if err != nil || r.Result.Error != 0 {
		t.Fatal(r, err)
	}
}
