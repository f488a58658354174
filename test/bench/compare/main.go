//go:build linux

// Command compare measures Shardstream beside another build, Apache Kafka, NATS JetStream and Kinesis emulators.
// It prints Markdown tables, and its progress goes to stderr. The parts deployed, compare, compression and volumes of
// `make bench` run it. It needs Linux. The tables with three zones also need root and iptables,
// and the table volumes needs root, FUSE and loop devices.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"syscall"
	"time"

	"shardstream/internal/text"
	"shardstream/test/bench/servers"
	"shardstream/test/bench/systems"
	"shardstream/test/bench/workload"
	"shardstream/test/harness/volume"
	"shardstream/test/harness/zones"
)

var (
	began       = time.Now()
	sharedKafka = new(systems.SharedKafka)
)

func main() {
	volume.ServeIfChild()
	flag.Parse()
	sharedKafka.Jars = *kafkaJars
	json, err := workload.ReadFeatures(*features)
	if err != nil {
		fmt.Fprintf(os.Stderr, "-features: %v; see -help\n", err)
		os.Exit(2)
	}
	tables, err := selectTables(slices.Concat(zonedTables(json), localTables(json)))
	if err != nil {
		fmt.Fprintf(os.Stderr, "%v; see -help\n", err)
		os.Exit(2)
	}
	if slices.ContainsFunc(tables, func(t table) bool { return t.mountsVolumes }) {
		if err := volume.Isolate(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
	}
	zoned := slices.ContainsFunc(tables, func(t table) bool { return t.zoned })
	runAll := func() int {
		if err := run(tables, zoned); err != nil {
			fmt.Println("FAILED:", err)
			return 1
		}
		return 0
	}
	if !zoned {
		os.Exit(runAll())
	}
	status, err := zones.Run(*roundTrip, runAll)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
	os.Exit(status)
}

func run(tables []table, zoned bool) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	certs, err := os.MkdirTemp("", "shardstream-bench-certs")
	if err != nil {
		return err
	}
	defer os.RemoveAll(certs)
	site, err := servers.NewSite(certs)
	if err != nil {
		return err
	}
	defer sharedKafka.Close()

	fmt.Printf("Servers and clients share %d cores. Figures are means of %s, ± one standard error. ", runtime.NumCPU(), text.Plural(*rounds, "round"))
	fmt.Print("Ratios are geometric means of the rounds' ratios. CPU time is the sum over all servers.\n\n")
	if zoned {
		if err := printIdleRoundTrips(ctx); err != nil {
			return err
		}
	}
	var failures []error
	for _, t := range tables {
		if err := t.run(ctx, site); err != nil {
			failures = append(failures, fmt.Errorf("table %s: %w", t.name, err))
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return errors.Join(failures...)
}

func progress(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "%5.0f s: %s\n", time.Since(began).Seconds(), fmt.Sprintf(format, args...))
}
