// Package model draws operations and operators' mistakes across all features, runs them on the real
// program, and checks the product's promises against a model after each step. See DESIGN.md.
package model

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"shardstream/test/harness/form"
	"shardstream/test/harness/proctest"
)

// features lists the functions that add operations and promises to a world. Promises are checked in
// this order.
var features = []func(*world){
	mirrors,
	streams,
	records,
	searches,
	encryption,
	archive,
	queues,
	leases,
	channels,
	mappings,
	keys,
	backups,
	disks,
	faults,
	lineage,
	failback,
	verdicts,
	compression,
	trims,
	limits,
	outages,
}

// shortSeeds returns the number of steps for each seed of the short form. Together they draw most operations.
// An even seed runs `dev`, and an odd seed a cluster.
// Except in the long form, one seed of each kind runs, seed 101 stops before it repeats the faults of seed 100, and seeds 200 and 300 stop early.
func shortSeeds() map[uint64]int {
	return form.Size(
		map[uint64]int{32: 36, 7: 6, 100: len(scripts[100]), 101: 2, 200: 8, 300: 13, 304: len(scripts[304])},
		map[uint64]int{
			32: 36, 36: 36, 58: 36, 7: 6, 13: 15, 100: len(scripts[100]), 101: len(scripts[101]), 200: len(scripts[200]),
			300: len(scripts[300]), 302: len(scripts[302]), 304: len(scripts[304]), 306: len(scripts[306]), 308: len(scripts[308]),
		})
}

// scripts has the first steps of the seeds that meet each fault, that take a mirror through its life, that trim, and that fail back.
var scripts = map[uint64][]string{
	100: {"create a stream", removedFiles, linkedCopy, journalEnd, fullDisks, readErrors, lateMount},
	101: {"create a stream", olderDisk, removedFiles, linkedCopy, fullDisks, readErrors, lateMount, journalEnd},
	200: {
		fillSource, createMirror, "create a queue", "create a channel", "create a mapping", "encrypt a stream", "split a shard", "put records",
		"await the archive", "subscribe to a shard", "work on a queue", "pause a mapping", "put records", "back up",
		loseSource, "rewind a mapping", "await a mapping's delivery",
		"restore the newest backup", "await a mapping's delivery", "await a channel's delivery", "work on a queue", "consume from checkpoints", promoteBroken,
	},
	201: {
		fillSource, createMirror, "create a queue", "create a mapping", "copy the data directories", "scale a stream", "kill -9 during puts",
		"consume from checkpoints", "mistake: start from the old copy", promoteEarly, releaseTable, "rewind an application", promoteMirror,
		"create a channel", "scale a stream", fillSource, createMirror, replaceSource, replaceMirror,
	},
	300: trimScript,
	301: trimScript,
	302: {fillSource, createMirror, "split a shard", "put records", trimSource, trimStream, limitBacklog, resumeFollower},
	304: failbackScript,
	305: failbackScript,
	306: outageScript,
	307: outageScript,
	308: {"create a stream", limitSize, failBack, exceedLimit, "consume from checkpoints", undoReplacement},
}

var failbackScript = []string{"create a stream", "split a shard", failBack, promoteBacklog, undeleteReplaced}

var outageScript = []string{fillSource, createMirror, "scale a stream", "await the archive", trimInOutage, limitSize, exceedInOutage}

var trimScript = []string{
	"create a stream", "start an application", "create a mapping", "pause a mapping", "create a channel", "put records",
	"split a shard", "await the archive", limitSize, "back up", trimStream, "create a queue", exceedLimit,
	"restore the newest backup", trimStream, "back up", "restore the newest backup",
}

// program is the path of the shardstream program.
var program = os.Getenv("SHARDSTREAM_PROGRAM")

func TestMain(m *testing.M) {
	form.SlowSuite()
	if program != "" {
		os.Exit(m.Run())
	}
	os.Exit(proctest.Run(&program, m.Run))
}

var firstSeed = flag.Uint64("from", uint64(rand.Uint32()), "the first seed with SHARDSTREAM_LONG")

// TestModel runs the seed in SHARDSTREAM_SEED, or with SHARDSTREAM_LONG new seeds for
// SHARDSTREAM_MINUTES, or else shortSeeds.
func TestModel(t *testing.T) {
	var ran tally
	t.Cleanup(func() { t.Log(ran.String()) })
	play := func(seed uint64, steps int) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := newWorld(t, seed)
			defer ran.add(w)
			w.play(steps)
		})
	}
	steps := proctest.Count(t, "SHARDSTREAM_STEPS", 60)
	var players sync.WaitGroup // a world mostly waits, so t.Parallel would run too few
	defer players.Wait()
	switch {
	case os.Getenv("SHARDSTREAM_SEED") != "":
		play(proctest.Seed(t), steps)
	case form.Long():
		var started atomic.Uint64
		end := time.Now().Add(time.Duration(proctest.Count(t, "SHARDSTREAM_MINUTES", 30)) * time.Minute)
		for range proctest.Count(t, "SHARDSTREAM_JOBS", 3) {
			players.Go(func() {
				for !t.Failed() && time.Now().Before(end) {
					play(*firstSeed+started.Add(1)-1, steps)
				}
			})
		}
	default:
		for seed, steps := range shortSeeds() {
			players.Go(func() { play(seed, steps) })
		}
	}
}

// tally counts how often each operation ran, and how often features met mirrors. It is safe for concurrent use.
type tally struct {
	mu    sync.Mutex
	seeds int
	runs  map[string]int
	took  map[string]time.Duration
	met   meetings
}

func (c *tally) add(w *world) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.seeds++; c.runs == nil {
		c.runs, c.took, c.met = map[string]int{}, map[string]time.Duration{}, meetings{}
	}
	for m, n := range w.met {
		c.met[m] += n
	}
	for _, op := range w.operations {
		c.runs[op.name] += op.runs
		c.took[op.name] += op.took
	}
}

func (c *tally) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "seeds: %d", c.seeds)
	for _, name := range slices.Sorted(maps.Keys(c.runs)) {
		fmt.Fprintf(&b, "\n%6d %8.1f s  %s", c.runs[name], c.took[name].Seconds(), name)
	}
	return b.String() + c.met.String()
}
