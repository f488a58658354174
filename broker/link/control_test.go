package link

import (
	"context"
	"net"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// followerOf is the metadata of a node that is a raft follower.
type followerOf struct {
	Metadata
	leading string
	state   *metadata.State
}

func (f *followerOf) IsLeader() bool                 { return false }
func (f *followerOf) Leader() (node, address string) { return f.leading, "" }
func (f *followerOf) State() *metadata.State         { return f.state }

// olderLeader is a raft leader of an older release. It passes on submitted commands to the
// test.
type olderLeader struct {
	pb.UnimplementedControllerServer
	got chan *pb.Command
}

func (o olderLeader) Submit(_ context.Context, r *pb.SubmitRequest) (*pb.SubmitResponse, error) {
	o.got <- r.Command
	return &pb.SubmitResponse{Result: &pb.CommandResult{}}, nil
}

// TestOlderLeaderGetsNoNewerField registers the first upgraded broker with a raft leader of the
// older release, which refuses a command that has a field it does not know.
func TestOlderLeaderGetsNoNewerField(t *testing.T) {
	meta := &followerOf{leading: "b", state: metadata.NewState()}
	for i, c := range []*pb.Command{
		{Op: &pb.Command_InitCluster{InitCluster: &pb.InitCluster{ClusterId: "c", TokenKey: make([]byte, 32), AccountId: "0", Limits: &pb.Limits{}}}},
		{Op: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{Broker: &pb.Broker{NodeId: "b", DiskId: "disk of b", FeatureLevel: metadata.FeatureOnDemand}}}},
	} {
		meta.state, _ = meta.state.Apply(uint64(i+1), c)
	}
	leader := olderLeader{got: make(chan *pb.Command, 1)}
	server, l := grpc.NewServer(), bufconn.Listen(1<<16)
	pb.RegisterControllerServer(server, leader)
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(l) })
	defer serving.Wait()
	defer server.Stop()
	c := &Control{
		Node: "a", ClusterID: func() string { return "c" }, Meta: meta, Clock: NewClock(),
		Conns:   NewConns(func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) }),
		Address: func(node string) string { return node },
	}
	defer c.Conns.Close()
	if _, err := c.Propose(t.Context(), &pb.Command{Op: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{
		Broker: &pb.Broker{NodeId: "a", DiskId: "disk of a", FeatureLevel: metadata.FeatureLevel}, ExpectedIncarnation: new(uint64),
	}}}); err != nil {
		t.Fatal(err)
	}
	if got := (<-leader.got).GetRegisterBroker(); got.ExpectedIncarnation != nil {
		t.Errorf("the leader gets %v", got)
	}
}
