// Package ondemand decides when to split and merge the shards of an on-demand stream.
// It is pure: the result depends only on the measured load, the rules and the time that
// the caller passes. The brokers measure the load, and the controller carries out the
// reshards.
//
// A split never leads to more shards than Rules.MaxShards. A merge never leads to fewer
// than MinShards, or to fewer than the peaks need.
//
// # The rules
//
// Demand is what clients write in a second: bytes of data and partition keys, and at least 1,000 for
// each record. It is averaged over an interval, one minute by default.
//
//   - A stream has one shard for each 500 KB/s (the split rate) of its highest demand in
//     the last 30 days (the window). A shard can take twice that: 1 MB/s and 1,000
//     records/s. If shards are missing, the busiest are split first. One step at most
//     doubles the number of shards.
//   - If the average demand of a shard in five intervals is above the split rate, the
//     shard is split in the middle of its range.
//   - If four splits in a row leave nine tenths of the demand in one shard, that shard
//     is not split again, because the demand is that of a single key.
//   - Two adjacent shards are merged if both were at or below a quarter of the split
//     rate in each interval of the last 24 hours (the quiet time), and if the stream has
//     more shards than its peaks in the window need.
//   - Nothing happens until each shard of the stream has a recent measurement. So the
//     next decision after a reshard uses the load of the new shards.
//
// The total hides uneven demand, so a peak also records the number of shards that would have been
// left if adjacent shards had been merged up to half the split rate. A stream that has a busy range
// on one day of the week therefore keeps the shards of that range.
//
// If gateways spread the records evenly (Need.Even), no shard can be hot, and only the first and the
// last rule apply. The widest shards are split first. Shards above the number that the peaks need
// are merged once the stream has had too many for the quiet time.
//
// Two shards that are merged have at most half the split rate together. Their demand must double
// before the new shard is split again, so shards are not split and merged back and forth.
package ondemand

import (
	"cmp"
	"fmt"
	"math"
	"time"
)

const (
	// MinShards is the number of shards of a new stream. Merges keep at least as many.
	MinShards = 4
	// Tries is how many splits in a row may fail to spread a shard's demand. Then the
	// shard is not split again.
	Tries = 4

	// recordBytes is the minimum number of bytes that a record adds to the demand.
	recordBytes = 1000
	// sustained is the number of intervals over which a shard's demand is averaged.
	sustained = 5
	// windowParts is the number of parts of the window. A history has one peak per part.
	windowParts = 30
	// stale is the number of intervals after which a measurement is too old to use.
	stale = 3
	// aloneShare is the share of a range's demand at which a shard counts as having all of it.
	aloneShare = 0.9
)

type Rules struct {
	SplitRate  int64         // demand that needs one shard, in bytes per second; default 500,000
	MaxShards  int           // largest number of shards of a stream; default 200
	PeakWindow time.Duration // how long a peak counts; default 30 days
	Quiet      time.Duration // how long shards must be quiet before a merge; default 24 hours
	Interval   time.Duration // demand is averaged over this time; default 1 minute
}

// WithDefaults returns the rules with defaults for the fields that are zero.
func (r Rules) WithDefaults() Rules {
	r.SplitRate = cmp.Or(r.SplitRate, 500_000)
	r.MaxShards = cmp.Or(r.MaxShards, 200)
	r.PeakWindow = cmp.Or(r.PeakWindow, 30*24*time.Hour)
	r.Quiet = cmp.Or(r.Quiet, 24*time.Hour)
	r.Interval = cmp.Or(r.Interval, time.Minute)
	return r
}

const MaxStreamShards = 10_000

// Validate returns an error for the first invalid field. The error begins with the name
// of the field's flag, without "--on-demand-".
func (r Rules) Validate() error {
	switch {
	case r.SplitRate < 1:
		return fmt.Errorf("split-rate %d: want bytes per second, such as 500000", r.SplitRate)
	case r.MaxShards < MinShards || r.MaxShards > MaxStreamShards:
		return fmt.Errorf("max-shards %d: want %d to %d", r.MaxShards, MinShards, MaxStreamShards)
	case r.Interval < time.Second:
		return fmt.Errorf("interval %v: want a second or more", r.Interval)
	case r.PeakWindow < 3*r.Interval:
		return fmt.Errorf("peak-window %v: want at least three times the interval of %v", r.PeakWindow, r.Interval)
	case r.Quiet < r.Interval:
		return fmt.Errorf("quiet %v: want at least the interval of %v", r.Quiet, r.Interval)
	}
	return nil
}

// shardsFor returns how many shards a demand in bytes per second needs.
func (r Rules) shardsFor(demand float64) int {
	return int(math.Ceil(demand / float64(r.SplitRate)))
}

// part returns the length of one part of the window.
func (r Rules) part() time.Duration { return max(r.PeakWindow/windowParts, time.Millisecond) }
