package records

import (
	"math/rand/v2"

	"github.com/cespare/xxhash/v2"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/api/operation/faults"
	"shardstream/metadata"
	"shardstream/stream"
)

// putFaults is what injected faults do to one put.
type putFaults struct {
	active        faults.Active        // nil unless a user has injected faults
	seed          uint64               // selects the records that fail
	counted       map[faults.Kind]bool // a put counts once for each kind
	losesResponse bool
}

// takeFaults sets the injected faults for all rounds of a put.
//
// Each attempt of an SDK gets a new chance, so that a retry can succeed. The attempts may then build
// different batches, and the dedup query prevents duplicates (I22). An attempt that will lose its response
// hides the SDK's call from the leaders, so that they store the retry again, as AWS does.
func (p *put) takeFaults(c *operation.Call, v *metadata.Stream) {
	p.faults = putFaults{active: c.Config.Faults.OfStream(v.Name)}
	if p.faults.active == nil {
		return
	}
	p.faults.seed = xxhash.Sum64(p.request[:]) + uint64(p.attempt)
	p.faults.counted = make(map[faults.Kind]bool)
	p.faults.losesResponse = p.faults.active.Pick(rand.Float64(), faults.LostResponse) != ""
	if p.faults.losesResponse {
		p.invocation, p.attempt = [16]byte{}, 0
	}
}

func (f *putFaults) count(kind faults.Kind) {
	if !f.counted[kind] {
		f.counted[kind] = true
		f.active.Count(kind)
	}
}

// loseResponse reports whether a put that has stored records must fail all the same.
func (p *put) loseResponse() bool {
	if !p.faults.losesResponse || p.stored == 0 {
		return false
	}
	p.faults.count(faults.LostResponse)
	return true
}

// injectFaults fails records before a leader gets them. Each round picks the same records.
//
// Only injected faults can fail a record and let a later one into the same shard. So for a caller that
// relies on the order, they fail all records of an attempt or none.
func (p *put) injectFaults(c *operation.Call, v *metadata.Stream, account string) {
	random := rand.New(rand.NewPCG(p.faults.seed, p.faults.seed))
	ordered, draw := c.WantsOrderedPuts(), 0.0
	for i := range p.records {
		if i == 0 || !ordered {
			draw = random.Float64()
		}
		fault := p.faults.active.Pick(draw, faults.Throttle, faults.InternalError)
		to := v.Route(p.records[i].hash)
		if fault == "" || p.records[i].done || to == nil {
			continue
		}
		p.faults.count(fault)
		kind := stream.Internal
		if fault == faults.Throttle {
			kind = stream.Throttled
			c.Metrics.OfStream(v.Name).Shard(to.Shard.Number).WriteExceeded()
		}
		p.fail(i, kind, operation.Subject{Name: v.Name, Account: account, Shard: stream.ShardName(to.Shard.Number)})
	}
}
