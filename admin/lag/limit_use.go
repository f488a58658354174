package lag

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"shardstream/metadata"
)

// A size limit trims all shards at one arrival time. So a consumer's distance from a loss does not depend on its own
// backlog, but on the size of all records that are at least as new as its oldest unfinished record.

// shareTolerance is the error that a consumer's share of a size limit may have. It bounds the measurements of a stream.
const shareTolerance = 0.05

type consumerKey struct {
	kind Kind
	name string
}

// limitUse has the shares of one stream's size limit that its consumers have used.
type limitUse struct {
	at     time.Time
	limit  int64
	shares map[consumerKey]float64 // lower bounds if a shard is unreadable
}

func (c Cluster) measureLimitUse(ctx context.Context, s *metadata.Stream, consumers []*Consumer) limitUse {
	use := limitUse{time.Now(), metadata.SizeLimit(s.Stream), make(map[consumerKey]float64)}
	oldest := c.oldestArrivals(ctx, s, consumers)
	shares := sampleShares(slices.Compact(slices.Sorted(maps.Values(oldest))), func(ms int64) float64 {
		bytes, _ := c.BytesSince(ctx, s, ms)
		return float64(bytes) / float64(use.limit)
	})
	for n, ms := range oldest {
		use.shares[consumerKey{n.Kind, n.Name}] = shares[ms]
	}
	return use
}

// oldestArrivals returns when the oldest unfinished record of each consumer arrived, as readers see it. It omits the
// consumers that have no such record.
func (c Cluster) oldestArrivals(ctx context.Context, s *metadata.Stream, consumers []*Consumer) map[*Consumer]int64 {
	probes, readers := make(probes), make(map[*probe][]*Consumer)
	for _, n := range consumers {
		furthest := FurthestBehind(n.Shards)
		for i, row := range n.Shards {
			shard := s.Shard(row.Number) // nil if a queue's leader has newer metadata
			// In a mirrored shard, a lag has the age of the copy, which says little about the order of arrivals.
			if shard != nil && row.Lag != nil && row.Lag.Records > 0 && (shard.Mirrored || &n.Shards[i] == furthest[0]) {
				p := probes.of(shard)
				p.query.Offsets, p.query.Sequences = append(p.query.Offsets, row.next), shard.Mirrored
				readers[p] = append(readers[p], n)
			}
		}
	}
	c.ask(ctx, probes, "")
	oldest := make(map[*Consumer]int64)
	for p, consumers := range readers {
		for i, r := range p.answer.Readers {
			if n, ms := consumers[i], cmp.Or(r.OriginMs, r.ArrivalMs); ms != 0 {
				oldest[n] = min(ms, cmp.Or(oldest[n], ms))
			}
		}
	}
	return oldest
}

// sampleShares returns a falling function's values at sorted times, at most shareTolerance too low.
func sampleShares(times []int64, measure func(ms int64) float64) map[int64]float64 {
	shares := make(map[int64]float64, len(times))
	var fill func(times []int64, high, low float64)
	fill = func(times []int64, high, low float64) {
		if len(times) == 0 || high-low <= shareTolerance {
			for _, ms := range times {
				shares[ms] = low
			}
			return
		}
		middle := len(times) / 2
		share := min(1, measure(times[middle]))
		shares[times[middle]] = share
		fill(times[:middle], high, share)
		fill(times[middle+1:], share, low)
	}
	fill(times, 1, 0)
	return shares
}
