package lag

import (
	"cmp"
	"context"
	"slices"
	"time"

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

func (c Cluster) nameOldestRecords(ctx context.Context, n *Consumer) {
	behind := FurthestBehind(n.Shards)
	offsets := make(map[uint32]uint64)
	for _, row := range behind {
		offsets[row.Number] = row.next
	}
	sequences := c.sequencesAt(ctx, c.Meta.StreamByName(n.Stream), offsets)
	for _, row := range behind {
		row.OldestSequence = sequences[row.Number]
	}
}

func (c Cluster) nameUndeliveredRecords(ctx context.Context, s *metadata.Stream, ch *Channel) {
	offsets := make(map[uint32]uint64)
	for _, row := range ch.Shards {
		if row.Problem == "" && len(offsets) < maxNamed {
			offsets[row.Number] = row.Next
		}
	}
	sequences := c.sequencesAt(ctx, s, offsets)
	for i, row := range ch.Shards {
		ch.Shards[i].OldestSequence = sequences[row.Number]
	}
}

// sequencesAt returns, by shard, the sequence number of the first record from an offset on, if the shard leader knows it.
func (c Cluster) sequencesAt(ctx context.Context, s *metadata.Stream, offsets map[uint32]uint64) map[uint32]string {
	probes := make(probes)
	for number, offset := range offsets {
		q := &probes.of(s.Shard(number)).query
		q.Offsets, q.Sequences = []uint64{offset}, true
	}
	c.ask(ctx, probes, "")
	sequences := make(map[uint32]string)
	for shard, p := range probes {
		if len(p.answer.Readers) > 0 {
			sequences[shard.Number] = p.answer.Readers[0].Sequence
		}
	}
	return sequences
}

// SecondsToExpiry estimates when the oldest record of a lag expires. It returns nil if there is no such record.
// s and l may be nil.
func SecondsToExpiry(m *metadata.View, s *metadata.Stream, l *Lag, nowMs int64) *float64 {
	if s == nil || l == nil || l.Records == 0 {
		return nil
	}
	used := metadata.RetentionUsed(m.Cluster, s.Stream, int64(l.Seconds*1000), nowMs)
	lifetime := float64(s.RetentionHours) * time.Hour.Seconds()
	if used > 0 {
		lifetime = min(lifetime, l.Seconds/used) // a size limit can shorten it
	}
	return new(max(0, 1-used) * lifetime)
}
