package lag

import (
	"cmp"
	"context"
	"slices"

	"shardstream/metadata"
)

// This file describes the oldest records that a consumer has not finished.

// maxNamed limits the shards of a consumer whose oldest record gets its sequence number, because each costs a read.
const maxNamed = 5

// FurthestBehind returns the few shards whose unfinished records are the oldest, the worst first.
func FurthestBehind(shards []Shard) []*Shard { return furthestBehind(shards, maxNamed) }

func furthestBehind(shards []Shard, limit int) []*Shard {
	var behind []*Shard
	for i, row := range shards {
		if row.Lag != nil && row.Lag.Records > 0 {
			behind = append(behind, &shards[i])
		}
	}
	slices.SortStableFunc(behind, func(a, b *Shard) int { return cmp.Compare(b.Lag.Seconds, a.Lag.Seconds) })
	return behind[:min(len(behind), limit)]
}

// nameOldestRecords sets the OldestSequence of the rows that are furthest behind, if their shard leaders know it.
func (c Cluster) nameOldestRecords(ctx context.Context, s *metadata.Stream, rows []Shard) {
	behind, probes := FurthestBehind(rows), make(probes)
	for _, row := range behind {
		q := &probes.of(s.Shard(row.Number)).query
		q.Offsets, q.Sequences = []uint64{row.next}, true
	}
	c.ask(ctx, probes, "")
	for _, row := range behind {
		if readers := probes[s.Shard(row.Number)].answer.Readers; len(readers) > 0 {
			row.OldestSequence = readers[0].Sequence
		}
	}
}

// SecondsToExpiry estimates when the consumer's oldest unfinished record is removed. It returns nil if there is no such
// record, or if a size limit will remove it at a time that nobody can foresee.
func (n *Consumer) SecondsToExpiry(m *metadata.View, nowMs int64) *float64 {
	s, l := m.StreamByName(n.Stream), n.Lag
	if s == nil || l == nil || l.Records == 0 {
		return nil
	}
	used := metadata.RetentionUsed(m.Cluster, s.Stream, int64(l.Seconds*1000), nowMs)
	if n.Has(AtRisk) && used <= riskyShare {
		return nil
	}
	lifetime := metadata.Retention(s.Stream).Seconds()
	if used > 0 {
		lifetime = min(lifetime, l.Seconds/used) // a size limit can shorten it
	}
	return new(max(0, 1-used) * lifetime)
}
