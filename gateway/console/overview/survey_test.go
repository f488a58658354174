package overview

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"shardstream/admin/health"
	"shardstream/admin/health/healthtest"
	"shardstream/admin/lag"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// fakeNode behaves like a paused broker if it has no status.
type fakeNode struct {
	pb.ClusterClient
	status *pb.NodeStatusResponse
}

func (n fakeNode) NodeStatus(ctx context.Context, _ *pb.NodeStatusRequest, _ ...grpc.CallOption) (*pb.NodeStatusResponse, error) {
	if n.status == nil {
		<-ctx.Done()
	}
	return n.status, status.FromContextError(ctx.Err()).Err()
}

func surveyOf(v *health.View) *Survey {
	return New(Config{
		Meta: func() *metadata.View { return v.Meta },
		Node: func(node, _ string) (pb.ClusterClient, error) { return fakeNode{status: v.Nodes[node].Status}, nil },
		Data: func(*metadata.View, string) (pb.DataClient, error) { return nil, errors.New("measured") },
	})
}

func TestPausedNodesAreReported(t *testing.T) {
	for want, paused := range map[string][]int{"broker node-2, does not respond": {2}, "no quorum": {2, 3}, "no broker responds": {1, 2, 3}} {
		synctest.Test(t, func(t *testing.T) {
			v := healthtest.ThreeNodes(3)
			healthtest.Silence(v, paused...)
			s := surveyOf(v)
			c, _ := s.Cluster(t.Context())
			if f := c.Findings[0]; !strings.Contains(f.What, want) || f.Do == "" {
				t.Errorf("got %+v, want %q and a remedy", f, want)
			}
			if first := c.Placements(c.ShardsByCondition("", ""))[0]; first.Condition != "leader-silent" || first.Leader != fmt.Sprint("node-", paused[0]) {
				t.Errorf("the first shard is %+v, want a shard of a paused leader", first)
			}
			*v = *healthtest.ThreeNodes(3)
			time.Sleep(minPause)
			if c, _ = s.Cluster(t.Context()); !c.Healthy {
				t.Error("a slow survey delays the next survey")
			}
		})
	}
}

func TestMovesHaveTheirTimeLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v, follower := healthtest.ThreeNodes(1), &pb.FollowerStatus{NodeId: "node-2", CatchingUp: true, RemainingBytes: 1000}
		v.Nodes["node-1"].Status.Replicas = []*pb.ReplicaStatus{{Followers: []*pb.FollowerStatus{follower}}}
		s := surveyOf(v)
		for _, want := range []int64{-1, 10, 9} {
			if c, _ := s.Cluster(t.Context()); c.Moves[0].Seconds != want {
				t.Errorf("got %+v, want %d s", c.Moves, want)
			}
			time.Sleep(time.Second)
			follower.RemainingBytes -= 100
		}
	})
}

func TestOnlyLargeClustersUseTheExportedLag(t *testing.T) {
	totals := &pb.LagTotals{Consumers: []*pb.ConsumerLag{{Name: []byte("c"), Stream: "orders", Problem: "exported"}}}
	for _, c := range []struct {
		shards int
		totals *pb.LagTotals
		want   string
	}{{3, totals, "measured"}, {maxLiveRows, totals, "exported"}, {maxLiveRows, nil, "measured"}} {
		v := healthtest.ThreeNodes(c.shards)
		v.Meta.Stream(1).Consumers = []*pb.Consumer{{Name: "c"}}
		v.Nodes["node-1"].Status.Lag = c.totals
		if got, _ := surveyOf(v).Consumers(t.Context()); !strings.Contains(got.List[0].Problem, c.want) {
			t.Errorf("%d shards: got %+v, want %s lag", c.shards, got.List[0], c.want)
		}
	}
}

func TestDetailsScanFewTablesAtOnce(t *testing.T) {
	for kind, want := range map[lag.Kind]int32{lag.KCL: scansAtOnce, lag.FanOut: 0, lag.Queue: 0} {
		synctest.Test(t, func(t *testing.T) {
			v := healthtest.ThreeNodes(1)
			shard := proto.CloneOf(v.Meta.Stream(1).Shards[0])
			shard.StreamId = 2
			v.Meta = v.Meta.Apply([]*pb.MetadataEvent{{
				Index: v.Meta.Index, Streams: []*pb.Stream{{Id: 2, Name: metadata.LeaseLedger, LeaseStore: true}}, Shards: []*pb.Shard{shard},
			}})
			s := surveyOf(v)
			var scans atomic.Int32
			s.cfg.Data = func(*metadata.View, string) (pb.DataClient, error) {
				scans.Add(1)
				<-t.Context().Done()
				return nil, t.Context().Err()
			}
			for i := range 50 {
				go func() { _, _ = s.Details(t.Context(), "table", fmt.Sprint(i), kind) }()
			}
			if synctest.Wait(); scans.Load() != want {
				t.Errorf("%s: %d scans run, want %d", kind, scans.Load(), want)
			}
		})
	}
}
