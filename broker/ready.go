package broker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"shardstream/admin/avoided"
	"shardstream/broker/control/controller"
	"shardstream/broker/control/restart"
	"shardstream/broker/membership/link"
)

// DefaultCatchUpLimit is how long a restarted node delays a rolling restart, unless the caller chooses a time.
const DefaultCatchUpLimit = 10 * time.Minute

// CaughtUp returns nil when the next node can be restarted, even with an empty disk: this node's
// replicas have caught up since its start and can deduplicate retries, and the metadata has all its voters. From then on, or
// once the node has run for limit, it always returns nil.
func (b *Broker) CaughtUp(limit time.Duration) error {
	if b.caughtUp.Load() || time.Since(b.opened) >= limit {
		return nil
	}
	avoidedReplicas := b.findAvoided()
	if n := controller.Behind(b.meta.State(), avoidedReplicas, string(b.identity.NodeID)); n > 0 {
		return fmt.Errorf("%d replicas are catching up", n)
	}
	if n := b.host.Restoring(); n > 0 {
		return fmt.Errorf("%d replicas are reading their recent records to deduplicate retries", n)
	}
	if replacesVoter(b.meta.Servers(), b.meta.ID()) {
		return errors.New("raft is still replacing the vote of a lost disk")
	}
	b.caughtUp.Store(true)
	return nil
}

// RestartFacts returns what this node knows for a restart check.
func (b *Broker) RestartFacts() restart.Facts {
	avoidedReplicas := b.findAvoided()                                      // can take a while, so it comes before the other facts
	stale := b.session != nil && b.session.SinceResponse() > link.ReadLease // read first: it vouches only for states read later
	var restoring []string
	if b.session != nil {
		restoring = b.session.Restoring()
	}
	return restart.Facts{
		Node: string(b.identity.NodeID), State: b.meta.State(), Servers: b.meta.Servers(), Stale: stale, NowMs: b.clock.ClusterMs(),
		Avoided: avoidedReplicas, Restoring: restoring,
	}
}

func (b *Broker) findAvoided() avoided.Set {
	return b.controller.Avoided.Find(context.Background(), b.meta.State()) // Find has its own deadline
}

// CheckMetadata returns an error if the voters have outvoted this node's metadata. A gateway in this
// process has that metadata too, so it should get no requests.
func (b *Broker) CheckMetadata() error {
	if b.comparer.Last().GetOutvoted() {
		return errors.New("this broker's metadata differs from the cluster's: run 'shardstream cluster status'")
	}
	return nil
}
