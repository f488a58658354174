// Package healthtest makes views of clusters for tests.
package healthtest

import (
	"fmt"

	"shardstream/admin/health"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// ThreeNodes returns a healthy cluster of node-1, node-2 and node-3. The stream
// "orders" has the given number of shards. Each shard has a replica on every node, and
// the nodes lead the shards in turn.
func ThreeNodes(shards int) *health.View {
	v := &health.View{
		AskedAt: "127.0.0.1:7070",
		Nodes:   map[string]*health.Node{},
	}
	all := &pb.MetadataEvent{
		Index: 100, Cluster: &pb.ClusterInfo{Id: "cluster-1"},
		Streams: []*pb.Stream{{Id: 1, Name: "orders", Status: pb.StreamStatus_STREAM_STATUS_ACTIVE, RetentionHours: 24}},
	}
	var servers []*pb.RaftServer
	for i := 1; i <= 3; i++ {
		servers = append(servers, &pb.RaftServer{NodeId: fmt.Sprintf("node-%d", i), Voter: true})
	}
	for i := 1; i <= 3; i++ {
		id := fmt.Sprintf("node-%d", i)
		all.Brokers = append(all.Brokers, &pb.Broker{NodeId: id, GrpcAddress: fmt.Sprintf("10.0.0.%d:7070", i), State: pb.BrokerState_BROKER_STATE_LIVE})
		v.Nodes[id] = &health.Node{Status: &pb.NodeStatusResponse{
			ClusterId: "cluster-1", NodeId: id, DiskFree: 5 << 30, Version: "v1",
			Raft: &pb.RaftStatus{LeaderNode: "node-1", Term: 3, LastIndex: 100, AppliedIndex: 100, Servers: servers},
		}}
	}
	for n := range shards {
		s := &pb.Shard{StreamId: 1, Number: uint32(n), State: pb.ShardState_SHARD_STATE_OPEN, ReplicationFactor: 3, MinInSync: 2, Epoch: 1}
		for i := 1; i <= 3; i++ {
			r := &pb.Replica{Id: uint64(10*n + i), NodeId: fmt.Sprintf("node-%d", i), State: pb.ReplicaState_REPLICA_STATE_CREATED}
			s.Replicas = append(s.Replicas, r)
			s.InSync = append(s.InSync, r.Id)
		}
		s.Leader = s.InSync[n%3]
		all.Shards = append(all.Shards, s)
	}
	v.Meta = new(metadata.View).Apply([]*pb.MetadataEvent{all})
	return v
}

// Silence marks the nodes with the given numbers as unreachable.
func Silence(v *health.View, nodes ...int) {
	for _, i := range nodes {
		v.Nodes[fmt.Sprintf("node-%d", i)] = &health.Node{Problem: "connection refused"}
	}
}

// LostShard returns a cluster that has lost both in-sync disks of shard 0. A third copy is
// behind.
func LostShard() *health.View {
	v := ThreeNodes(2)
	s := v.Meta.Stream(1).Shards[0]
	s.Leader, s.InSync, s.Version = 0, s.InSync[:2], 7
	s.Replicas[0].State, s.Replicas[1].State = pb.ReplicaState_REPLICA_STATE_LOST, pb.ReplicaState_REPLICA_STATE_LOST
	copyOf := func(id uint64, epoch uint32, hw, end uint64) *pb.ReplicaStatus {
		return &pb.ReplicaStatus{Replica: &pb.ReplicaRef{StreamId: 1, ReplicaId: id}, LastEpoch: epoch, HighWatermark: hw, DurableEnd: end, End: end}
	}
	// node-1 has a longer copy from an older epoch, which the metadata no longer lists.
	v.Nodes["node-1"].Status.OnDisk = []*pb.ReplicaStatus{copyOf(77, 2, 50, 90)}
	v.Nodes["node-3"].Status.Replicas = []*pb.ReplicaStatus{copyOf(3, 3, 60, 80)}
	return v
}

// LoneSurvivor returns a cluster whose only shard is offline. It commits on any two disks, and only
// node-3 runs, with 80 records.
func LoneSurvivor() *health.View {
	v := ThreeNodes(1)
	s := v.Meta.Stream(1).Shards[0]
	s.Leader, s.Spare = 0, 1
	Silence(v, 1, 2)
	v.Meta.Brokers[0].State, v.Meta.Brokers[1].State = pb.BrokerState_BROKER_STATE_FENCED, pb.BrokerState_BROKER_STATE_FENCED
	v.Nodes["node-3"].Status.Replicas = []*pb.ReplicaStatus{{Replica: &pb.ReplicaRef{StreamId: 1, ReplicaId: 3}, LastEpoch: 3, HighWatermark: 60, DurableEnd: 80}}
	return v
}

// MissingShare returns a restored cluster whose node-3 has joined without the 50 restored records of
// shard 0.
func MissingShare() *health.View {
	v := ThreeNodes(2)
	s := v.Meta.Stream(1).Shards[0]
	s.State, s.Leader, s.InSync, s.MinInSync = pb.ShardState_SHARD_STATE_SEALING, 0, []uint64{3}, 1
	s.Replicas = []*pb.Replica{
		{Id: 9, NodeId: "node-1", State: pb.ReplicaState_REPLICA_STATE_CREATED},
		{Id: 3, NodeId: "node-3", State: pb.ReplicaState_REPLICA_STATE_SUSPECT},
	}
	s.Recoveries = []*pb.Recovery{{ReplicaId: 3, Start: 50, End: 50, Reason: "restored from a backup", BehindEnd: true}}
	v.Nodes["node-1"].Status.Replicas = []*pb.ReplicaStatus{{Replica: &pb.ReplicaRef{StreamId: 1, ReplicaId: 9}}}
	return v
}
