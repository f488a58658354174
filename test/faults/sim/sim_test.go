package sim

import (
	"flag"
	"testing"

	"shardstream/test/harness/form"
)

var (
	seedFlag = flag.Uint64("seed", 0, "run this schedule alone, with its trace")
	fromFlag = flag.Uint64("from", 1, "the first seed, to continue a run or to divide it among cores")
	runsFlag = flag.Uint64("runs", 0, "schedules to run")
)

func options(seed uint64) Options {
	o := Options{Nodes: 3, Shards: 1, Steps: 1500, Crashes: 6, Losses: 1}
	o.Reshards = int(seed % 3)
	switch seed % 4 {
	case 1:
		o.Shards = 2
	case 2:
		o.Nodes, o.Losses = 4, 2
	case 3:
		o.Losses = 0
		o.Crashes = 20
	}
	return o
}

// TestSchedules runs 25 schedules, 20,000 with SHARDSTREAM_LONG=1, or the number in -runs.
func TestSchedules(t *testing.T) {
	runSchedules(t, 20_000, options, func(c Counts) int { return min(c.Acked, c.Elections, c.InSyncChanges, c.Losses) })
}

// TestSchedulesWithTwo is TestSchedules with --acknowledge two.
func TestSchedulesWithTwo(t *testing.T) {
	runSchedules(t, 20_000, withTwo(options), func(c Counts) int { return min(c.Acked, c.Fetches, c.SpareChanges, c.Losses) })
}

// TestSchedulesWithSlowNodes checks that no finding about slow nodes, right or wrong, costs a record.
func TestSchedulesWithSlowNodes(t *testing.T) {
	runSchedules(t, 10_000, func(seed uint64) Options {
		o := options(seed)
		o.Slow, o.Two = true, seed%5 == 0
		return o
	}, func(c Counts) int { return min(c.Acked, c.Elections, c.InSyncChanges) })
}

func withTwo(options func(seed uint64) Options) func(seed uint64) Options {
	return func(seed uint64) Options {
		o := options(seed)
		o.Two = true
		return o
	}
}

// runSchedules fails if a schedule fails, or if rarest returns 0 for the sum of all schedules.
func runSchedules(t *testing.T, longRuns uint64, options func(seed uint64) Options, rarest func(Counts) int) {
	runs := form.Size(25, longRuns)
	if *runsFlag > 0 {
		runs = *runsFlag
	}
	if *seedFlag > 0 {
		o := options(*seedFlag)
		o.Trace = true
		counts, wrong, trace := Run(*seedFlag, o)
		t.Logf("%s\n%+v", trace, counts)
		if wrong != "" {
			t.Fatalf("seed %d: %s", *seedFlag, wrong)
		}
		return
	}
	var sum Counts
	for seed := *fromFlag; seed < *fromFlag+runs; seed++ {
		counts, wrong, _ := Run(seed, options(seed))
		if wrong != "" {
			t.Fatalf("seed %d: %s\nto repeat it with a trace: go test ./test/faults/sim -run '%s$' -seed %d -v", seed, wrong, t.Name(), seed)
		}
		sum.add(counts)
	}
	t.Logf("%d schedules: %+v", runs, sum)
	if rarest(sum) == 0 {
		t.Errorf("too little happened: %+v", sum)
	}
}
