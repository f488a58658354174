package traffic

import (
	"math"

	"shardstream/gateway/metrics"
	"shardstream/internal/throttle"
	"shardstream/stream"
)

// These are the indexes of the gateway's own counters in rates. They follow the stream.Counters counters of the shard leaders.
const (
	puts = stream.Counters + iota
	putMillis
	gets
	getMillis
	failedRecords
	allCounters
)

// rates holds how much each counter grows per second, or NaN if that is unknown. A mean latency is
// the quotient of two rates, so it stays correct when rates are added or averaged.
type rates [allCounters]float32

func isUnknown(rate float32) bool { return math.IsNaN(float64(rate)) }

func (r *rates) add(other *rates) {
	for c := range r {
		r[c] += other[c]
	}
}

// withGap returns r with unknown rates for the leaders' counters.
func (r rates) withGap() rates {
	for c := range stream.Counters {
		r[c] = float32(math.NaN())
	}
	return r
}

// totalReadBytes returns the read rate of all kinds of reader.
func (r *rates) totalReadBytes() float32 {
	return r[stream.ReadBytes] + r[stream.FanOutBytes] + r[stream.OtherReadBytes]
}

// writeShare returns how much of a shard's write limit is used, by bytes or by records.
func (r *rates) writeShare() float32 {
	return max(r[stream.WriteBytes]/float32(throttle.WriteBytes.PerSecond), r[stream.WriteRecords]/float32(throttle.WriteRecords.PerSecond))
}

// demand is like writeShare, but includes throttled records, so it also ranks shards at their limit.
func (r *rates) demand() float32 {
	return r.writeShare() + r[stream.ThrottledRecords]/float32(throttle.WriteRecords.PerSecond)
}

func gatewayRates(before, now metrics.Totals, seconds float64) (r rates) {
	rate := func(growth float64) float32 { return float32(max(0, growth) / seconds) }
	r[puts], r[putMillis] = rate(now.Puts-before.Puts), 1000*rate(now.PutSeconds-before.PutSeconds)
	r[gets], r[getMillis] = rate(now.Gets-before.Gets), 1000*rate(now.GetSeconds-before.GetSeconds)
	r[failedRecords] = rate(now.FailedRecords - before.FailedRecords)
	return r
}
