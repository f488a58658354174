// Package sites runs the commands of the disaster recovery page at two sites, with an operator's mistakes, and checks that no
// command loses records silently. See ../DESIGN.md.
package sites

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"shardstream/test/harness/form"
	"shardstream/test/harness/proctest"
)

const defaultSteps = 50

var (
	program   = os.Getenv("SHARDSTREAM_PROGRAM")
	firstSeed = flag.Uint64("from", uint64(rand.Uint32()), "the first seed with SHARDSTREAM_LONG")
)

func TestMain(m *testing.M) {
	if program != "" {
		os.Exit(m.Run())
	}
	os.Exit(proctest.Run(&program, m.Run))
}

// TestSites runs the seed in SHARDSTREAM_SEED, or with SHARDSTREAM_LONG new seeds, or else the seeds of knownFaults.
func TestSites(t *testing.T) {
	// A run mostly waits, so t.Parallel would start too few.
	slots := make(chan struct{}, proctest.Count(t, "SHARDSTREAM_JOBS", 20))
	var runs sync.WaitGroup
	defer runs.Wait()
	for seed, steps := range selectSeeds(t) {
		slots <- struct{}{}
		runs.Go(func() {
			defer func() { <-slots }()
			t.Run(fmt.Sprint(seed), func(t *testing.T) {
				for _, violation := range newWorld(t, program, seed).play(steps) {
					t.Error(violation)
				}
			})
		})
	}
}

// selectSeeds returns the number of steps for each seed.
func selectSeeds(t *testing.T) map[uint64]int {
	seeds := map[uint64]int{}
	steps := proctest.Count(t, "SHARDSTREAM_STEPS", defaultSteps)
	switch {
	case os.Getenv("SHARDSTREAM_SEED") != "":
		seeds[proctest.Seed(t)] = steps
	case os.Getenv("SHARDSTREAM_LONG") != "":
		for i := range proctest.Count(t, "SHARDSTREAM_SEEDS", 20) {
			seeds[*firstSeed+uint64(i)] = steps
		}
	default:
		for _, fault := range form.Size(knownFaults[:2], knownFaults) {
			seeds[fault.seed] = max(seeds[fault.seed], fault.steps)
		}
	}
	return seeds
}

// knownFaults lists the ways in which release 1.3.0 loses records, each with a seed that finds it.
var knownFaults = []struct {
	name      string
	seed      uint64
	steps     int
	violation string // a regular expression
}{
	{"undo-hides-the-only-copy", 18, 15, `--undo-replace.*: ` + lastCopyGone},
	{"printed-fix-trims-a-protected-mirror", 61, 6, `mirror create meters .*--with-settings.*: ` + protectedTrimmed},
	{"mirror-drops-what-fits-its-source", 142, 8, trimmedWithinLimit},
}

// TestKnownFaults checks that the model finds the faults of release 1.3.0.
func TestKnownFaults(t *testing.T) {
	release := os.Getenv("SHARDSTREAM_130")
	if release == "" || os.Getenv("SHARDSTREAM_LONG") == "" {
		t.Skip("set SHARDSTREAM_LONG and SHARDSTREAM_130, or run make test-long ONLY=sites")
	}
	for _, fault := range knownFaults {
		t.Run(fault.name, func(t *testing.T) {
			t.Parallel()
			violations := newWorld(t, release, fault.seed).play(fault.steps)
			t.Log(strings.Join(violations, "\n"))
			if !slices.ContainsFunc(violations, regexp.MustCompile(fault.violation).MatchString) {
				t.Errorf("no violation matches %q; if you have changed the steps, find a new seed", fault.violation)
			}
		})
	}
}
