package gateway

import (
	"context"
	"sync"
	"testing"

	"google.golang.org/grpc"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// leaderlessCluster leaves the outcome of the first commands for queues unknown.
type leaderlessCluster struct {
	pb.ClusterClient
	losses int

	mu      sync.Mutex
	ledgers map[string]int // how often each was proposed
}

func (c *leaderlessCluster) Propose(ctx context.Context, in *pb.ProposeRequest, _ ...grpc.CallOption) (*pb.ProposeResponse, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if create := in.Command.GetCreateStream(); create.GetNewQueue() != nil {
		if c.ledgers[create.Name]++; c.ledgers[create.Name] <= c.losses {
			return nil, stream.Errorf(stream.Timeout, "raftfsm.Propose", "leadership lost while committing log")
		}
	}
	return c.ClusterClient.Propose(ctx, in)
}

func TestCreateQueueOutlastsAChangeOfTheRaftLeader(t *testing.T) {
	for losses, succeeds := range map[int]bool{2: true, 100: false} {
		cluster := &leaderlessCluster{losses: losses, ledgers: map[string]int{}}
		e := newEnv(t, func(c *Config, _ *fakeBroker) {
			cluster.ClusterClient, c.Cluster, c.QueuesOnProvisioned = c.Cluster, cluster, true
		})
		e.ok("CreateStream", m{"StreamName": "s", "ShardCount": 1})
		e.broker.editStream(e.broker.streamID("s"), func(s *pb.Stream) { s.Status = pb.StreamStatus_STREAM_STATUS_ACTIVE })
		in := queueOn("s")
		in["StreamConfigurationList"].([]m)[0]["StartingPosition"] = m{"Type": "TRIM_HORIZON"}
		a := e.call("CreateQueue", in)
		cluster.mu.Lock()
		if (a.status == 200) != succeeds || len(cluster.ledgers) != 1 {
			t.Errorf("after %d lost answers: %d %s, with the ledgers %v", losses, a.status, a.raw, cluster.ledgers)
		}
		cluster.mu.Unlock()
	}
}
