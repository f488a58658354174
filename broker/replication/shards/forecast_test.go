package shards

import (
	"math"
	"testing"

	"shardstream/broker/storage/recordlog"
)

func TestForecastReachesBeyondAYear(t *testing.T) {
	const year, nowMs = 365 * 24 * 3600, 1 << 40
	g := &streamGrowth{keep: 10 * year, most: math.Inf(1)}
	g.add(recordlog.Period{FirstMs: nowMs - 3600_000, LastMs: nowMs, Bytes: 3600}, nowMs)
	if got := fullIn([]*streamGrowth{g}, 3*year) / year; math.Abs(got-3) > 0.3 {
		t.Errorf("full in %.1f years, want 3", got)
	}
}

func TestForecastFollowsRateAndRetention(t *testing.T) {
	const hour, nowMs = 3600, 1 << 40
	for name, c := range map[string]struct {
		hours, lastHourRate int64 // the rate before the last hour is 100 bytes per second
		most                float64
		roomHours, want     float64
	}{
		"young":                 {2, 100, math.Inf(1), 10, 10},
		"the retention ends it": {2, 100, math.Inf(1), 23, 0},
		"steady":                {24, 100, math.Inf(1), 1, 0},
		"the rate has tripled":  {24, 300, math.Inf(1), 10, 5},
		"idle":                  {2, 0, math.Inf(1), 1, 0},
		"size limit":            {2, 100, 100 * 5 * hour, 10, 0},
	} {
		g := &streamGrowth{keep: 24 * hour, most: c.most}
		g.add(recordlog.Period{FirstMs: nowMs - c.hours*hour*1000, LastMs: nowMs - hour*1000, Bytes: 100 * (c.hours - 1) * hour}, nowMs)
		g.add(recordlog.Period{FirstMs: nowMs - hour*1000, LastMs: nowMs, Bytes: c.lastHourRate * hour}, nowMs)
		if got := fullIn([]*streamGrowth{g}, int64(100*c.roomHours*hour)) / hour; math.Abs(got-c.want) > c.want/10 {
			t.Errorf("%s: full in %.1f hours, want %.1f", name, got, c.want)
		}
	}
}
