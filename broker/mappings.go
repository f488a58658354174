package broker

import (
	"context"
	"time"

	"shardstream/internal/wait"
	"shardstream/metadata"
)

const (
	sweepPause   = 5 * time.Minute
	sweepTimeout = time.Minute
)

// sweepMappings deletes the assignments and checkpoints that no event source mapping or mirror needs, while this node
// is the raft leader. Gateways can't do that, because they do not see the deleted streams that the cluster keeps.
func (b *Broker) sweepMappings(ctx context.Context) {
	for wait.For(ctx, sweepPause) == nil {
		if !b.meta.IsLeader() || b.meta.State().StreamByName(metadata.LeaseLedger) == nil {
			continue
		}
		if err := b.sweepOnce(ctx); err != nil && ctx.Err() == nil {
			b.logger.Info("could not delete the checkpoints of removed mappings; will try again", "error", err)
		}
	}
}

func (b *Broker) sweepOnce(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, sweepTimeout)
	defer cancel()
	return b.lagCluster()().Assignments().Sweep(ctx, neededByMappings(b.meta.State()))
}

// neededByMappings returns a function that tells assignments.Store.Sweep which items to keep. The function gets the ID of a
// mapping or a mirror. Its shard is -1 for an assignment or a mirror's status, and otherwise the shard of a checkpoint. An item
// is needed while its owner exists, and a checkpoint only until the metadata has forgotten its expired shard.
func neededByMappings(state *metadata.State) func(mapping string, shard int) bool {
	streams := make(map[string]uint64)
	for _, s := range state.Streams() {
		for _, m := range s.Mappings {
			streams[m.Id] = s.Id
		}
		if s.Mirror != nil {
			streams[s.Mirror.Id] = s.Id
		}
	}
	return func(mapping string, shard int) bool {
		id, exists := streams[mapping]
		return exists && (shard < 0 || !state.Shard(id, uint32(shard)).GetForgotten())
	}
}
