// Command queuebench measures a queue on one node, on three nodes and on NATS JetStream, first with
// busy and then with idle workers. It prints Markdown tables. `make bench ONLY=queues` runs this command.
// With -leases it measures the lease store instead, for `make bench ONLY=leases`. It needs Linux.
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
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"shardstream/internal/bench"
	"shardstream/internal/text"
	"shardstream/internal/wait"
	"shardstream/test/bench/servers"
)

var (
	program    = flag.String("shardstream", "bin/shardstream", "the program to measure")
	natsServer = flag.String("nats-server", "nats-server", "the program to compare with")
	duration   = flag.Duration("duration", 3*time.Second, "time for each row of busy workers; 0 skips the table")
	idlers     = flag.Int("idle", 10_000, "number of idle workers; 0 skips the table")
	longPoll   = flag.Duration("long-poll", 20*time.Second, "time for each poll of the idle workers, in whole seconds up to 20s")
	leases     = flag.Bool("leases", false, "measure the lease store instead, for -duration a row")
	fewLeases  = flag.Bool("few-leases", false, "with -leases, use 1,000 leases instead of 50,000, and one rate")
	oneRate    = flag.Int("rate", 0, "with -leases, offer only this many renewals per second, and measure no failover")
	only       = flag.String("only", "", "measure only the systems whose names contain this text")
)

const (
	shards       = 4
	recordSize   = 1024
	probeTimeout = 10 * time.Second
)

type system struct {
	name  string
	start func(context.Context, *deployment) (bench.Queue, error)
}

var systems = []system{
	{"Shardstream, one node", oneNode},
	{"Shardstream, three nodes and a gateway", threeNodes},
	{"NATS JetStream, three servers, sync always", natsCluster},
}

// A measurement prints the rows of one system.
type measurement func(ctx context.Context, name string, s *deployment, q bench.Queue) error

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	status := 0
	table := func(m measurement, columns ...string) {
		fmt.Printf("\n| | %s |\n| --- |%s\n", strings.Join(columns, " | "), strings.Repeat(" ---: |", len(columns)))
		for _, sys := range systems {
			if ctx.Err() != nil || !strings.Contains(sys.name, *only) {
				continue
			}
			if err := sys.run(ctx, m); err != nil {
				fmt.Printf("| %s | FAILED: %v |\n", sys.name, err)
				status = 1
			}
		}
	}
	fmt.Printf("Servers and workers share %d cores. Records have %s.\n", runtime.NumCPU(), text.Bytes(recordSize))
	if *leases {
		systems = systems[:2] // without NATS
		fmt.Printf("\n%d applications renew and scan %s leases each, for %s a row. A latency begins when its call is due.\n", applications, text.Count(leasesPerApp()), *duration)
		fmt.Println("Memory and processor time are sums over all servers. A failover is one kill -9; the broker starts again after 1 s.")
		table(leaseRows, "renewals/s offered", "achieved", "failed calls", "share of one core", "memory",
			"renewal p50 / p99 ms", "scan p50 / p99 ms", "put p50 / p99 ms", "shard's failover ms", "store's failover ms")
	}
	if !*leases && *duration > 0 {
		fmt.Printf("\nWorkers empty a backlog for %s, and acknowledge after each receive. A row fails unless every record comes once.\n", *duration)
		table(busy, "workers", "records a call", "receives/s = acknowledgements/s", "records/s", "receive p50 / p99 ms", "acknowledge p50 / p99 ms")
	}
	if !*leases && *idlers > 0 {
		fmt.Printf("\nIdle workers repeat long polls of %s. Memory and CPU time are sums over all servers.\n", *longPoll)
		table(idle, "workers", "empty answers", "memory before", "memory with workers", "per worker", "share of one core", "put to worker p50 / max ms")
	}
	stop()
	os.Exit(status)
}

// run measures new servers with empty data directories.
func (sys system) run(ctx context.Context, m measurement) error {
	g, err := servers.NewGroup(*program)
	if err != nil {
		return err
	}
	defer g.Close()
	s := &deployment{Group: g}
	q, err := sys.start(ctx, s)
	if err != nil {
		return err
	}
	return m(ctx, sys.name, s, q)
}

func busy(ctx context.Context, name string, _ *deployment, q bench.Queue) error {
	for _, batch := range []int{1, 10} {
		for _, workers := range []int{1, 16, 256} {
			r, err := bench.Work{Workers: workers, Batch: batch, Duration: *duration}.Measure(ctx, q)
			if err != nil {
				return err
			}
			fmt.Printf("| %s | %d | %d | %s | %s | %.2f / %.2f | %.2f / %.2f |\n", name, workers, batch,
				text.Count(int(float64(r.Requests)/r.Seconds)), text.Count(int(r.RecordsPerSecond)),
				r.Latency.P50, r.Latency.P99, r.Acknowledgements.P50, r.Acknowledgements.P99)
		}
	}
	return nil
}

// idle measures for the length of one long poll, so that each worker renews its poll once.
func idle(ctx context.Context, name string, s *deployment, q bench.Queue) error {
	before, _, err := s.Usage()
	if err != nil {
		return err
	}
	ctx, fail := context.WithCancelCause(ctx)
	p := &pollers{arrived: make(chan time.Time)}
	var wg sync.WaitGroup
	defer wg.Wait()
	defer s.Stop() // ends the long polls
	defer fail(nil)
	for i := range *idlers {
		w, err := q.NewWorker(ctx)
		if err != nil {
			return err
		}
		wg.Go(func() { fail(p.poll(ctx, w)) })
		if i%50 == 0 {
			_ = wait.For(ctx, 10*time.Millisecond) // keeps the accept queue short
		}
	}
	_ = wait.For(ctx, 2*time.Second)
	_, began, err := s.Usage()
	if err != nil {
		return err
	}
	if wait.For(ctx, *longPoll) != nil {
		return context.Cause(ctx)
	}
	memory, ended, err := s.Usage()
	if err != nil {
		return err
	}
	empty := p.empty.Load()
	ms, err := p.probe(ctx, q)
	if err != nil {
		return err
	}
	fmt.Printf("| %s | %s | %s | %s | %s | %s | %.1f%% | %.2f / %.2f |\n", name, text.Count(*idlers), text.Count(empty),
		text.Bytes(before), text.Bytes(memory), text.Bytes((memory-before) / *idlers),
		100*(ended-began).Seconds()/longPoll.Seconds(), ms[len(ms)/2], ms[len(ms)-1])
	return nil
}

// pollers holds what the idle workers report.
type pollers struct {
	empty   atomic.Int64   // answers without a record
	arrived chan time.Time // when a worker received a record
}

func (p *pollers) poll(ctx context.Context, w bench.Worker) error {
	defer w.Close()
	for ctx.Err() == nil {
		got, err := w.Receive(ctx, 1, *longPoll)
		at := time.Now()
		if err != nil {
			return err
		}
		if len(got) == 0 {
			p.empty.Add(1)
			continue
		}
		if err := w.Acknowledge(ctx); err != nil {
			return err
		}
		select {
		case p.arrived <- at:
		case <-ctx.Done():
		}
	}
	return nil
}

// probe puts single records. It returns the sorted times until a worker had each, in milliseconds.
func (p *pollers) probe(ctx context.Context, q bench.Queue) (ms []float64, err error) {
	for i := range 21 {
		_ = wait.For(ctx, 20*time.Millisecond) // the servers become idle again
		began := time.Now()
		if err := q.Put(ctx, i, 1); err != nil {
			return nil, err
		}
		select {
		case at := <-p.arrived:
			ms = append(ms, at.Sub(began).Seconds()*1000)
		case <-time.After(*longPoll / 2):
			return nil, fmt.Errorf("a record reached no worker in %s", probeTimeout)
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	slices.Sort(ms)
	return ms, nil
}
