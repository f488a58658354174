package broker

import (
	"testing"
	"time"

	"shardstream/internal/checkpoints"
	pb "shardstream/proto/shardstream/v1"
)

func TestBubbleSweepKeepsMappingsOfKeptStreams(t *testing.T) {
	t.Parallel()
	inBubbleCluster(t, 1, func(c *bubbleCluster) {
		c.awaitHealthy()
		b, ctx := c.nodes[0].broker(), c.t.Context()
		createLeaseTable(c.t, []*Broker{b})
		store := b.lagCluster()().Checkpoints()
		must(c.t, store.Create(ctx))
		for _, name := range []string{"live", "kept", "purged"} {
			c.ensureStream(name, 1)
			id := c.state().StreamByName(name).Id
			m := &pb.Mapping{Id: name, Version: 1, Settings: &pb.MappingSettings{Function: "f"}}
			propose(c.t, b, &pb.Command{Op: &pb.Command_PutMapping{PutMapping: &pb.PutMapping{StreamId: id, Mapping: m}}})
			epoch, err := store.Take(ctx, name, "", "")
			must(c.t, err)
			must(c.t, store.Save(ctx, name, epoch, &pb.MappingCheckpoint{Version: 1}))
			if name != "live" {
				propose(c.t, b, &pb.Command{Op: &pb.Command_DeleteStream{DeleteStream: &pb.DeleteStream{StreamId: id}}})
			}
			if name == "purged" {
				propose(c.t, b, &pb.Command{Op: &pb.Command_PurgeStream{PurgeStream: &pb.PurgeStream{StreamId: id}}})
			}
		}
		time.Sleep(3*sweepPause + time.Second)
		claims, err := store.Claims(ctx)
		must(c.t, err)
		saved, err := store.Load(ctx, "")
		must(c.t, err)
		for name, want := range map[string]bool{"live": true, "kept": true, "purged": false} {
			if claimed := claims[name] != (checkpoints.Claim{}); claimed != want || (saved[name] != nil) != want {
				c.t.Errorf("the mapping of the %s stream has the claim %v and the checkpoints %v", name, claims[name], saved[name])
			}
		}
	}, func(c *bubbleCluster) { c.keepDeleted = time.Hour })
}
