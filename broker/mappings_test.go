package broker

import (
	"maps"
	"slices"
	"testing"
	"time"

	"shardstream/internal/ownstore/assignments"
	"shardstream/internal/ownstore/checkpoints"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

func TestBubbleSweepKeepsMappingsOfKeptStreams(t *testing.T) {
	t.Parallel()
	inBubbleCluster(t, 1, func(c *bubbleCluster) {
		c.awaitHealthy()
		b, ctx := c.nodes[0].broker(), c.t.Context()
		createLeaseTable(c.t, []*Broker{b})
		store := b.lagCluster()().OwnStore()
		must(c.t, store.Create(ctx))
		for _, name := range []string{"live", "kept", "purged"} {
			c.ensureStream(name, 1)
			id := c.state().StreamByName(name).Id
			m := &pb.Mapping{Id: name, Version: 1, Settings: &pb.MappingSettings{Function: "f"}}
			propose(c.t, b, &pb.Command{Op: &pb.Command_PutMapping{PutMapping: &pb.PutMapping{StreamId: id, Mapping: m}}})
			epoch, err := assignments.Store(store).Take(ctx, name, "", "")
			must(c.t, err)
			must(c.t, checkpoints.Store(store).Save(ctx, name, epoch, &pb.MappingCheckpoint{Version: 1}))
			if name != "live" {
				propose(c.t, b, &pb.Command{Op: &pb.Command_DeleteStream{DeleteStream: &pb.DeleteStream{StreamId: id}}})
			}
			if name == "purged" {
				propose(c.t, b, &pb.Command{Op: &pb.Command_PurgeStream{PurgeStream: &pb.PurgeStream{StreamId: id}}})
			}
		}
		time.Sleep(3*sweepPause + time.Second)
		assigned, err := assignments.Store(store).All(ctx, metadata.FeatureLevel)
		must(c.t, err)
		saved, err := checkpoints.Store(store).Load(ctx, "")
		must(c.t, err)
		for name, want := range map[string]bool{"live": true, "kept": true, "purged": false} {
			if exists := assigned[name] != (assignments.Assignment{}); exists != want || (saved[name] != nil) != want {
				c.t.Errorf("the mapping of the %s stream has the assignment %v and the checkpoints %v", name, assigned[name], saved[name])
			}
		}
	}, func(c *bubbleCluster) { c.keepDeleted = time.Hour })
}

func TestBubbleSweepDeletesCheckpointsOfForgottenShardsAndRemovedMappings(t *testing.T) {
	t.Parallel()
	inBubbleCluster(t, 1, func(c *bubbleCluster) {
		c.awaitHealthy()
		b, ctx := c.nodes[0].broker(), c.t.Context()
		createLeaseTable(c.t, []*Broker{b})
		store := b.lagCluster()().OwnStore()
		must(c.t, store.Create(ctx))
		c.ensureStream("orders", 2)
		id := c.state().StreamByName("orders").Id
		c.reshard(&pb.Reshard{StreamId: id, Kind: pb.ReshardKind_RESHARD_KIND_MERGE, Shard: 0, AdjacentShard: 1})
		put := func(name string, version uint64, transition pb.MappingTransition) {
			m := &pb.Mapping{Id: name, Version: version, Transition: transition, Settings: &pb.MappingSettings{Function: name}}
			propose(c.t, b, &pb.Command{Op: &pb.Command_PutMapping{PutMapping: &pb.PutMapping{StreamId: id, Mapping: m}}})
		}
		for _, name := range []string{"live", "removed"} {
			put(name, 1, pb.MappingTransition_MAPPING_TRANSITION_NONE)
			epoch, err := assignments.Store(store).Take(ctx, name, "", "")
			must(c.t, err)
			for shard := range uint32(4) { // shard 3 stands for one that this broker does not know yet
				must(c.t, checkpoints.Store(store).Save(ctx, name, epoch, &pb.MappingCheckpoint{Shard: shard, Version: 1}))
			}
		}
		put("removed", 2, pb.MappingTransition_MAPPING_TRANSITION_DELETING)
		expect := func(when, name string, want ...uint32) {
			saved, err := checkpoints.Store(store).Load(ctx, name)
			must(c.t, err)
			assigned, err := assignments.Store(store).All(ctx, metadata.FeatureLevel)
			must(c.t, err)
			if got := slices.Sorted(maps.Keys(saved[name])); !slices.Equal(got, want) || (assigned[name].Epoch != "") != (want != nil) {
				c.t.Errorf("%s, the mapping %s has the assignment %v and checkpoints in the shards %v, want %v",
					when, name, assigned[name], got, want)
			}
		}
		must(c.t, b.sweepOnce(ctx))
		expect("while its items are new", "removed", 0, 1, 2, 3)
		time.Sleep(3*sweepPause + time.Second)
		expect("later", "removed")
		expect("later", "live", 0, 1, 2, 3)

		// A copy of the metadata skips two days, because each simulated day takes seconds.
		state, laterMs := c.state(), time.Now().Add(48*time.Hour).UnixMilli()
		for _, command := range []*pb.Command{
			{TimeMs: laterMs, Op: &pb.Command_ExpireShards{ExpireShards: &pb.ExpireShards{StreamId: id, Shards: []uint32{0}}}},
			{TimeMs: laterMs, Op: &pb.Command_ForgetShards{ForgetShards: &pb.ForgetShards{StreamId: id, ClosedBeforeMs: laterMs}}},
			{TimeMs: laterMs, Op: &pb.Command_ExpireShards{ExpireShards: &pb.ExpireShards{StreamId: id, Shards: []uint32{1}}}},
		} {
			state, _ = state.Apply(state.Index()+1, command)
		}
		must(c.t, assignments.Store(store).Sweep(ctx, neededByMappings(state)))
		expect("after shard 0 is forgotten and shard 1 has expired", "live", 1, 2, 3)
	})
}
