package controller

import (
	"context"
	"maps"
	"time"

	"shardstream/admin/avoided"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

const findAvoidedEvery = time.Second

// watchAvoided starts a plan whenever the avoided replicas change, because the metadata does not show that their copies have ended.
func (c *controller) watchAvoided(ctx context.Context) {
	var scanned *metadata.State
	isComplete := false // all replicas of scanned are in sync
	for wait.For(ctx, findAvoidedEvery) == nil {
		if state := c.control.Meta.State(); state != scanned {
			scanned, isComplete = state, allInSync(state)
		}
		var found avoided.Set
		if !isComplete {
			found = c.cfg.avoided.Find(ctx, scanned)
		}
		c.mu.Lock()
		if !maps.Equal(found, c.avoided) {
			c.avoided, c.healthChanged = found, true
			c.wake()
		}
		c.mu.Unlock()
	}
}

func allInSync(state *metadata.State) bool {
	for _, s := range state.Streams() {
		for _, shard := range state.Shards(s.Id) {
			if len(shard.InSync) < len(shard.Replicas) {
				return false
			}
		}
	}
	return true
}

// isAvoided reports whether a replica on a live broker is caught up, but avoided. That allows the next copy to begin. It
// never allows a drop, for which the replica must join the in-sync set.
func (p *planner) isAvoided(shard *pb.Shard, r *pb.Replica) bool {
	return p.view.avoided.Has(shard, r) && p.brokers[r.NodeId].GetState() == pb.BrokerState_BROKER_STATE_LIVE
}
