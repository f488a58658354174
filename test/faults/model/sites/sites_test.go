// Package sites runs the commands of the disaster recovery page at two sites, with an operator's mistakes, and checks that no
// command loses records silently, or changes who can use a stream. See ../DESIGN.md.
package sites

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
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
	form.SlowSuite()
	if program != "" {
		os.Exit(m.Run())
	}
	os.Exit(proctest.Run(&program, m.Run))
}

// TestSites runs the seed in SHARDSTREAM_SEED, or with SHARDSTREAM_LONG new seeds, or else the seeds of knownFaults.
func TestSites(t *testing.T) {
	playSeeds(t, playbook{procedures, strayActions}, form.Size(knownFaults[:2], knownFaults))
}

// TestPolicies is like TestSites, with changes of a resource policy.
func TestPolicies(t *testing.T) {
	playSeeds(t, policyPlaybook, policyFaults)
}

func playSeeds(t *testing.T, p playbook, known []fault) {
	// A run mostly waits, so t.Parallel would start too few.
	slots := make(chan struct{}, proctest.Count(t, "SHARDSTREAM_JOBS", 20))
	var runs sync.WaitGroup
	defer runs.Wait()
	for seed, steps := range selectSeeds(t, known) {
		slots <- struct{}{}
		runs.Go(func() {
			defer func() { <-slots }()
			t.Run(fmt.Sprint(seed), func(t *testing.T) {
				for _, violation := range newWorld(t, program, seed, p).play(steps) {
					t.Error(violation)
				}
			})
		})
	}
}

// selectSeeds returns the number of steps for each seed.
func selectSeeds(t *testing.T, known []fault) map[uint64]int {
	seeds := map[uint64]int{}
	steps := proctest.Count(t, "SHARDSTREAM_STEPS", defaultSteps)
	switch {
	case os.Getenv("SHARDSTREAM_SEED") != "":
		seeds[proctest.Seed(t)] = steps
	case form.Long():
		for i := range proctest.Count(t, "SHARDSTREAM_SEEDS", 20) {
			seeds[*firstSeed+uint64(i)] = steps
		}
	default:
		for _, f := range known {
			seeds[f.seed] = max(seeds[f.seed], f.steps)
		}
	}
	return seeds
}

// A fault is a seed with the number of steps in which it has found something.
type fault struct {
	seed  uint64
	steps int
}

// policyFaults lists seeds that have locked callers out.
var policyFaults = []fault{
	{4, 11}, // a promoted stream kept a Deny of all puts
}

// knownFaults lists seeds that have found ways to lose records.
var knownFaults = []fault{
	{18, 15}, // an undo hid the only copy
	{61, 6},  // a printed fix trimmed a protected mirror
	{142, 8}, // a mirror dropped records that fitted its source's limit
}
