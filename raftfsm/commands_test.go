package raftfsm

import (
	"bytes"
	"testing"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// These functions build commands for the tests. Package metadata tests their
// effects.

func initCmd() *pb.Command {
	return &pb.Command{Op: &pb.Command_InitCluster{InitCluster: &pb.InitCluster{
		ClusterId: "cluster", TokenKey: make([]byte, 32), AccountId: "000000000000",
	}}}
}

func register(node, disk string) *pb.Command {
	return &pb.Command{Op: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{
		Broker: &pb.Broker{NodeId: node, DiskId: disk, Zone: "z", FeatureLevel: metadata.FeatureIncarnation},
	}}}
}

func fence(node string, incarnation uint64) *pb.Command {
	return &pb.Command{Op: &pb.Command_FenceBroker{FenceBroker: &pb.FenceBroker{NodeId: node, Incarnation: incarnation}}}
}

func create(name string, shards int, nodes ...string) *pb.Command {
	c := &pb.CreateStream{Name: name, ShardCount: uint32(shards)}
	for range shards {
		c.Placement = append(c.Placement, &pb.ReplicaNodes{NodeIds: nodes})
	}
	return &pb.Command{Op: &pb.Command_CreateStream{CreateStream: c}}
}

func activate(id uint64) *pb.Command {
	return &pb.Command{Op: &pb.Command_ActivateStream{ActivateStream: &pb.ActivateStream{StreamId: id}}}
}

// encode serializes a state, so that tests can compare states.
func encode(t testing.TB, s *metadata.State) []byte {
	t.Helper()
	var buf bytes.Buffer
	must(t, s.WriteSnapshot(&buf))
	return buf.Bytes()
}
