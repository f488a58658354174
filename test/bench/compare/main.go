//go:build linux

// Command compare measures Shardstream beside NATS JetStream, kinesalite and ferrokinesis, and prints
// Markdown tables. `make bench-compare` runs this command. It needs Linux.
//
// Each round starts every system with empty data directories, one system at a time. The rounds
// interleave the systems, so that a busy minute of the machine does not hit one system alone.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"shardstream/internal/text"
	"shardstream/test/bench/servers"
	"shardstream/test/chaos/powerfs"
)

var (
	program      = flag.String("shardstream", "bin/shardstream", "the program to measure")
	brokerFlags  = flag.String("broker-flags", "", "more flags for the brokers of that program")
	before       = flag.String("before", "", "another Shardstream program, for columns named \"before\"")
	natsServer   = flag.String("nats-server", "nats-server", "a program to compare with")
	kinesalite   = flag.String("kinesalite", "kinesalite", "a program to compare with")
	ferrokinesis = flag.String("ferrokinesis", "ferrokinesis", "a program to compare with")
	selected     = flag.String("tables", "cluster,node,drain,stall", "the tables to print")
	only         = flag.String("only", "", "measure only the systems whose names contain this text")
	rounds       = flag.Int("rounds", 3, "measurements of each figure; the tables show their median")
	duration     = flag.Duration("duration", 2*time.Second, "time for each load in each round, except with the stalling disk")
	shards       = flag.Int("shards", 4, "shards of the stream, and streams of JetStream")
	basePort     = flag.Int("base-port", 4700, "the first of 40 ports to use")
)

// A comparison is the plan for one table.
type comparison struct {
	name, caption string
	systems       []system
	measure       func(context.Context, *servers.Group, system) ([]figure, error)
	unavailable   error // why this machine can't run the comparison
}

func comparisons() []comparison {
	separate, builtIn := builds("3 brokers and a gateway", separateGateway), builds("3 brokers with `--gateway-listen`", builtInGateways)
	node := builds("one node", oneNode)
	jetStreams := []system{jetStream(*shards)}
	if *shards > 1 {
		jetStreams = append(jetStreams, jetStream(1)) // one stream needs fewer syncs
	}
	return []comparison{
		{
			name: "cluster", systems: slices.Concat(separate, builtIn, jetStreams), measure: puts,
			caption: "Puts with three replicas, synced before the answer. JetStream runs with `sync_interval: always`. " +
				"Each of its clients connects to the leader of one stream, and sends a batch as 500 publishes in one write.",
		},
		{
			name: "node", measure: puts,
			systems: slices.Concat(node, []system{emulator("kinesalite", *kinesalite), emulator("ferrokinesis", *ferrokinesis)}),
			caption: "Puts on one node. Shardstream syncs each record before the answer. The emulators keep records in memory.",
		},
		{
			name: "drain", systems: slices.Concat(separate, node), measure: drain,
			caption: fmt.Sprintf("GetRecords in JSON with one connection per shard, repeatedly over %s records.", text.Count(drainRecords)),
		},
		{
			name: "stall", systems: slices.Concat(separate, jetStreams[:1]), measure: stall, unavailable: powerfs.Available(),
			caption: fmt.Sprintf("%s puts a second on 16 connections, while the disk of one of three servers stalls for %s in %s. "+
				"That disk is a FUSE file system, and its server may lead shards or streams. A latency begins when its put is due.", text.Count(stallRate), stallLength, stallPeriod),
		},
	}
}

func main() {
	flag.Parse()
	all, names := comparisons(), strings.Split(*selected, ",")
	all = slices.DeleteFunc(all, func(c comparison) bool { return !slices.Contains(names, c.name) })
	if len(all) != len(names) || *rounds < 1 || *shards < 1 {
		flag.Usage()
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	fmt.Printf("Servers and load share %d cores. Records have %s, and the stream has %s. Figures are medians of %s.\n",
		runtime.NumCPU(), text.Bytes(recordSize), text.Plural(*shards, "shard"), text.Plural(*rounds, "round"))
	fmt.Println("A ratio compares a figure with the best other product in its row. Processor time is the sum over all servers.")
	status := 0
	for _, c := range all {
		if ctx.Err() != nil || !c.run(ctx) {
			status = 1
		}
	}
	stop()
	os.Exit(status)
}

// run prints the table, and reports whether all measurements succeeded.
func (c comparison) run(ctx context.Context) (ok bool) {
	fmt.Printf("\n%s\n\n", c.caption)
	if c.unavailable != nil {
		fmt.Printf("NOTE: this table is skipped: %v.\n", c.unavailable)
		return true
	}
	systems := slices.DeleteFunc(c.systems, func(s system) bool {
		if !strings.Contains(s.name, *only) {
			return true
		}
		_, err := exec.LookPath(s.program)
		missing := err != nil && s.peer
		if missing {
			fmt.Printf("NOTE: the column %q is left out, because its program is not installed.\n\n", s.name)
		}
		return missing
	})
	columns := make([]column, len(systems))
	ok = true
	for round := range *rounds {
		for i, s := range systems {
			columns[i].name, columns[i].peer = s.name, s.peer
			figures, err := c.once(ctx, s)
			if ctx.Err() != nil {
				return false
			}
			if err != nil {
				fmt.Printf("FAILED: %s, round %d: %v\n\n", s.name, round+1, err)
				ok = false
			}
			columns[i].figures = append(columns[i].figures, figures...)
		}
	}
	fmt.Print(table(columns))
	return ok
}

func (c comparison) once(ctx context.Context, s system) ([]figure, error) {
	g, err := servers.NewGroup()
	if err != nil {
		return nil, err
	}
	defer g.Close()
	return c.measure(ctx, g, s)
}
