package metadata

import (
	"testing"

	pb "shardstream/proto/shardstream/v1"
)

func TestMappingChangesByCompareAndSet(t *testing.T) {
	state := NewState()
	apply := func(c *pb.Command) (r *pb.CommandResult) {
		c.TimeMs = 1000
		state, r = state.Apply(state.Index()+1, c)
		return r
	}
	apply(&pb.Command{Op: &pb.Command_InitCluster{InitCluster: &pb.InitCluster{ClusterId: "c", TokenKey: make([]byte, 32), AccountId: "000000000000"}}})
	apply(&pb.Command{Op: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{Broker: &pb.Broker{NodeId: "n", DiskId: "d", FeatureLevel: MinLevel}}}})
	id := apply(&pb.Command{Op: &pb.Command_CreateStream{CreateStream: &pb.CreateStream{Name: "s", ShardCount: 1, Placement: []*pb.ReplicaNodes{{NodeIds: []string{"n"}}}}}}).StreamId
	put := func(name string, version uint64, function string, deleteAfterMs int64) *pb.Command {
		m := &pb.Mapping{Id: name, Version: version, Settings: &pb.MappingSettings{Function: function}, TransitionAfterMs: deleteAfterMs}
		if deleteAfterMs > 0 {
			m.Transition = pb.MappingTransition_MAPPING_TRANSITION_DELETING
		}
		return &pb.Command{Op: &pb.Command_PutMapping{PutMapping: &pb.PutMapping{StreamId: id, Mapping: m}}}
	}
	if r := apply(put("a", 1, "f", 0)); r.Error != pb.ErrorKind_ERROR_KIND_WRONG_STATE {
		t.Errorf("on a stream that is CREATING: %v", r)
	}
	ref := &pb.ReplicaRef{StreamId: id, ReplicaId: state.Shard(id, 0).Replicas[0].Id}
	apply(&pb.Command{Op: &pb.Command_ReplicasCreated{ReplicasCreated: &pb.ReplicasCreated{NodeId: "n", Incarnation: 1, Replicas: []*pb.ReplicaRef{ref}}}})
	apply(&pb.Command{Op: &pb.Command_ActivateStream{ActivateStream: &pb.ActivateStream{StreamId: id}}})
	for i, step := range []struct {
		command  *pb.Command
		want     pb.ErrorKind
		mappings int
	}{
		{put("a", 1, "f", 0), 0, 1},
		{put("b", 1, "f", 0), pb.ErrorKind_ERROR_KIND_ALREADY_EXISTS, 1},
		{put("b", 1, "g", 0), 0, 2},
		{put("b", 2, "f", 0), pb.ErrorKind_ERROR_KIND_ALREADY_EXISTS, 2},
		{put("b", 2, "h", 0), 0, 2},
		{put("b", 2, "g", 0), pb.ErrorKind_ERROR_KIND_STALE, 2},
		{put("a", 2, "f", 2000), 0, 2},
		{put("a", 3, "f", 1000), 0, 1},
		{put("a", 4, "f", 0), pb.ErrorKind_ERROR_KIND_NOT_FOUND, 1},
	} {
		before := state
		had := len(before.Stream(id).Mappings)
		if r := apply(step.command); r.Error != step.want || len(state.Stream(id).Mappings) != step.mappings || len(before.Stream(id).Mappings) != had {
			t.Errorf("step %d: got %v and %v", i, r, state.Stream(id).Mappings)
		}
	}
	apply(&pb.Command{Op: &pb.Command_DeleteStream{DeleteStream: &pb.DeleteStream{Name: "s", StreamId: id, KeepMs: 1000}}})
	if v, _ := new(View).Apply(ClientDiff(nil, state)).Mapping("b"); v != nil || MappingByID(state.Stream(id), "b") == nil {
		t.Errorf("a kept stream must keep its mappings, and hide them: %v", state.Stream(id))
	}
}
