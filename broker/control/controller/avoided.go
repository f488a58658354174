package controller

import (
	"context"
	"maps"
	"slices"
	"time"

	"shardstream/admin/avoided"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A replica is avoided if it has caught up, but its leader keeps it out of the in-sync set because
// its broker is slow. Only the shard leaders know that, so the controller asks them.

const findAvoidedEvery = time.Second

// watchAvoided starts a plan whenever the avoided replicas change. A copy usually ends by joining the in-sync set, which
// changes the metadata and so starts a plan. A copy that ends as an avoided replica changes nothing in the metadata.
func (c *controller) watchAvoided(ctx context.Context) {
	var behind laggards
	for wait.For(ctx, findAvoidedEvery) == nil {
		var found avoided.Set
		if state := c.control.Meta.State(); behind.follow(state) {
			found = c.cfg.avoided.Find(ctx, state)
		}
		c.mu.Lock()
		if !maps.Equal(found, c.avoided) {
			c.avoided, c.healthChanged = found, true
			c.wake()
		}
		c.mu.Unlock()
	}
}

// laggards tracks the shards that have candidates for avoided replicas. It visits only those, and the shards that have changed.
type laggards struct {
	seen   *metadata.State
	shards map[stream.ShardID]bool // in that state
}

// follow reports whether a shard has candidates both in this state and in that of the last call. Only then is it worth asking
// the brokers, which must visit all their replicas to respond. The copy of a small shard joins its in-sync set between two
// calls, and causes no request.
func (l *laggards) follow(state *metadata.State) (anyStays bool) {
	lagging := make(map[stream.ShardID]bool)
	for id := range l.shards {
		if len(avoided.Candidates(state, state.Shard(uint64(id.Stream), id.Number))) > 0 {
			lagging[id], anyStays = true, true
		}
	}
	if l.seen != nil && !slices.Equal(l.seen.Brokers(), state.Brokers()) {
		l.seen = nil // a broker's state decides whether its replicas may join
	}
	for _, e := range metadata.Diff(l.seen, state) {
		for _, shard := range e.Shards {
			if len(avoided.Candidates(state, shard)) > 0 {
				lagging[metadata.ShardID(shard)] = true
			}
		}
	}
	l.seen, l.shards = state, lagging
	return anyStays
}

// isAvoided reports whether a replica on a live broker is caught up, but avoided. That allows the next copy to begin. It
// never allows a drop, for which the replica must join the in-sync set.
func (p *planner) isAvoided(shard *pb.Shard, r *pb.Replica) bool {
	return p.view.avoided.Has(shard, r) && p.brokers[r.NodeId].GetState() == pb.BrokerState_BROKER_STATE_LIVE
}
