package main

import (
	"context"
	"encoding/json"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"shardstream/admin"
	"shardstream/admin/health"
	"shardstream/admin/health/healthtest"
	pb "shardstream/proto/shardstream/v1"
)

// fakeBroker answers operators' calls with the content of a view.
type fakeBroker struct {
	pb.UnimplementedClusterServer
	address string
	view    *health.View
	node    string
	silent  bool  // NodeStatus hangs
	unread  error // of ListDamage
	reading bool  // ListDamage reports an incomplete scan

	proposed []*pb.Command
	refusals int // number of proposals still to refuse
}

func (f *fakeBroker) WatchMetadata(_ *pb.WatchMetadataRequest, out grpc.ServerStreamingServer[pb.MetadataEvent]) error {
	if f.view == nil {
		return status.Error(codes.Unavailable, "this broker has no cluster yet")
	}
	first := &pb.MetadataEvent{Index: 9, Reset_: true, More: true, Cluster: f.view.Meta.Cluster, Brokers: f.view.Meta.Brokers}
	second := &pb.MetadataEvent{Index: f.view.Meta.Index}
	for s := range f.view.Meta.All {
		first.Streams = append(first.Streams, s.Stream)
		second.Shards = append(second.Shards, s.Shards...)
	}
	for _, e := range []*pb.MetadataEvent{first, second} {
		if err := out.Send(e); err != nil {
			return err
		}
	}
	<-out.Context().Done() // a watch does not end by itself
	return nil
}

func (f *fakeBroker) ListDamage(context.Context, *pb.ListDamageRequest) (*pb.ListDamageResponse, error) {
	if f.unread != nil {
		return nil, f.unread
	}
	return &pb.ListDamageResponse{ScanComplete: !f.reading}, nil
}

func (f *fakeBroker) NodeStatus(ctx context.Context, req *pb.NodeStatusRequest) (*pb.NodeStatusResponse, error) {
	if f.silent {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	answer := f.view.Nodes[f.node].Status
	for _, r := range answer.Replicas {
		if req.StreamId != 0 && r.Replica.StreamId != req.StreamId {
			return nil, status.Error(codes.Internal, "the fake has replicas of one stream only")
		}
	}
	return answer, nil
}

// serveView starts a fake broker for each node of the view that has a status.
func serveView(t *testing.T, v *health.View) map[string]*fakeBroker {
	t.Helper()
	fakes := make(map[string]*fakeBroker)
	for _, b := range v.Meta.Brokers {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		must(t, err)
		b.GrpcAddress = l.Addr().String()
		if v.Nodes[b.NodeId].Status == nil {
			l.Close()
			continue
		}
		f := &fakeBroker{address: b.GrpcAddress, view: v, node: b.NodeId}
		fakes[b.NodeId] = f
		server := grpc.NewServer()
		pb.RegisterClusterServer(server, f)
		var serving sync.WaitGroup
		serving.Go(func() { _ = server.Serve(l) }) // ends with Stop
		t.Cleanup(serving.Wait)
		t.Cleanup(server.Stop)
	}
	return fakes
}

// expectOutput is like expectError, but for stdout. stderr must be empty.
func expectOutput(t *testing.T, line string, status int, want ...string) {
	t.Helper()
	got, out, errs := runCLI(t, "", strings.Fields(line)...)
	if got != status || errs != "" || slices.ContainsFunc(want, func(text string) bool { return !strings.Contains(out, text) }) {
		t.Errorf("%s: status %d, stderr %q, want %q in:\n%s", line, got, errs, want, out)
	}
}

func TestClusterStatus(t *testing.T) {
	v := healthtest.ThreeNodes(6)
	fakes := serveView(t, v)
	expectOutput(t, "cluster status --broker "+fakes["node-2"].address, exitOK, "cluster cluster-1: healthy",
		"leader node-1, term 3, voters node-1, node-2, node-3", "6 in 1 stream", "node-3  live", "5.0 GiB")
}

func TestClusterStatusNamesProblems(t *testing.T) {
	v := healthtest.ThreeNodes(6)
	healthtest.Silence(v, 1, 2)
	fakes := serveView(t, v)
	dead := v.Meta.Brokers[0].GrpcAddress
	// The first address is that of a dead broker, so the command asks the second one.
	expectOutput(t, "cluster status --broker "+dead+","+fakes["node-3"].address, exitFailure, "NOT HEALTHY",
		"the metadata has no quorum", "do      start 1 of: node-1, node-2", "does not respond: dial tcp "+dead+": connect: connection refused")
	code, out, errs := runCLI(t, "", "cluster", "status", "--json", "--broker", fakes["node-3"].address)
	var report health.Status
	if err := json.Unmarshal([]byte(out), &report); err != nil {
		t.Fatalf("%v in %s", err, out)
	}
	if code != exitFailure || errs != "" || report.Healthy || report.Findings[0].Severity != health.Critical ||
		report.Shards.Total != 6 || len(report.Nodes) != 3 || report.Nodes[0].Reachable || !report.Nodes[2].Reachable {
		t.Errorf("status %d, stderr %q, report %+v", code, errs, report)
	}
}

func TestNoBrokerAnswers(t *testing.T) {
	v := healthtest.ThreeNodes(0)
	healthtest.Silence(v, 1, 2, 3)
	serveView(t, v)
	var addresses []string
	for _, b := range v.Meta.Brokers {
		addresses = append(addresses, b.GrpcAddress)
	}
	for _, command := range [][]string{{"cluster", "status"}, {"cluster", "members"}, {"stream", "list"}, {"stream", "describe", "orders"}} {
		code, out, errs := runCLI(t, "", append(command, "--broker", strings.Join(addresses, ","))...)
		if code != exitFailure || out != "" || strings.Count(errs, "\n") != 1 || strings.Count(errs, "connection refused") != 3 ||
			!strings.Contains(errs, addresses[2]) {
			t.Errorf("%v: status %d, stdout %q, stderr %q; want one line that names all three", command, code, out, errs)
		}
	}
}

func TestBrokerWithoutCluster(t *testing.T) {
	v := healthtest.ThreeNodes(0)
	fakes := serveView(t, v)
	fakes["node-1"].view = nil
	expectError(t, "cluster status --broker "+fakes["node-1"].address, exitFailure, "has no cluster yet")
}

// TestSilentNodeDelaysNobody checks that cluster status reports a hanging node and does not hang
// too.
func TestSilentNodeDelaysNobody(t *testing.T) {
	v := healthtest.ThreeNodes(3)
	fakes := serveView(t, v)
	fakes["node-2"].silent = true
	defer func(d time.Duration) { admin.MaxSilence = d }(admin.MaxSilence)
	admin.MaxSilence = time.Second
	expectOutput(t, "cluster status --broker "+fakes["node-1"].address, exitFailure,
		"broker node-2 at "+fakes["node-2"].address+" does not respond: no response in time")
}

func TestAddressOfAnotherNode(t *testing.T) {
	v := healthtest.ThreeNodes(0)
	fakes := serveView(t, v)
	v.Meta.Brokers[1].GrpcAddress = fakes["node-3"].address
	expectOutput(t, "cluster status --broker "+fakes["node-1"].address, exitFailure, "node node-3 responds at "+fakes["node-3"].address)
}

func TestWatchEndsWithItsContext(t *testing.T) {
	at := serveView(t, healthtest.ThreeNodes(1))["node-1"]
	watch := startCommand(t, "cluster", "status", "--watch", "--json", "--interval", "1ms", "--broker", at.address)
	watch.printed(`(?s)("healthy":true.*){3}`)
	watch.stop()
	<-watch.ended
	if watch.status != exitOK {
		t.Errorf("status %d", watch.status)
	}
}

func TestClusterMembers(t *testing.T) {
	v := healthtest.ThreeNodes(0)
	v.Meta.Brokers[1].State = pb.BrokerState_BROKER_STATE_FENCED
	v.Meta.Brokers[1].Zone = "rack-b"
	v.Nodes["node-3"].Status.Members = []*pb.Member{
		{NodeId: "node-1", State: "alive", Address: "10.0.0.1:7072"},
		{NodeId: "node-2", State: "dead", Address: "10.0.0.2:7072"},
		{NodeId: "node-4", State: "alive", Address: "10.0.0.4:7072", GrpcAddress: "10.0.0.4:7070", Zone: "rack-d"},
	}
	fakes := serveView(t, v)
	code, out, errs := runCLI(t, "", "cluster", "members", "--json", "--broker", fakes["node-1"].address)
	type memberRow struct {
		Node, State, Gossip, Zone, GRPCAddress, GossipAddress, RaftAddress, HTTPAddress, RaftRole string
		Incarnation                                                                               int
	}
	var report struct {
		Cluster string
		Members []memberRow
	}
	if err := json.Unmarshal([]byte(out), &report); err != nil || code != exitOK || errs != "" {
		t.Fatalf("status %d, stderr %q, %v", code, errs, err)
	}
	want := []memberRow{
		{
			Node: "node-1", State: "live", Gossip: "alive", GRPCAddress: fakes["node-1"].address, GossipAddress: "10.0.0.1:7072", RaftRole: "leader",
		},
		{
			Node: "node-2", State: "fenced", Gossip: "dead", Zone: "rack-b", GRPCAddress: fakes["node-2"].address,
			GossipAddress: "10.0.0.2:7072", RaftRole: "voter",
		},
		{Node: "node-3", State: "live", GRPCAddress: fakes["node-3"].address, RaftRole: "voter"},
		{Node: "node-4", Gossip: "alive", Zone: "rack-d", GRPCAddress: "10.0.0.4:7070", GossipAddress: "10.0.0.4:7072"},
	}
	if report.Cluster != "cluster-1" || !slices.Equal(report.Members, want) {
		t.Errorf("got %+v", report)
	}
	if code, out, _ := runCLI(t, "", "cluster", "members", "--broker", fakes["node-1"].address); code != exitOK ||
		strings.Count(out, "\n") != 5 {
		t.Errorf("status %d:\n%s", code, out)
	}
}

func TestStreamListAndDescribe(t *testing.T) {
	v := healthtest.ThreeNodes(3)
	v.Meta = v.Meta.Apply([]*pb.MetadataEvent{{Index: 101, Streams: []*pb.Stream{
		{
			Id: 7, Name: "a-first", Status: pb.StreamStatus_STREAM_STATUS_CREATING,
			CreatedMs: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC).UnixMilli(),
		},
	}}})
	last := v.Meta.Stream(1).Shards[2]
	last.Leader = 0
	last.Range = &pb.HashRange{EndHi: 1}
	last.Spare = 1
	first := v.Meta.Stream(1).Shards[0]
	first.InSync = first.InSync[:2]
	v.Nodes["node-1"].Status.Replicas = []*pb.ReplicaStatus{{
		Replica: &pb.ReplicaRef{StreamId: 1, ReplicaId: first.Leader}, Role: pb.ReplicaRole_REPLICA_ROLE_LEADER,
		Start: 5, HighWatermark: 17, End: 20,
		Followers: []*pb.FollowerStatus{
			{ReplicaId: 2, DurableEnd: 17},
			{ReplicaId: 3, NodeId: "node-3", DurableEnd: 8, CatchingUp: true, RemainingBytes: 3 << 20, TotalBytes: 9 << 20},
		},
	}}
	fakes := serveView(t, v)
	broker := "--broker=" + fakes["node-1"].address

	code, out, errs := runCLI(t, "", "stream", "list", broker)
	lines := strings.Split(out, "\n")
	if code != exitOK || errs != "" || len(lines) != 4 || !strings.HasPrefix(lines[1], "a-first  CREATING") ||
		!strings.HasPrefix(lines[2], "orders   ACTIVE    3            3           1        24h") {
		t.Errorf("status %d, stderr %q:\n%s", code, errs, out)
	}
	expectOutput(t, "stream describe orders "+broker, exitOK, "stream orders (id 1): ACTIVE, 3 of 3 shards open",
		"node-3 (3.0 MiB left)  5      17  20", "OFFLINE", "node-2   1", "node-3 (any two)")
	code, out, errs = runCLI(t, "", "stream", "describe", "orders", "--json", broker)
	var report struct {
		Name      string
		ShardList []struct {
			Leader, Acknowledge string
			HW                  *int `json:"highWatermark"`
			HashRange           [2]string
			InSync              []string
			Replicas            []struct{ RemainingBytes, DurableEnd int }
		}
	}
	if err := json.Unmarshal([]byte(out), &report); err != nil || code != exitOK || errs != "" {
		t.Fatalf("status %d, stderr %q, %v", code, errs, err)
	}
	s := report.ShardList[0]
	if report.Name != "orders" || s.Leader != "node-1" || *s.HW != 17 || !slices.Equal(s.InSync, []string{"node-1", "node-2"}) ||
		s.Replicas[2].RemainingBytes != 3<<20 || s.Replicas[1].DurableEnd != 17 {
		t.Errorf("%+v", report)
	}
	if s := report.ShardList[2]; s.Leader != "" || s.Acknowledge != "two" || s.HW != nil ||
		s.HashRange != [2]string{"0", "18446744073709551616"} {
		t.Errorf("%+v", s)
	}
	expectError(t, "stream describe none "+broker, exitFailure, "there is no stream none")
}
