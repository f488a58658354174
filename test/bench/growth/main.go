//go:build linux

// Command growth measures how Shardstream's costs grow with shards, streams, queues, channels, mappings, mirrors,
// stored bytes, age and brokers. It prints Markdown tables. `make bench ONLY=growth` runs this command. It needs Linux.
//
// The sizes of a dimension take turns in rounds, so that a busy minute of the machine does not hit one
// size alone.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"shardstream/internal/text"
	"shardstream/test/bench/report"
	"shardstream/test/harness/cluster"
)

var (
	program  = flag.String("shardstream", "bin/shardstream", "the program to measure")
	release  = flag.String("release", "", "the program of a release, for the dimension \"release\"")
	only     = flag.String("only", "", "the dimensions to measure, of shards,release,streams,queues,channels,mappings,handler,mirror,backup,restore,stored,age,brokers,late,repair,start (default: all)")
	rounds   = flag.Int("rounds", 3, "measurements of each figure; the tables show their mean")
	short    = flag.Bool("short", false, "run one round, and each load for a third of its time")
	quick    = flag.Bool("quick", false, "only check that each dimension works: one round of the smallest size, with brief loads")
	small    = flag.Bool("small", false, "leave out the largest of three sizes")
	most     = flag.Int("brokers", 24, "the number of brokers to compare with three, at least 4")
	profiles = flag.String("profiles", "", "a directory for the servers' CPU profiles, from an extra round at the largest size")
)

// A dimension is the plan for one table.
type dimension struct {
	name, caption string
	sizes         []int
	labels        []string // the columns' names, if the sizes are not counts
	turns         int      // if set, each round measures so often, for a difference that is close to the machine's noise
	needsRoot     bool     // for a private network

	// prepare builds the system of a size once, for all rounds. Without prepare, measure gets an empty
	// system in each round.
	prepare func(ctx context.Context, s *system, size int) error
	measure func(ctx context.Context, s *system, size int) error
}

func main() {
	flag.Parse()
	brokersDimension.sizes = []int{3, *most}
	dimensions := []dimension{
		shardsDimension, releaseDimension, streamsDimension, queuesDimension, channelsDimension, mappingsDimension, handlerDimension,
		mirrorDimension, backupDimension, restoreDimension, storedDimension, ageDimension, brokersDimension, lateDimension, repairDimension,
		startDimension,
	}
	var names []string
	for _, d := range dimensions {
		names = append(names, d.name)
	}
	if *only != "" {
		names = strings.Split(*only, ",")
	}
	dimensions = slices.DeleteFunc(dimensions, func(d dimension) bool { return !slices.Contains(names, d.name) })
	if len(dimensions) != len(names) || *rounds < 1 || *most < 4 || flag.NArg() > 0 {
		flag.Usage()
		os.Exit(2)
	}
	if *short || *quick {
		*rounds = 1
	}
	// With SIGPIPE, the data is also removed if Ctrl-C ends the reader of a pipe first.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE)
	ok := run(ctx, dimensions)
	stop()
	if !ok {
		os.Exit(1)
	}
}

// run reports whether all measurements succeeded.
func run(ctx context.Context, dimensions []dimension) (ok bool) {
	fmt.Printf("Servers and load share %d cores. Records have %s. Figures are means of %s, ± one standard error.\n",
		runtime.NumCPU(), text.Bytes(recordSize), text.Plural(*rounds, "round"))
	ok = true
	for _, d := range dimensions {
		fmt.Printf("\n%s\n\n", d.caption)
		if d.name == releaseDimension.name && *release == "" {
			fmt.Println("NOTE: this table is skipped, because -release is not set.")
			continue
		}
		if d.needsRoot && !cluster.CanUseLinks() {
			fmt.Println("NOTE: this table is skipped, because it needs root and /dev/net/tun.")
			continue
		}
		began := time.Now()
		tables, err := d.run(ctx)
		if ctx.Err() != nil {
			return false
		}
		fmt.Printf("%sThat took %s.\n", tables, time.Since(began).Round(time.Second))
		if err != nil {
			fmt.Printf("FAILED: %v\n", err)
			ok = false
		}
	}
	return ok
}

// run returns the figures of all sizes, and the ratios of the last size. After an error, it returns the figures up to then.
func (d dimension) run(ctx context.Context) (tables string, err error) {
	if *small {
		d.sizes = d.sizes[:2]
	}
	if *quick && d.labels == nil { // labelled sizes run different code
		d.sizes = d.sizes[:1]
	}
	if d.labels == nil {
		for _, size := range d.sizes {
			d.labels = append(d.labels, text.Count(size))
		}
	}
	t := report.NewTable(d.name)
	err = d.fill(ctx, t)
	return t.String() + t.Ratios(d.labels[len(d.sizes)-1]), err
}

// fill measures all sizes.
func (d dimension) fill(ctx context.Context, t *report.Table) error {
	systems := make([]*system, len(d.sizes))
	for i := range systems {
		systems[i] = &system{note: func(row string, value float64) { t.Add(row, d.labels[i], value) }}
		defer systems[i].close()
	}
	step := func(i int, what string, f func(context.Context, *system, int) error) error {
		what = fmt.Sprintf("%s, %s, %s", d.name, d.labels[i], what)
		defer text.Progress(os.Stderr, func(time.Duration) string { return what })()
		if d.prepare == nil {
			defer systems[i].close()
		}
		if err := f(ctx, systems[i], d.sizes[i]); err != nil {
			return fmt.Errorf("%s: %w", what, err)
		}
		return nil
	}
	for i := 0; i < len(systems) && d.prepare != nil; i++ {
		if err := step(i, "preparing", d.prepare); err != nil {
			return err
		}
	}
	for round := range *rounds * max(1, d.turns) {
		for i := range systems {
			if err := step(i, fmt.Sprint("round ", round+1), d.measure); err != nil {
				return err
			}
		}
	}
	if *profiles == "" {
		return nil
	}
	last := len(systems) - 1
	systems[last].note, systems[last].profile = func(string, float64) {}, d.name
	return step(last, "profiles", d.measure)
}

// fixed returns a time that a valid figure depends on, so only -quick shortens it.
func fixed(d time.Duration) time.Duration {
	if *quick {
		return time.Second / 4
	}
	return d
}

// seconds returns the time of a load.
func seconds(n float64) time.Duration {
	switch {
	case *quick:
		n /= 9
	case *short:
		n /= 3
	}
	return time.Duration(n * float64(time.Second))
}
