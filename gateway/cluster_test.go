package gateway

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"reflect"
	"runtime"
	"sync"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"shardstream/gateway/cluster/brokers"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
	"shardstream/test/harness/tailtest"
)

// These tests connect a gateway to several brokers over real gRPC. The brokers
// share one fakeBroker, but fail independently.

// fakeNode serves the fake cluster as one of its brokers.
type fakeNode struct {
	pb.UnimplementedClusterServer
	pb.UnimplementedDataServer

	id      string
	cluster *fakeBroker
	address string

	mu      sync.Mutex // protects all below
	server  *grpc.Server
	served  chan struct{}
	stopped chan struct{}
	frozen  bool // the node's watches send nothing
	cut     bool // the node is partitioned: its watches send only heartbeats, and ReadIndex fails
	// leaderless makes the node's watches report that there is no raft leader.
	leaderless bool
	opened     int // the value of cluster.watches when this node last opened a watch
	appending  func(context.Context, *pb.AppendRequest) error
	reading    func(context.Context)
	// proposing is called before a Propose, if set. Its error fails the Propose.
	proposing func() error
}

// start starts the node's server. A restart reuses the previous address.
func (n *fakeNode) start(t *testing.T) {
	t.Helper()
	address := n.address
	if address == "" {
		address = "127.0.0.1:0"
	}
	l, err := net.Listen("tcp", address)
	must(t, err)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.address, n.stopped, n.served = l.Addr().String(), make(chan struct{}), make(chan struct{})
	n.server = grpc.NewServer()
	pb.RegisterClusterServer(n.server, n)
	pb.RegisterDataServer(n.server, n)
	go func(s *grpc.Server, done chan struct{}) {
		defer close(done)
		_ = s.Serve(l)
	}(n.server, n.served)
}

// kill breaks all connections, as a crash would.
func (n *fakeNode) kill() {
	n.mu.Lock()
	server, served, stopped := n.server, n.served, n.stopped
	n.server = nil
	n.mu.Unlock()
	if server != nil {
		close(stopped)
		server.Stop()
		<-served
	}
}

func (n *fakeNode) set(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
}

func statusOf(err error) error {
	if err == nil {
		return nil
	}
	s, _ := status.New(codes.Unknown, err.Error()).WithDetails(&errdetails.ErrorInfo{Domain: "shardstream", Reason: stream.KindOf(err).String()})
	return s.Err()
}

func (n *fakeNode) WatchMetadata(in *pb.WatchMetadataRequest, out grpc.ServerStreamingServer[pb.MetadataEvent]) error {
	client, err := n.cluster.WatchMetadata(out.Context(), in)
	if err != nil {
		return err
	}
	w := client.(*fakeWatch)
	var stopped chan struct{}
	n.cluster.mu.Lock()
	opened := n.cluster.watches
	n.cluster.mu.Unlock()
	n.set(func() { n.opened = opened; stopped = n.stopped })
	index := uint64(0)
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	for {
		var frozen, leaderless bool
		var err error
		// Send under the lock, so that no event escapes after a test sets cut.
		n.set(func() {
			frozen, leaderless = n.frozen, n.leaderless
			for more := !frozen && !(n.cut && index > 0); more && err == nil; {
				select {
				case e := <-w.events:
					index = e.Index
					err = out.Send(e)
				default:
					more = false
				}
			}
		})
		if err != nil {
			return err
		}
		if !frozen {
			if err := out.Send(&pb.MetadataEvent{Index: index, Leaderless: leaderless}); err != nil {
				return err
			}
		}
		select {
		case <-tick.C:
		case <-stopped:
			return statusOf(stream.Errorf(stream.Unavailable, "test", "stopping"))
		case <-out.Context().Done():
			return out.Context().Err()
		}
	}
}

func (n *fakeNode) ReadIndex(ctx context.Context, in *pb.ReadIndexRequest) (*pb.ReadIndexResponse, error) {
	var cut bool
	n.set(func() { cut = n.cut })
	if cut {
		return nil, statusOf(stream.Errorf(stream.Unavailable, "test", "no majority"))
	}
	out, err := n.cluster.ReadIndex(ctx, in)
	return out, statusOf(err)
}

func (n *fakeNode) Propose(ctx context.Context, in *pb.ProposeRequest) (*pb.ProposeResponse, error) {
	var refuse func() error
	n.set(func() { refuse = n.proposing })
	if refuse != nil {
		if err := refuse(); err != nil {
			return nil, err
		}
	}
	out, err := n.cluster.Propose(ctx, in)
	return out, statusOf(err)
}

func (n *fakeNode) Append(ctx context.Context, in *pb.AppendRequest) (*pb.AppendResponse, error) {
	var before func(context.Context, *pb.AppendRequest) error
	n.set(func() { before = n.appending })
	if before != nil {
		if err := before(ctx, in); err != nil {
			return nil, statusOf(err)
		}
	}
	out, err := fakeData{n.cluster, n.id}.Append(ctx, in)
	return out, statusOf(err)
}

func (n *fakeNode) Read(ctx context.Context, in *pb.ReadRequest) (*pb.ReadResponse, error) {
	var before func(context.Context)
	n.set(func() { before = n.reading })
	if before != nil {
		before(ctx)
	}
	out, err := fakeData{n.cluster, n.id}.Read(ctx, in)
	return out, statusOf(err)
}

func (n *fakeNode) Tails(call pb.Data_TailsServer) error {
	return tailtest.Opener(fakeData{n.cluster, n.id}.openTail).Serve(call)
}

func (n *fakeNode) Locate(ctx context.Context, in *pb.LocateRequest) (*pb.LocateResponse, error) {
	out, err := fakeData{n.cluster, n.id}.Locate(ctx, in)
	return out, statusOf(err)
}

// clusterEnv is a gateway in front of brokers n1, n2, ...
type clusterEnv struct {
	*env
	nodes []*fakeNode
}

func newCluster(t *testing.T, count int, change ...func(*Config, *fakeBroker)) *clusterEnv {
	t.Helper()
	ce := &clusterEnv{}
	var pool *brokers.Pool
	t.Cleanup(func() {
		if pool != nil {
			pool.Close()
		}
	})
	wire := func(c *Config, f *fakeBroker) {
		var seeds []string
		f.nodes = nil
		for i := range count {
			n := &fakeNode{id: "n" + string(rune('1'+i)), cluster: f}
			n.start(t)
			t.Cleanup(n.kill)
			ce.nodes = append(ce.nodes, n)
			seeds = append(seeds, n.address)
			f.nodes = append(f.nodes, &pb.Broker{NodeId: n.id, GrpcAddress: n.address, State: pb.BrokerState_BROKER_STATE_LIVE, FeatureLevel: metadata.FeatureLevel})
		}
		var err error
		if pool, err = brokers.New(brokers.Config{Seeds: seeds}); err != nil {
			t.Fatal(err)
		}
		c.Cluster, c.Data, c.WatchSilence = pool, pool.Data, 100*time.Millisecond
	}
	ce.env = newEnv(t, append([]func(*Config, *fakeBroker){wire}, change...)...)
	return ce
}

// lead makes a node the leader of a stream's first shard.
func (ce *clusterEnv) lead(id uint64, node string) {
	ce.broker.editShard(id, 0, func(s *pb.Shard) {
		replica := uint64(node[1]) + 100
		s.Replicas = append(s.Replicas, &pb.Replica{Id: replica, NodeId: node})
		s.Leader, s.Epoch = replica, s.Epoch+1
	})
}

// watched returns the node at which the gateway opened its latest watch.
func (ce *clusterEnv) watched() *fakeNode {
	ce.t.Helper()
	must(ce.t, ce.g.Ready(ce.t.Context()))
	last, opened := ce.nodes[0], 0
	for _, n := range ce.nodes {
		n.set(func() {
			if n.opened > opened {
				last, opened = n, n.opened
			}
		})
	}
	return last
}

func putX(ce *clusterEnv) <-chan answer {
	got := make(chan answer, 1)
	go func() { got <- ce.call("PutRecord", m{"StreamName": "s", "PartitionKey": "a", "Data": []byte("x")}) }()
	return got
}

// TestLeaderMovesDuringAppend checks that when the metadata names another leader, the gateway cancels
// a hanging Append and repeats it there with the same request id.
func TestLeaderMovesDuringAppend(t *testing.T) {
	for _, stored := range []bool{false, true} {
		ce := newCluster(t, 2, func(c *Config, _ *fakeBroker) { c.RequestTimeout = time.Hour })
		id := ce.create("s", 1)
		arrived, left := make(chan struct{}), make(chan struct{})
		ce.nodes[0].set(func() {
			ce.nodes[0].appending = func(ctx context.Context, in *pb.AppendRequest) error {
				if stored { // store the batch, but never answer
					if _, err := (fakeData{ce.broker, "n1"}).Append(ctx, in); err != nil {
						t.Error(err)
					}
				}
				close(arrived)
				<-ctx.Done()
				close(left)
				return ctx.Err()
			}
		})
		got := putX(ce)
		<-arrived
		ce.lead(id, "n2")
		if a := <-got; a.status != 200 {
			t.Fatalf("%d %s", a.status, a.raw)
		}
		<-left // the gateway has canceled the call at the previous leader
		ce.stored("x")
		if stored != (ce.broker.repeats == 1) {
			t.Errorf("%d repeats", ce.broker.repeats)
		}
	}
}

// TestReadLeavesAHangingLeader checks that when the metadata names another leader, the gateway
// cancels a hanging Read and repeats it there.
func TestReadLeavesAHangingLeader(t *testing.T) {
	ce := newCluster(t, 2, func(c *Config, _ *fakeBroker) { c.RequestTimeout = time.Hour })
	id := ce.create("s", 1)
	ce.put("s", "a", "x")
	iterator := ce.iterator("s", "0", "TRIM_HORIZON", nil)
	arrived := make(chan struct{})
	ce.nodes[0].set(func() {
		ce.nodes[0].reading = func(ctx context.Context) { close(arrived); <-ctx.Done() }
	})
	reads := make(chan map[string]any, 1)
	go func() { reads <- ce.read(iterator, nil) }()
	<-arrived
	ce.lead(id, "n2")
	if got := dataOf(t, <-reads); got != "x" {
		t.Errorf("%q", got)
	}
}

// TestBrokerDiesDuringAppend checks that if the leader dies during an Append, the put succeeds at the
// next leader.
func TestBrokerDiesDuringAppend(t *testing.T) {
	ce := newCluster(t, 3, func(c *Config, _ *fakeBroker) { c.RequestTimeout = time.Hour })
	id := ce.create("s", 1)
	arrived := make(chan struct{})
	ce.nodes[0].set(func() {
		ce.nodes[0].appending = func(ctx context.Context, _ *pb.AppendRequest) error {
			close(arrived)
			<-ctx.Done()
			return ctx.Err()
		}
	})
	got := putX(ce)
	<-arrived
	ce.nodes[0].kill()
	ce.lead(id, "n3")
	if a := <-got; a.status != 200 {
		t.Fatalf("%d %s", a.status, a.raw)
	}
	ce.stored("x")
}

// TestSilentWatch checks that if the watched broker goes silent, the gateway watches another broker.
func TestSilentWatch(t *testing.T) {
	ce := newCluster(t, 3)
	ce.create("s", 1)
	n := ce.watched()
	n.set(func() { n.frozen = true })
	ce.create("t", 1) // blocks until the gateway's metacache has the stream
	if a := ce.call("DescribeStreamSummary", m{"StreamName": "t"}); a.status != 200 {
		t.Errorf("%d %s", a.status, a.raw)
	}
}

// TestWatchOfACutOffBroker checks that the gateway leaves a partitioned broker that sends heartbeats
// but never reaches an index that another broker has reported.
func TestWatchOfACutOffBroker(t *testing.T) {
	ce := newCluster(t, 3, func(c *Config, _ *fakeBroker) { c.RequestTimeout = time.Hour })
	ce.create("s", 1)
	n := ce.watched()
	n.set(func() { n.cut = true })
	ce.broker.create("t")
	if a := ce.call("DescribeStreamSummary", m{"StreamName": "t"}); a.status != 200 {
		t.Fatalf("%d %s", a.status, a.raw)
	}
	if ce.watched() == n {
		t.Error("the gateway still watches the partitioned broker")
	}
}

// TestPutsLeaveACutOffBroker checks that the gateway leaves a broker that reports no raft leader.
// These puts do not call ReadIndex, so nothing else reveals the partition.
func TestPutsLeaveACutOffBroker(t *testing.T) {
	ce := newCluster(t, 3, func(c *Config, _ *fakeBroker) { c.RequestTimeout = time.Hour })
	id := ce.create("s", 1)
	old := ce.watched()
	next := ce.nodes[0]
	if next == old {
		next = ce.nodes[1]
	}
	ce.lead(id, old.id)
	old.set(func() {
		old.cut = true
		old.appending = func(context.Context, *pb.AppendRequest) error {
			return stream.Errorf(stream.NotLeader, "test", "fenced")
		}
	})
	ce.broker.mu.Lock()
	ce.broker.shown = nil // do not wait for the gateway, which cannot see the change yet
	ce.broker.mu.Unlock()
	ce.lead(id, next.id)
	got := putX(ce)
	old.set(func() { old.leaderless = true })
	if a := <-got; a.status != 200 {
		t.Errorf("%d %s", a.status, a.raw)
	}
}

const earlierIterator = "The ShardIterator is invalid because it came from an earlier stream s under account 123456789012, which was deleted."

// TestCreatedAgain deletes and recreates a stream before the gateway notices. Calls by name must
// reach the new stream, although the old leader answers NotFound.
func TestCreatedAgain(t *testing.T) {
	for op, in := range map[string]m{
		"PutRecord":        {"StreamName": "s", "PartitionKey": "k", "Data": []byte("1")},
		"PutRecords":       {"StreamName": "s", "Records": []m{{"PartitionKey": "k", "Data": []byte("1")}}},
		"GetShardIterator": {"StreamName": "s", "ShardId": "0", "ShardIteratorType": "TRIM_HORIZON"},
	} {
		t.Run(op, func(t *testing.T) {
			e := newEnv(t)
			old := e.create("s", 1)
			iterator := e.iterator("s", "0", "TRIM_HORIZON", nil)
			e.broker.createAgain(old)
			if out := e.ok(op, in); out["FailedRecordCount"] != nil && out["FailedRecordCount"] != json.Number("0") {
				t.Errorf("%v", out)
			}
			if op != "GetShardIterator" {
				if got := e.broker.logged(e.broker.streamID("s"), 0); got != "1" {
					t.Errorf("the new stream has %q", got)
				}
			}
			e.refused("GetRecords", m{"ShardIterator": iterator}, iae, earlierIterator)
		})
	}
}

// createAgain deletes a stream and creates it again. The gateway sees neither
// change until it calls ReadIndex.
func (f *fakeBroker) createAgain(id uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.lags = true
	name := f.streams[id].Name
	delete(f.streams, id)
	delete(f.shards, id)
	f.publishLocked(&pb.MetadataEvent{RemovedStreams: []uint64{id}})
	_, e := f.createLocked(&pb.CreateStream{Name: name, ShardCount: 1})
	f.publishLocked(e)
	gone := func(shard stream.ShardID) stream.Kind {
		if uint64(shard.Stream) == id {
			return stream.NotFound
		}
		return 0
	}
	f.onAppend = func(_ string, shard stream.ShardID) (stream.Kind, error) { return gone(shard), nil }
	f.onRead = gone
}

// TestReplacedCluster replaces the cluster during a call. In the new cluster, one stream has the old
// stream's id and another has its name.
func TestReplacedCluster(t *testing.T) {
	replaced := func(t *testing.T) (e *env, iterator string) {
		e = newEnv(t)
		id := e.create("s", 1)
		e.put("s", "k", "1")
		iterator = e.iterator("s", "0", "TRIM_HORIZON", nil)
		replace := func() stream.Kind {
			e.broker.onAppend, e.broker.onRead = nil, nil
			e.broker.replaceLocked(id, "other", "s")
			return stream.Unavailable
		}
		e.broker.mu.Lock()
		defer e.broker.mu.Unlock()
		e.broker.onAppend = func(string, stream.ShardID) (stream.Kind, error) { return replace(), nil }
		e.broker.onRead = func(stream.ShardID) stream.Kind { return replace() }
		return e, iterator
	}
	t.Run("PutRecord", func(t *testing.T) {
		e, _ := replaced(t)
		e.put("s", "k", "2")
		if got := e.broker.logged(e.broker.streamID("s"), 0); got != "2" {
			t.Errorf("the new stream has %q", got)
		}
	})
	t.Run("GetRecords", func(t *testing.T) {
		e, iterator := replaced(t)
		e.refused("GetRecords", m{"ShardIterator": iterator}, iae, earlierIterator)
	})
}

// replaceLocked replaces the cluster and waits until the gateway sees the
// change. The first new stream gets the given id and the old stream's records.
func (f *fakeBroker) replaceLocked(id uint64, names ...string) {
	first := stream.ShardID{Stream: stream.StreamID(id)}
	records := f.logs[first]
	f.cluster = proto.Clone(f.cluster).(*pb.ClusterInfo)
	f.cluster.Id, f.cluster.NextStreamId = "c2", id
	clear(f.streams)
	clear(f.shards)
	all := &pb.MetadataEvent{Reset_: true, Brokers: f.nodes}
	for _, name := range names {
		_, e := f.createLocked(&pb.CreateStream{Name: name, ShardCount: 1})
		all.Streams, all.Shards = append(all.Streams, e.Streams...), append(all.Shards, e.Shards...)
	}
	all.Cluster, f.logs[first] = f.cluster, records
	f.shown(f.publishLocked(all))
}

// TestNoRaftLeader checks that the gateway still follows the metadata if every broker reports no raft
// leader.
func TestNoRaftLeader(t *testing.T) {
	ce := newCluster(t, 3)
	ce.create("s", 1)
	for _, n := range ce.nodes {
		n.set(func() { n.leaderless = true })
	}
	ce.create("t", 1) // blocks until the gateway's metacache has the stream
	ce.watched()
}

// TestMetadataNeverGoesBack checks that the gateway ignores a lagging broker's metadata until that
// broker has caught up.
func TestMetadataNeverGoesBack(t *testing.T) {
	ce := newCluster(t, 1)
	ce.create("s", 1)
	seen := ce.g.service.Metacache.Load().Index
	// The broker restarts with an older state, partitioned from the others.
	ce.nodes[0].kill()
	ce.nodes[0].set(func() { ce.nodes[0].cut = true })
	ce.broker.mu.Lock()
	index, id := ce.broker.index, ce.broker.streamLocked("s").Id
	streams, shards := ce.broker.streams[id], ce.broker.shards[id]
	ce.broker.index = 3
	delete(ce.broker.streams, id)
	ce.broker.mu.Unlock()
	ce.nodes[0].start(t)
	for opened := 0; opened < 2; {
		ce.nodes[0].set(func() { opened = ce.nodes[0].opened })
		runtime.Gosched()
		must(t, t.Context().Err())
		if m := ce.g.service.Metacache.Load(); m.Index < seen || m.StreamByName("s") == nil {
			t.Fatalf("the metadata went back to index %d", m.Index)
		}
	}
	ce.put("s", "a", "x")
	// The broker catches up.
	ce.nodes[0].set(func() { ce.nodes[0].cut = false })
	ce.broker.mu.Lock()
	ce.broker.index = index
	ce.broker.streams[id] = streams
	next := ce.broker.publishLocked(&pb.MetadataEvent{Streams: []*pb.Stream{streams}, Shards: shards})
	ce.broker.mu.Unlock()
	if _, err := ce.g.service.Metacache.Reach(t.Context(), next); err != nil {
		t.Fatal(err)
	}
	ce.stored("x")
}

// TestAllBrokersDown checks that while all brokers are down, calls fail with an error that SDKs
// retry. Calls succeed again when the brokers return.
func TestAllBrokersDown(t *testing.T) {
	ce := newCluster(t, 2, func(c *Config, _ *fakeBroker) { c.RequestTimeout = 500 * time.Millisecond })
	ce.create("s", 1)
	ce.put("s", "a", "x")
	for _, n := range ce.nodes {
		n.kill()
	}
	for _, r := range []struct {
		op string
		in m
	}{
		{"PutRecord", m{"StreamName": "s", "PartitionKey": "a", "Data": []byte("y")}},
		{"PutRecords", m{"StreamName": "s", "Records": []m{{"PartitionKey": "a", "Data": []byte("y")}}}},
		{"DescribeStreamSummary", m{"StreamName": "s"}},
		{"CreateStream", m{"StreamName": "t", "ShardCount": 1}},
	} {
		a := ce.call(r.op, r.in)
		if code := a.body["__type"]; code != "ServiceUnavailable" && code != "InternalFailure" || a.status < 500 {
			t.Errorf("%s: %d %s", r.op, a.status, a.raw)
		}
	}
	for _, n := range ce.nodes {
		n.start(t)
	}
	for a := (answer{}); a.status != 200; { // each failed put takes up to RequestTimeout
		must(t, t.Context().Err())
		a = ce.call("PutRecord", m{"StreamName": "s", "PartitionKey": "a", "Data": []byte("z")})
	}
	ce.stored("x z")
}

// TestProposals checks that the gateway sends a command to a second broker only if the first reports
// that it proposed nothing.
func TestProposals(t *testing.T) {
	for _, c := range []struct {
		refusal error
		again   bool
	}{
		{statusOf(stream.NotLeader), true},
		{statusOf(stream.Unavailable), true},
		{statusOf(stream.Timeout), false},
		{status.Error(codes.Unavailable, "the connection broke"), false}, // from gRPC itself, so the outcome is unknown
		{statusOf(stream.Invalid), false},
	} {
		ce := newCluster(t, 2)
		ce.create("s", 1)
		var calls int
		var mu sync.Mutex
		for _, n := range ce.nodes {
			n.set(func() {
				n.proposing = func() error {
					mu.Lock()
					defer mu.Unlock()
					if calls++; calls == 1 {
						return c.refusal
					}
					return nil
				}
			})
		}
		a := ce.call("CreateStream", m{"StreamName": "t", "ShardCount": 1})
		if want := map[bool]int{true: 2, false: 1}[c.again]; calls != want || c.again != (a.status == 200) {
			t.Errorf("%v: %d calls, answer %d %s", c.refusal, calls, a.status, a.raw)
		}
	}
}

// TestBrokenWatch checks that the gateway reopens a broken watch and misses no change.
func TestBrokenWatch(t *testing.T) {
	e := newEnv(t)
	e.create("s", 1)
	e.broker.breakWatches()
	e.create("t", 1)
	e.put("t", "a", "x")
}

// TestRestoredCluster restores the brokers from a backup. A running gateway must go back to the
// restored metadata.
func TestRestoredCluster(t *testing.T) {
	e := newEnv(t, func(c *Config, _ *fakeBroker) { c.WatchSilence = 50 * time.Millisecond })
	e.create("before", 1)
	restore := e.broker.backup()
	for i := range 10 {
		e.create(fmt.Sprint("lost-", i), 2)
	}
	token := e.ok("ListShards", m{"StreamName": "lost-0", "MaxResults": 1})["NextToken"]
	restore()
	if got := e.ok("ListStreams", m{})["StreamNames"]; !reflect.DeepEqual(got, []any{"before"}) {
		t.Errorf("%v", got)
	}
	e.ok("CreateStream", m{"StreamName": "after", "ShardCount": 1})
	e.put("after", "k", "x")
	// The new stream has the id that the token names.
	if a := e.call("ListShards", m{"NextToken": token}); a.body["__type"] != "ResourceNotFoundException" {
		t.Errorf("the token of a lost stream returns %s", a.raw)
	}
}

// TestRestoredClusterIsSeenByPuts checks that a gateway notices that the cluster was restored, even
// if its clients only put records.
func TestRestoredClusterIsSeenByPuts(t *testing.T) {
	e := newEnv(t, func(c *Config, _ *fakeBroker) { c.WatchSilence = 50 * time.Millisecond })
	restore := e.broker.backup()
	for _, name := range []string{"lost", "lost-2", "lost-3"} {
		e.create(name, 1)
	}
	e.put("lost", "k", "x")
	restore()
	index := e.broker.create("after")
	if m, err := e.g.service.Metacache.Await(t.Context(), func(m *metadata.View) bool { return m.StreamByName("lost") == nil }); err != nil || m.Index > index {
		t.Fatal(err)
	}
	e.put("after", "k", "y")
}
