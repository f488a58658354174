package streamrestore

import (
	"context"

	"shardstream/broker/consumers/queues/dispatch"
	"shardstream/metadata"
)

// addQueuePositions adds the first unacknowledged record of each queue.
func (s snapshot) addQueuePositions(ctx context.Context, all positions) error {
	_, view := s.Metadata()
	for _, id := range s.stream.Ledgers {
		ledger := view.Stream(id)
		if metadata.IsDeleted(ledger.Stream) || ledger.Queue.Standby {
			continue
		}
		replayed := dispatch.NewReplay(ledger.Queue)
		if err := s.replay(ctx, id, replayed.Apply); err != nil {
			return err
		}
		for _, sh := range s.stream.Shards {
			all[metadata.QueueID(ledger.Stream)][sh.Number] = replayed.Position(sh.Number)
		}
	}
	return nil
}
