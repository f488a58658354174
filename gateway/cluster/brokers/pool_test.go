package brokers

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"shardstream/internal/dns"
	"shardstream/internal/rpc"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
	"shardstream/test/harness/testkit"
)

var must = testkit.Must

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// node is a fake broker.
type node struct {
	pb.UnimplementedClusterServer
	pb.UnimplementedDataServer
	address string

	readIndex func(context.Context) (uint64, error)
	propose   func() error
	members   []*pb.Broker
	cluster   string
	called    []string // the cluster id of each call
}

func serve(t *testing.T, n *node) *node {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	n.address = l.Addr().String()
	s := grpc.NewServer(grpc.MaxRecvMsgSize(rpc.MaxMessage))
	pb.RegisterClusterServer(s, n)
	pb.RegisterDataServer(s, n)
	done := make(chan struct{})
	go func() { defer close(done); _ = s.Serve(l) }()
	t.Cleanup(func() { s.Stop(); <-done })
	return n
}

func (n *node) ReadIndex(ctx context.Context, _ *pb.ReadIndexRequest) (*pb.ReadIndexResponse, error) {
	i, err := n.readIndex(ctx)
	return &pb.ReadIndexResponse{Index: i}, err
}

func (n *node) Propose(ctx context.Context, _ *pb.ProposeRequest) (*pb.ProposeResponse, error) {
	n.called = append(n.called, metadata.ValueFromIncomingContext(ctx, rpc.ClusterHeader)...)
	if err := n.propose(); err != nil {
		return nil, err
	}
	return &pb.ProposeResponse{Result: &pb.CommandResult{Index: 1}}, nil
}

func (n *node) WatchMetadata(_ *pb.WatchMetadataRequest, out grpc.ServerStreamingServer[pb.MetadataEvent]) error {
	e := &pb.MetadataEvent{Index: 1, Reset_: true, Brokers: n.members}
	if n.cluster != "" {
		e.Cluster = &pb.ClusterInfo{Id: n.cluster}
	}
	if err := out.Send(e); err != nil {
		return err
	}
	<-out.Context().Done()
	return nil
}

func (n *node) Append(ctx context.Context, in *pb.AppendRequest) (*pb.AppendResponse, error) {
	n.called = append(n.called, metadata.ValueFromIncomingContext(ctx, rpc.ClusterHeader)...)
	size := 0
	for _, b := range in.Batches {
		size += len(b.Batch)
	}
	return &pb.AppendResponse{Results: []*pb.AppendResult{{BaseOffset: uint64(size)}}}, nil
}

// closedPort returns an address that refuses connections.
func closedPort(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer l.Close()
	return l.Addr().String()
}

func newPool(t *testing.T, cfg Config) *Pool {
	t.Helper()
	p, err := New(cfg)
	must(t, err)
	t.Cleanup(p.Close)
	return p
}

func TestSeedsAreChecked(t *testing.T) {
	for _, seeds := range [][]string{nil, {"host"}, {":7070"}, {"host:"}, {"a:1", "b"}} {
		if _, err := New(Config{Seeds: seeds}); !errors.Is(err, stream.Invalid) {
			t.Errorf("%q: %v", seeds, err)
		}
	}
	_, err := New(Config{Seeds: []string{"a:1", "b", "c"}})
	if err == nil || !strings.Contains(err.Error(), `"b"`) || !strings.Contains(err.Error(), `"c"`) {
		t.Errorf("the error does not name all invalid seeds: %v", err)
	}
}

// TestSeedNameWithSeveralAddresses checks that the pool uses all addresses of a name, and resolves
// the name again if no member answers.
func TestSeedNameWithSeveralAddresses(t *testing.T) {
	found := []string{"127.0.0.2", "127.0.0.3"}
	p := newPool(t, Config{
		Seeds: []string{"brokers:7070", "10.0.0.1:7071", "unknown:1"},
		Resolver: dns.NewResolver(func(_ context.Context, host string) ([]string, error) {
			if host != "brokers" {
				return nil, errors.New("no such host")
			}
			return found, nil
		}),
	})
	sorted := func() []string { return slices.Sorted(slices.Values(p.candidates(t.Context(), false))) }
	if got, want := sorted(), []string{"10.0.0.1:7071", "127.0.0.2:7070", "127.0.0.3:7070", "unknown:1"}; !slices.Equal(got, want) {
		t.Errorf("%q", got)
	}
	found = []string{"127.0.0.4"}
	if got, want := sorted(), []string{"10.0.0.1:7071", "127.0.0.4:7070", "unknown:1"}; !slices.Equal(got, want) {
		t.Errorf("%q", got)
	}
	// If a member answers, the pool does not use the seeds.
	p.learn([]*pb.Broker{{GrpcAddress: "m1:1", State: pb.BrokerState_BROKER_STATE_LIVE}, {GrpcAddress: "gone:1", State: pb.BrokerState_BROKER_STATE_GONE}, {}})
	p.alive("m1:1")
	if got := sorted(); !slices.Equal(got, []string{"m1:1"}) {
		t.Errorf("%q", got)
	}
	// If no member answers, the pool uses the seeds again.
	p.chosen("m1:1")
	if got := sorted(); len(got) != 4 {
		t.Errorf("%q", got)
	}
}

// TestSeedsDuringDNSOutage checks that the pool still tries a seed's last address, but accepts no other cluster there.
func TestSeedsDuringDNSOutage(t *testing.T) {
	const address = "127.0.0.2:7070"
	var failing atomic.Bool
	p := newPool(t, Config{
		Seeds: []string{"brokers:7070"},
		Resolver: dns.NewResolver(func(context.Context, string) ([]string, error) {
			if failing.Load() {
				return nil, errors.New("server misbehaving")
			}
			return []string{"127.0.0.2"}, nil
		}),
	})
	p.use("ours")
	other := &pb.ClusterInfo{Id: "other"}
	must(t, p.accept(t.Context(), address, other))
	failing.Store(true)
	if got := p.candidates(t.Context(), false); !slices.Equal(got, []string{address}) {
		t.Errorf("candidates: %q", got)
	}
	if err := p.accept(t.Context(), address, other); !errors.Is(err, stream.Stale) {
		t.Errorf("another cluster at the last address: %v", err)
	}
}

// TestOrderOfCandidates checks that the broker that was tried longest ago comes first,
// except that calls go to the broker of the current watch.
func TestOrderOfCandidates(t *testing.T) {
	p := newPool(t, Config{Seeds: []string{"127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"}})
	seen := make(map[string]int)
	for range 9 {
		a := p.candidates(t.Context(), true)[0]
		p.chosen(a)
		seen[a]++
	}
	for a, n := range seen {
		if n != 3 {
			t.Errorf("%s was tried %d times of 9", a, n)
		}
	}
	p.alive("127.0.0.1:2")
	p.chosen("127.0.0.1:2")
	if a := p.candidates(t.Context(), false)[0]; a != "127.0.0.1:2" {
		t.Errorf("a call goes to %s", a)
	}
	if a := p.candidates(t.Context(), true)[0]; a == "127.0.0.1:2" {
		t.Error("a new watch goes to the broker of the old one")
	}
	p.lost("127.0.0.1:2")
	if a := p.candidates(t.Context(), false)[0]; a == "127.0.0.1:2" {
		t.Error("a call goes to the broker whose watch has ended")
	}
}

// TestReadIndexTriesAllBrokers checks that ReadIndex succeeds although some brokers are
// silent, refuse or are down.
func TestReadIndexTriesAllBrokers(t *testing.T) {
	silent := serve(t, &node{readIndex: func(ctx context.Context) (uint64, error) { <-ctx.Done(); return 0, ctx.Err() }})
	refusing := serve(t, &node{readIndex: func(context.Context) (uint64, error) { return 0, status.Error(codes.Unavailable, "x") }})
	good := serve(t, &node{readIndex: func(context.Context) (uint64, error) { return 42, nil }})
	closed := closedPort(t)
	p := newPool(t, Config{Seeds: []string{closed, refusing.address, silent.address, good.address}})
	for range 2 {
		r, err := p.ReadIndex(t.Context(), &pb.ReadIndexRequest{})
		if err != nil || r.Index != 42 {
			t.Fatalf("%v, %v", r, err)
		}
	}
}

// TestCallsWithoutLookups checks that the pool does not resolve the seeds while a broker answers. A
// slow resolver would delay the calls.
func TestCallsWithoutLookups(t *testing.T) {
	n := serve(t, &node{readIndex: func(context.Context) (uint64, error) { return 42, nil }})
	n.members = []*pb.Broker{{GrpcAddress: n.address, State: pb.BrokerState_BROKER_STATE_LIVE}}
	_, port, _ := net.SplitHostPort(n.address)
	lookups := 0
	p := newPool(t, Config{
		Seeds:    []string{"brokers:" + port},
		Resolver: dns.NewResolver(func(context.Context, string) ([]string, error) { lookups++; return []string{"127.0.0.1"}, nil }),
	})
	w, err := p.WatchMetadata(t.Context(), &pb.WatchMetadataRequest{})
	must(t, err)
	if _, err := w.Recv(); err != nil {
		t.Fatal(err)
	}
	before := lookups
	for range 10 {
		if _, err := p.ReadIndex(t.Context(), &pb.ReadIndexRequest{}); err != nil {
			t.Fatal(err)
		}
	}
	if lookups != before {
		t.Errorf("%d lookups for 10 calls", lookups-before)
	}
}

// TestNoBroker checks that the error names the broker that could not be reached.
func TestNoBroker(t *testing.T) {
	closed := closedPort(t)
	p := newPool(t, Config{Seeds: []string{closed}})
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := p.ReadIndex(ctx, &pb.ReadIndexRequest{}); rpc.KindOf(err) != stream.Unavailable || !strings.Contains(err.Error(), closed) {
		t.Errorf("%v", err)
	}
	p.Close()
	if _, err := p.ReadIndex(t.Context(), &pb.ReadIndexRequest{}); rpc.KindOf(err) != stream.Unavailable {
		t.Errorf("closed: %v", err)
	}
	if _, err := p.Data("n", "127.0.0.1:1"); rpc.KindOf(err) != stream.Unavailable {
		t.Errorf("closed: %v", err)
	}
}

// TestProposeSkipsUnreachableBrokers checks that Propose tries the next broker if there is
// no connection.
func TestProposeSkipsUnreachableBrokers(t *testing.T) {
	var mu sync.Mutex
	calls := 0
	good := serve(t, &node{propose: func() error { mu.Lock(); defer mu.Unlock(); calls++; return nil }})
	p := newPool(t, Config{Seeds: []string{closedPort(t), closedPort(t), closedPort(t), good.address}})
	if _, err := p.Propose(t.Context(), &pb.ProposeRequest{}); err != nil || calls != 1 {
		t.Errorf("%d calls, %v", calls, err)
	}
}

// TestLearn checks that a watch updates the members and closes the connections to departed brokers.
func TestLearn(t *testing.T) {
	b := serve(t, &node{})
	a := serve(t, &node{members: []*pb.Broker{{NodeId: "b", GrpcAddress: b.address, State: pb.BrokerState_BROKER_STATE_LIVE}}})
	p := newPool(t, Config{Seeds: []string{a.address}})
	gone, err := p.Data("a", a.address)
	must(t, err)
	if _, err := gone.Append(t.Context(), &pb.AppendRequest{}); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	w, err := p.WatchMetadata(ctx, &pb.WatchMetadataRequest{})
	must(t, err)
	if _, err := w.Recv(); err != nil {
		t.Fatal(err)
	}
	if _, err := gone.Append(t.Context(), &pb.AppendRequest{}); err == nil {
		t.Error("the connection to a broker that is not in the list is still open")
	}
	if got := p.candidates(t.Context(), false); !slices.Contains(got, b.address) {
		t.Errorf("%q", got)
	}
	cancel()
	// The watch was open until now, although its broker is not in the list.
	if _, err := w.Recv(); rpc.KindOf(err) != stream.Timeout {
		t.Errorf("a cancelled watch: %v", err)
	}
}

// TestAddressOfAnotherCluster gives a broker's address to another cluster. The pool must accept that
// cluster only if the seeds resolve to the address.
func TestAddressOfAnotherCluster(t *testing.T) {
	foreign := serve(t, &node{cluster: "other"})
	own := serve(t, &node{cluster: "own"})
	own.members = []*pb.Broker{{GrpcAddress: own.address}, {GrpcAddress: foreign.address}}
	p := newPool(t, Config{Seeds: []string{own.address}})
	watch := func() (string, error) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		w, err := p.WatchMetadata(ctx, &pb.WatchMetadataRequest{})
		must(t, err)
		e, err := w.Recv()
		return e.GetCluster().GetId(), err
	}
	refused := 0
	for range 6 {
		switch id, err := watch(); {
		case errors.Is(err, stream.Stale):
			refused++
		case err != nil || id != "own":
			t.Fatalf("got the metadata of cluster %q: %v", id, err)
		}
	}
	if refused == 0 {
		t.Error("the other cluster's broker was not watched")
	}
	d, err := p.Data("n", own.address)
	must(t, err)
	if _, err := d.Append(t.Context(), &pb.AppendRequest{}); err != nil || !slices.Equal(own.called, []string{"own"}) {
		t.Errorf("the call is for %q, %v", own.called, err)
	}

	p.seeds = []string{foreign.address}
	for range 6 {
		if id, err := watch(); id == "other" && err == nil {
			return
		}
	}
	t.Error("the pool refuses the cluster that the seeds resolve to")
}

// TestCallsDuringAChangeOfClusters checks that calls have the id of the old cluster until the caller
// has all metadata of the new cluster.
func TestCallsDuringAChangeOfClusters(t *testing.T) {
	n := serve(t, &node{cluster: "new"})
	p := newPool(t, Config{Seeds: []string{n.address}})
	p.use("old")
	ctx, cancel := context.WithCancel(t.Context())
	w, err := p.WatchMetadata(ctx, &pb.WatchMetadataRequest{})
	must(t, err)
	d, err := p.Data("n", n.address)
	must(t, err)
	call := func() {
		t.Helper()
		if _, err := d.Append(t.Context(), &pb.AppendRequest{}); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := w.Recv(); err != nil {
		t.Fatal(err)
	}
	call()
	cancel()
	if _, err := w.Recv(); err == nil {
		t.Fatal("the watch goes on")
	}
	call()
	if !slices.Equal(n.called, []string{"old", "new"}) {
		t.Errorf("the calls are for %q", n.called)
	}
}

// TestProposeStaysWithItsCluster replaces the cluster between two attempts of a proposal.
// The new cluster may have a different stream with the same id, so the second attempt must
// still be for the old cluster.
func TestProposeStaysWithItsCluster(t *testing.T) {
	refusal := rpc.ToStatus(stream.Errorf(stream.Unavailable, "test", "no raft leader"))
	var p *Pool
	attempts := 0
	n := serve(t, &node{propose: func() error {
		if attempts++; attempts > 1 {
			return nil
		}
		p.use("new")
		return refusal
	}})
	p = newPool(t, Config{Seeds: []string{n.address}})
	p.use("old")
	if _, err := p.Propose(t.Context(), &pb.ProposeRequest{}); err != nil || !slices.Equal(n.called, []string{"old", "old"}) {
		t.Errorf("the attempts are for %q, %v", n.called, err)
	}
}

func TestLargestMessage(t *testing.T) {
	n := serve(t, &node{})
	p := newPool(t, Config{Seeds: []string{n.address}})
	d, err := p.Data("n", n.address)
	must(t, err)
	r, err := d.Append(t.Context(), &pb.AppendRequest{Batches: []*pb.ShardBatch{{Batch: make([]byte, stream.MaxBatchSize)}}})
	if err != nil || r.Results[0].BaseOffset != stream.MaxBatchSize {
		t.Errorf("%v, %v", r, err)
	}
}

// TestKinds checks that rpc.KindOf classifies local and gRPC errors, and that rpc.ExplicitKind returns 0 for gRPC's
// own errors.
func TestKinds(t *testing.T) {
	for _, c := range []struct {
		err  error
		kind stream.Kind
		said stream.Kind
	}{
		{nil, 0, 0},
		{stream.Errorf(stream.Stale, "x", "y"), stream.Stale, stream.Stale},
		{context.Canceled, stream.Timeout, 0},
		{context.DeadlineExceeded, stream.Timeout, 0},
		{status.Error(codes.Unavailable, "x"), stream.Unavailable, 0},
		{status.Error(codes.DeadlineExceeded, "x"), stream.Timeout, 0},
		{status.Error(codes.Canceled, "x"), stream.Timeout, 0},
		{status.Error(codes.Internal, "x"), stream.Internal, 0},
		{errors.New("x"), stream.Internal, 0},
	} {
		if got := rpc.KindOf(c.err); got != c.kind {
			t.Errorf("%v: kind %v", c.err, got)
		}
		if c.err != nil && rpc.ExplicitKind(c.err) != c.said {
			t.Errorf("%v: said %v", c.err, rpc.ExplicitKind(c.err))
		}
	}
}
