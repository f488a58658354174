package lag

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"shardstream/internal/parallel"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// A size limit trims all shards at one arrival time. So a consumer's distance from a loss does not depend on its own
// backlog, but on the size of all records that are at least as new as its oldest unfinished record.

// shareTolerance is the error that a consumer's share of a size limit may have. It bounds the measurements of a stream.
const shareTolerance = 0.05

const (
	// archivedPause is the time between two measurements of an archived stream, each of which can list the bucket.
	archivedPause = time.Minute
	// limitsTimeout keeps a slow bucket from making the other metrics stale.
	limitsTimeout = 8 * time.Second
	limitsAtOnce  = 8
)

// limitUse has the shares of one stream's size limit that its consumers have used.
type limitUse struct {
	at     time.Time
	limit  int64
	shares map[identity]float64 // lower bounds if a shard is unreadable
}

// measureLimits sets the consumers' shares of their streams' size limits, and returns them by stream id. last may be nil.
func (c Cluster) measureLimits(ctx context.Context, consumers []*Consumer, last *measurement) map[uint64]limitUse {
	byStream := make(map[*metadata.Stream][]*Consumer)
	for _, n := range consumers {
		if s := c.Meta.StreamByName(n.Stream); n.mayNearLimit(s) {
			byStream[s] = append(byStream[s], n)
		}
	}
	streams := slices.SortedFunc(maps.Keys(byStream), func(a, b *metadata.Stream) int { return cmp.Compare(a.Name, b.Name) })
	uses := make([]limitUse, len(streams))
	ctx, cancel := context.WithTimeout(ctx, limitsTimeout)
	defer cancel()
	parallel.Each(streams, limitsAtOnce, func(i int, s *metadata.Stream) {
		if last != nil && last.limits[s.Id].isReusable(s) {
			uses[i] = last.limits[s.Id]
		} else {
			uses[i] = c.measureLimitUse(ctx, s, byStream[s])
		}
	})
	limits := make(map[uint64]limitUse)
	for i, s := range streams {
		limits[s.Id] = uses[i]
		for _, n := range byStream[s] {
			n.facts.limitUsed = uses[i].shares[n.identity()]
		}
	}
	return limits
}

// mayNearLimit reports whether a size limit of the consumer's stream could remove its unfinished records. s may be nil.
func (n *Consumer) mayNearLimit(s *metadata.Stream) bool {
	return s != nil && metadata.SizeLimit(s.Stream) > 0 && n.Lag != nil && n.Lag.Records > 0 && !n.Standby
}

func (u limitUse) isReusable(s *metadata.Stream) bool {
	isArchived := func(shard *pb.Shard) bool { return metadata.ArchivedEnd(shard) > 0 }
	return u.limit == metadata.SizeLimit(s.Stream) && time.Since(u.at) < archivedPause && slices.ContainsFunc(s.Shards, isArchived)
}

func (c Cluster) measureLimitUse(ctx context.Context, s *metadata.Stream, consumers []*Consumer) limitUse {
	use := limitUse{time.Now(), metadata.SizeLimit(s.Stream), make(map[identity]float64)}
	oldest := c.oldestArrivals(ctx, s, consumers)
	shares := sampleShares(slices.Compact(slices.Sorted(maps.Values(oldest))), func(ms int64) float64 {
		bytes, _ := c.BytesSince(ctx, s, ms)
		return float64(bytes) / float64(use.limit)
	})
	for n, ms := range oldest {
		use.shares[n.identity()] = shares[ms]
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

// sampleShares returns the values of measure at sorted times, at most shareTolerance too low. The values must fall with the time,
// and are capped at 1.
//
// Each call of measure queries all shard leaders, so sampleShares bisects. It measures the middle time, whose value bounds the
// values of both halves. Once the bounds of a range differ by at most shareTolerance, all its times get the lower bound.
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
