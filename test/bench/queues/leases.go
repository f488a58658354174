package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"shardstream/internal/bench"
	"shardstream/internal/bench/client"
	"shardstream/internal/text"
	"shardstream/internal/wait"
	"shardstream/test/harness/cluster"
)

// renewalRates returns rates per second. The last is the default pace of KCL 3.
func renewalRates() []int {
	switch {
	case *oneRate > 0:
		return []int{*oneRate}
	case *fewLeases:
		return []int{300}
	}
	return []int{0, 3000, 15_000}
}

// leasesPerApp returns a multiple of an application's renewers, so that each lease has one renewer.
func leasesPerApp() int {
	if *fewLeases {
		return 20
	}
	return 1000
}

func leaseRows(ctx context.Context, name string, s *deployment, _ bench.Queue) error {
	dynamo := *s.target
	dynamo.API = client.API{Service: "dynamodb", Prefix: "DynamoDB_20120810.", ContentType: "application/x-amz-json-1.0"}
	f := &fleet{kinesis: s.target, dynamo: &dynamo, counters: make([]int, applications*leasesPerApp())}
	if err := f.create(ctx); err != nil {
		return err
	}
	for _, rate := range renewalRates() {
		_, before, err := s.Usage()
		if err != nil {
			return err
		}
		began := time.Now()
		renewals, scans, puts := f.load(ctx, float64(rate), func() { _ = wait.For(ctx, *duration) })
		seconds := time.Since(began).Seconds()
		memory, after, err := s.Usage()
		if err != nil {
			return err
		}
		failovers := []string{"-", "-"}
		for i := 0; i < len(failovers) && s.replicated && *oneRate == 0 && err == nil; i++ {
			failovers[i], err = f.failover(ctx, s, rate, i == 1)
		}
		fmt.Printf("| %s | %s | %s | %d | %.0f%% | %s | %s | %s | %s | %s |\n", name, text.Count(rate), text.Count(int(float64(len(renewals.ms))/seconds)),
			renewals.failed+scans.failed+puts.failed, 100*(after-before).Seconds()/seconds, text.Bytes(memory), renewals, scans, puts, strings.Join(failovers, " | "))
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// failover kills the leader of the store or of a shard under load. It returns the milliseconds until
// a write succeeded there, once the cluster is healthy again.
func (f *fleet) failover(ctx context.Context, s *deployment, rate int, ofStore bool) (ms string, err error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	f.load(ctx, float64(rate), func() {
		_ = wait.For(ctx, 2*time.Second)
		ms, err = f.killLeader(ctx, s, ofStore)
	})
	if err != nil {
		return "", err
	}
	_ = wait.For(ctx, 2*time.Second) // the playground starts the broker again
	_, err = s.AwaitStatus(ctx, cluster.Healthy)
	return ms, err
}

func (f *fleet) killLeader(ctx context.Context, s *deployment, ofStore bool) (ms string, err error) {
	store, err := s.Shards(ctx, "leases/store")
	if err != nil {
		return "", err
	}
	victim, write, shard := store[0].Leader, f.touch, 0
	if !ofStore {
		work, err := s.Shards(ctx, "work")
		if err != nil {
			return "", err
		}
		// If possible, the store keeps its leader, so that its load goes on.
		shard = max(0, slices.IndexFunc(work, func(sh cluster.Shard) bool { return sh.Leader != store[0].Leader }))
		victim, write = work[shard].Leader, f.put
	}
	content, err := os.ReadFile(filepath.Join(s.Dir, "playground", victim, "pid"))
	if err != nil {
		return "", err
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(content)))
	if err != nil {
		return "", err
	}
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		return "", err
	}
	began, c := time.Now(), f.kinesis.NewConn()
	defer c.Close()
	err = cluster.Poll(ctx, cluster.RequestPause, func(context.Context) error { return write(ctx, c, shard) })
	return text.Count(time.Since(began).Milliseconds()), err
}
