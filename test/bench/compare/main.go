//go:build linux

// Command compare measures Shardstream beside its releases, NATS JetStream, Apache Kafka, kinesalite and
// ferrokinesis, and prints Markdown tables. The last table compares the figures with the project's aims.
// `make bench ONLY=compare` and `make bench ONLY=compression` run this command. It needs Linux.
//
// Each round starts every system with empty data directories, one system at a time. The systems take
// turns, so that a busy minute of the machine does not hit one system alone.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"shardstream/internal/text"
	"shardstream/test/bench/kafka"
	"shardstream/test/bench/servers"
	"shardstream/test/chaos/powerfs"
)

var (
	program      = flag.String("shardstream", "bin/shardstream", "the program to measure")
	brokerFlags  = flag.String("broker-flags", "", "more flags for the brokers of that program")
	before       = flag.String("before", "", "an earlier Shardstream program, for the systems before and node-before")
	release      = flag.String("release", "", "the program of release 1.0.0, for the systems release and node-release")
	features     = flag.String("features", "", "a GeoJSON file, whose features are the records of the tables json and reads")
	kafkaJars    = flag.String("kafka", "", "a folder with Kafka's jars; adds Kafka to the tables cluster and json")
	kafkaCodecs  = flag.String("kafka-codecs", "none,snappy,lz4,zstd", "Kafka's codecs in the table json")
	kafkaStep    = flag.Duration("kafka-step", 18*time.Second, "time for each of at least six steps of Kafka's warm-up; shorter steps mistake noise for its end")
	natsServer   = flag.String("nats-server", "nats-server", "a program to compare with")
	kinesalite   = flag.String("kinesalite", "kinesalite", "a program to compare with")
	ferrokinesis = flag.String("ferrokinesis", "ferrokinesis", "a program to compare with")
	selected     = flag.String("tables", "cluster,node,stall,burst", "the tables to print; there are also drain, json, random, shards, reads and memory")
	loadKeys     = flag.String("loads", "1,16,500", "the loads of the tables cluster, node and random: 1 or 16 connections, or batches of 500")
	only         = flag.String("only", "", "the systems to measure instead of each table's usual ones: "+
		"all, two, all-spread, two-spread, built-in, small, off, before, release, jetstream, kafka, kafka-synced, "+
		"node, node-small, node-off, node-before, node-release, ferrokinesis, kinesalite")
	rounds      = flag.Int("rounds", 3, "measurements of each figure, of which the tables show the median; the burst has half as many, and the stall one")
	duration    = flag.Duration("duration", 3*time.Second, "time for each load, except in the tables stall, burst and memory")
	journal     = flag.Int("journal-budget", 256<<20, "bytes of each journal, and of the batches that warm a system up")
	stallRate   = flag.Int("stall-rate", 500, "puts a second beside the stalling disk")
	stallPeriod = flag.Duration("stall-period", 10*time.Second, "time for each turn of the table stall")
	shards      = flag.Int("shards", 4, "shards of the stream, and streams of JetStream")
	memoryGB    = flag.Float64("memory-gb", 10, "gigabytes of zeros, and of random bytes, in the table memory")
	profiles    = flag.String("profiles", "", "a directory for CPU profiles of Shardstream's servers in the last round, named TABLE-SYSTEM-LOAD-SERVER.pprof")
)

// A comparison is the plan for one table.
type comparison struct {
	name, caption string
	usual, others []system // others run only if -only names them
	rounds        int
	measure       func(context.Context, *servers.Group, system) ([]figure, error)
	kafkaLoads    []load // warm Kafka up
	unavailable   error  // why this machine can't run the comparison
}

// comparisons returns two groups of tables, each with its own aims.
func comparisons() (speed, compression []comparison) {
	all := threeNodes("all", "`all`", *program, separateGateway, "--acknowledge", "all")
	two := threeNodes("two", "`two`", *program, separateGateway, "--acknowledge", "two")
	allSpread := threeNodes("all-spread", "`all`, spread", *program, separateGateway, "--acknowledge", "all", "--leaders", "spread")
	twoSpread := threeNodes("two-spread", "`two`, spread", *program, separateGateway, "--acknowledge", "two", "--leaders", "spread")
	builtIn := threeNodes("built-in", "`all`, `--gateway-listen`", *program, builtInGateways, "--acknowledge", "all")
	earlier := threeNodes("before", "before", *before, separateGateway)
	node, earlierNode := oneNode("node", "one node", *program), oneNode("node-before", "one node, before", *before)
	burstRounds := (*rounds + 1) / 2
	var jetStreams []system
	for _, streams := range slices.Compact([]int{1, *shards}) { // one stream needs fewer syncs
		jetStreams = append(jetStreams, jetStream(streams))
	}
	return []comparison{
		{
			name: "cluster", rounds: *rounds, measure: puts, kafkaLoads: chosenLoads(),
			usual: slices.Concat([]system{all, two}, jetStreams, kafkas("none")), others: []system{allSpread, twoSpread, builtIn, earlier},
			caption: "Puts with three replicas, synced before the answer. JetStream runs with `sync_interval: always`. " +
				"Each of its clients connects to the leader of one stream, and sends a batch as 500 publishes in one write.",
		},
		{
			name: "node", rounds: *rounds, measure: puts,
			usual: []system{node, emulator("ferrokinesis", *ferrokinesis)}, others: []system{earlierNode, emulator("kinesalite", *kinesalite)},
			caption: "Puts on one node. Shardstream syncs each record before the answer. The emulators keep records in memory.",
		},
		{
			name: "stall", rounds: 1, measure: stall, unavailable: powerfs.Available(),
			usual: append([]system{all, two, earlier}, jetStreams...), others: []system{allSpread, twoSpread},
			caption: fmt.Sprintf("%s puts a second, while one disk stalls for %s in %s. Each of the three servers has a turn. "+
				"The disks are FUSE file systems. A latency begins when its put is due.", text.Count(*stallRate), stallLength, *stallPeriod),
		},
		{
			name: "burst", rounds: burstRounds, measure: burst,
			usual: []system{all, allSpread, two, twoSpread}, others: []system{earlier},
			caption: "An idle cluster gets batches of 500 on 4 connections, as fast as it takes them, in " + text.Plural(burstRounds, "round") + ".",
		},
		{
			name: "drain", rounds: *rounds, measure: drain, usual: []system{all, node}, others: []system{two, allSpread, earlier, earlierNode},
			caption: fmt.Sprintf("GetRecords in JSON with one connection per shard, repeatedly over %s records.", text.Count(drainRecords)),
		},
	}, compressionTables(all, two, node, jetStreams)
}

// listed reports whether a list with commas has the name.
func listed(list, name string) bool { return slices.Contains(strings.Split(list, ","), name) }

// checkFlags returns an error if a flag names something that does not exist.
func checkFlags(all []comparison) error {
	known := map[string][]string{"only": {""}, "loads": {oneConnection.key, sixteenConnections.key, batches.key}}
	known["kafka-codecs"] = slices.Collect(maps.Keys(kafka.Codecs))
	if *kafkaJars == "" && strings.Contains(*only, "kafka") {
		return errors.New("-only names Kafka, which needs -kafka")
	}
	for _, c := range all {
		known["tables"] = append(known["tables"], c.name)
		for _, s := range slices.Concat(c.usual, c.others) {
			known["only"] = append(known["only"], s.key)
		}
	}
	for list, names := range known {
		for name := range strings.SplitSeq(flag.Lookup(list).Value.String(), ",") {
			if !slices.Contains(names, name) {
				return fmt.Errorf("-%s does not know %q", list, name)
			}
		}
	}
	if min(*rounds, *shards, *stallRate) < 1 {
		return errors.New("-rounds, -shards and -stall-rate must be at least 1")
	}
	if *stallPeriod < 2*stallLength {
		return fmt.Errorf("-stall-period must be at least %s, so that each stall ends within its turn", 2*stallLength)
	}
	if *memoryGB < 0.4 {
		return errors.New("-memory-gb must be at least 0.4, which is one batch for each reader")
	}
	return nil
}

func main() {
	flag.Parse()
	if listed(*selected, "json") || listed(*selected, "reads") {
		if err := realBatches.useFeatures(*features); err != nil {
			fmt.Fprintf(os.Stderr, "the tables json and reads need -features: %v\n", err)
			os.Exit(2)
		}
	}
	speed, compression := comparisons()
	all := slices.Concat(speed, compression)
	if err := checkFlags(all); err != nil {
		fmt.Fprintf(os.Stderr, "%v; see -help\n", err)
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	fmt.Printf("Servers and load share %d cores. Unless a table says otherwise, records have %s of random bytes, and the stream has %s. Figures are medians of %s.\n",
		runtime.NumCPU(), text.Bytes(recordSize), text.Plural(*shards, "shard"), text.Plural(*rounds, "round"))
	fmt.Println("A ratio compares a figure with the best other product in its row. Processor time is the sum over all servers.")
	if *kafkaJars != "" {
		fmt.Println("Kafka runs with `acks=all` and `min.insync.replicas=2`. It syncs only in the columns that say so, with `flush.messages=1`.")
	}
	isSelected := func(c comparison) bool { return listed(*selected, c.name) }
	status, tables := 0, make(map[string][]column)
	for _, c := range all {
		if !isSelected(c) || ctx.Err() != nil {
			continue
		}
		var ok bool
		if tables[c.name], ok = c.run(ctx); !ok {
			status = 1
		}
	}
	if slices.ContainsFunc(speed, isSelected) {
		fmt.Printf("\nThe aims, beside the better layout of JetStream in each row.\n\n%s", aims(tables))
	}
	if slices.ContainsFunc(compression, isSelected) {
		fmt.Printf("\nThe measured aims of compression, beside JetStream's better layout, and Kafka's default and best codec.\n\n%s", compressionAims(tables))
	}
	stop()
	os.Exit(status)
}

// systems returns the systems to measure.
func (c comparison) systems() []system {
	systems := c.usual
	if *only != "" {
		systems = slices.DeleteFunc(slices.Concat(c.usual, c.others), func(s system) bool { return !listed(*only, s.key) })
	}
	return slices.DeleteFunc(systems, func(s system) bool {
		_, err := exec.LookPath(s.program)
		missing := s.program == "" || err != nil && s.peer
		if missing {
			fmt.Printf("NOTE: the column %q is left out, because its program is missing.\n\n", s.name)
		}
		return missing
	})
}

// run prints the table, and reports whether all measurements succeeded. Each round's figures go to stderr.
func (c comparison) run(ctx context.Context) (columns []column, ok bool) {
	fmt.Printf("\n%s\n\n", c.caption)
	if c.unavailable != nil {
		fmt.Printf("NOTE: this table is skipped: %v.\n", c.unavailable)
		return nil, true
	}
	systems := c.systems()
	for _, s := range systems {
		columns = append(columns, column{key: s.key, name: s.name, peer: s.peer})
	}
	k, err := c.startKafka(ctx, systems)
	if err != nil {
		fmt.Printf("FAILED: Kafka: %v\n", err)
		return nil, false
	}
	if k != nil {
		defer k.Close()
	}
	ok = true
	for round := range c.rounds {
		for turn := range systems {
			i, began := (round+turn)%len(systems), time.Now()
			figures, err := c.once(ctx, k, systems[i])
			if ctx.Err() != nil {
				return nil, false
			}
			if err != nil {
				fmt.Printf("FAILED: %s, round %d: %v\n\n", systems[i].name, round+1, err)
				ok = false
			}
			columns[i].figures = append(columns[i].figures, figures...)
			fmt.Fprintf(os.Stderr, "%s, round %d, %s, took %s:%s\n", c.name, round+1, systems[i].name, time.Since(began).Round(time.Second), rates(figures))
		}
	}
	fmt.Print(table(columns))
	return columns, ok
}

func (c comparison) once(ctx context.Context, k *kafka.Cluster, s system) ([]figure, error) {
	if s.kafka != nil {
		return c.onceOnKafka(ctx, k, s)
	}
	s.table = c.name
	g, err := servers.NewGroup(s.program)
	if err != nil {
		return nil, err
	}
	defer syscall.Sync() // the next system must not wait for the deletion of this one's files
	defer g.Close()
	return c.measure(ctx, g, s)
}
