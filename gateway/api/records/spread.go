package records

import (
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"shardstream/gateway/api/operation"
	"shardstream/internal/throttle"
	"shardstream/metadata"
	"shardstream/stream"
)

// Behaviour: with the record distribution AUTO, the gateway chooses the shards.
//   - The partition key is optional. A record without a key comes back without one.
//   - Neither the key nor ExplicitHashKey routes a record. SequenceNumberForOrdering is an error.
//   - Unlike on AWS, a keyed record in the KPL's aggregated format is still routed by its keys. In any
//     other shard, the KCL would silently drop the user records in it.
//
// The gateway cuts a request into runs of consecutive records. Each run gets a hash key of the shard
// to which this gateway has sent the fewest bytes. From then on, the put works as one with keys.

const (
	// runBytes is the size of a full run.
	runBytes = 256 << 10
	// limitedRunBytes replaces runBytes if shards have limits. It is a small part of a shard's 1 MiB
	// a second, so the runs of several gateways fit together.
	limitedRunBytes = 64 << 10
	// limitedRecordBytes is the least that a record counts if shards have limits, because a shard
	// also takes only 1,000 records a second.
	limitedRecordBytes = 1 << 10
	// maxLead is the most bytes by which a shard counts as ahead of the others.
	maxLead = 16 << 20
)

// balances has the balance of each AUTO stream that got records lately.
type balances struct {
	mu      sync.Mutex
	streams throttle.Table[uint64, balance, *balance]
}

// balance counts the bytes that this gateway has sent to the shards of a stream.
type balance struct {
	sent []int64 // by route index
	// floor is the count that the last chosen shard had. No shard counts less, so a shard that was
	// offline does not get all records when it returns.
	floor int64
	first int // the route that wins a tie; random, so that gateways do not move in step
	used  time.Duration
}

func (b *balance) Idle(now time.Duration) bool { return now-b.used > 10*time.Minute }

func (b *balance) add(to *metadata.Route, bytes int) {
	b.sent[to.Index] = min(max(b.sent[to.Index], b.floor)+int64(bytes), b.floor+maxLead)
}

// choose returns the route with the fewest bytes. If possible, it avoids shards that take no
// records, and the shards in taken.
func (b *balance) choose(v *metadata.Stream, taken []uint32) *metadata.Route {
	best, least := &v.Routes[b.first], int64(math.MaxInt64)
	for n := range v.Routes {
		r := &v.Routes[(b.first+n)%len(v.Routes)]
		if b.sent[r.Index] < least && r.Node != "" && !metadata.Stranded(r.Shard) && !slices.Contains(taken, r.Shard.Number) {
			best, least = r, b.sent[r.Index]
		}
	}
	b.floor = max(b.floor, b.sent[best.Index])
	return best
}

// spread sets the hash keys of the records that no key routes.
func (p *put) spread(c *operation.Call, m *metadata.View, v *metadata.Stream) {
	// The exact decoder's pass keeps the places of the first pass, which the balance has counted.
	if len(p.places) != len(p.records) {
		p.places = p.shared.balances.place(p, m, v, time.Duration(c.Clock.NowMs())*time.Millisecond)
	}
	for i, hash := range p.places {
		if r := &p.records[i]; !r.routed {
			r.hash = hash
		}
	}
}

// place returns a hash key for each record of p, or none if the stream has no open shard.
func (bs *balances) place(p *put, m *metadata.View, v *metadata.Stream, now time.Duration) []stream.HashKey {
	if len(v.Routes) == 0 {
		return nil
	}
	bs.mu.Lock()
	defer bs.mu.Unlock()
	b := bs.streams.At(v.Id, now)
	if len(b.sent) != len(v.Routes) {
		*b = balance{sent: make([]int64, len(v.Routes)), first: rand.N(len(v.Routes))}
	}
	b.used = now
	places := slices.Grow(p.places[:0], len(p.records))[:len(p.records)]
	var to *metadata.Route
	var room, least int // the bytes that the run still takes, and the least that a record counts
	for i := range p.records {
		r := &p.records[i]
		switch {
		case r.done:
		case r.routed:
			if own := v.Route(r.hash); own != nil {
				b.add(own, r.size())
			}
		default:
			if to == nil || max(r.size(), least) > room {
				to, room, least = b.choose(v, p.dedupQuery.taken), runBytes, 1
				if m.Broker(to.Node).GetShardLimits() {
					room, least = limitedRunBytes, limitedRecordBytes
				}
			}
			size := max(r.size(), least)
			b.add(to, size)
			room -= size
			places[i] = metadata.HashRange(to.Shard).Start
		}
	}
	return places
}
