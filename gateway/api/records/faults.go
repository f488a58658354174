package records

import (
	"math/rand/v2"
	"time"

	"github.com/cespare/xxhash/v2"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/api/operation/faults"
	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/kinesis"
	"shardstream/metadata"
	"shardstream/stream"
)

// takeFaults sets the injected faults for all rounds of a put.
//
// Each attempt of an SDK gets a new chance, so that a retry can succeed. The attempts may then build
// different batches, and the dedup query prevents duplicates (I22).
func (p *put) takeFaults(c *operation.Call, v *metadata.Stream) {
	p.faults = c.Config.Faults.OfStream(v.Name)
	if p.faults != nil {
		p.faultSeed = xxhash.Sum64(p.request[:]) + uint64(p.attempt)
	}
}

// injectFaults fails records before a leader gets them. Each round picks the same records.
//
// Only injected faults can fail a record and let a later one into the same shard. So for a caller that
// relies on the order, they fail all records of an attempt or none.
func (p *put) injectFaults(c *operation.Call, v *metadata.Stream, account string) {
	random := rand.New(rand.NewPCG(p.faultSeed, p.faultSeed))
	ordered, draw := c.WantsOrderedPuts(), 0.0
	for i := range p.records {
		if i == 0 || !ordered {
			draw = random.Float64()
		}
		fault := p.faults.Pick(draw, faults.Throttle, faults.InternalError)
		to := v.Route(p.records[i].hash)
		if fault == "" || p.records[i].done || to == nil {
			continue
		}
		kind := stream.Internal
		if fault == faults.Throttle {
			kind = stream.Throttled
			c.Metrics.OfStream(v.Name).Shard(to.Shard.Number).WriteExceeded()
		}
		p.fail(i, kind, operation.Subject{Name: v.Name, Account: account, Shard: stream.ShardName(to.Shard.Number)})
	}
}

// readFault returns the injected error of a GetRecords, or nil.
func readFault(c *operation.Call, t leaders.Target) *kinesis.Error {
	rates := c.Config.Faults.OfStream(t.Stream.Name)
	if rates == nil {
		return nil
	}
	switch rates.Pick(rand.Float64(), faults.ExpiredIterator, faults.Throttle, faults.InternalError) {
	case faults.ExpiredIterator:
		now := c.Clock.Now()
		return kinesis.ExpiredIterator(now.Add(-kinesis.TokenLifetime-time.Second), now)
	case faults.Throttle:
		return operation.ResponseKind(stream.Throttled, operation.SubjectOf(t))
	case faults.InternalError:
		return kinesis.InternalFailure()
	}
	return nil
}
