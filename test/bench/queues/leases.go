package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"shardstream/internal/bench"
	"shardstream/internal/text"
	"shardstream/internal/wait"
)

// renewalRates are per second. The last is the default pace of KCL 3.
var renewalRates = []int{0, 3000, 15_000}

func leaseRows(ctx context.Context, name string, s *deployment, _ bench.Queue) error {
	f := &fleet{kinesis: s.target, dynamo: s.target.DynamoDB()}
	if err := f.create(ctx); err != nil {
		return err
	}
	for _, rate := range renewalRates {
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
		for i := 0; i < len(failovers) && s.replicated && err == nil; i++ {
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
	ctx, cancel := context.WithTimeout(ctx, 45*time.Second)
	defer cancel()
	f.load(ctx, float64(rate), func() {
		_ = wait.For(ctx, 2*time.Second)
		ms, err = f.killLeader(ctx, s, ofStore)
	})
	if err != nil {
		return "", err
	}
	_ = wait.For(ctx, 2*time.Second) // the playground starts the broker again
	return ms, retry(ctx, 500*time.Millisecond, func() error { _, err := operate(ctx, "cluster", "status"); return err })
}

func (f *fleet) killLeader(ctx context.Context, s *deployment, ofStore bool) (ms string, err error) {
	store, err := leaders(ctx, "leases/store")
	if err != nil {
		return "", err
	}
	victim, write, shard := store[0], f.touch, 0
	if !ofStore {
		nodes, err := leaders(ctx, "work")
		if err != nil {
			return "", err
		}
		// If possible, the store keeps its leader, so that its load goes on.
		shard = max(0, slices.IndexFunc(nodes, func(node string) bool { return node != store[0] }))
		victim, write = nodes[shard], f.put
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
	err = retry(ctx, 10*time.Millisecond, func() error { return write(ctx, c, shard) })
	return text.Count(time.Since(began).Milliseconds()), err
}

func retry(ctx context.Context, pause time.Duration, try func() error) error {
	for {
		if err := try(); err == nil || wait.For(ctx, pause) != nil {
			return err
		}
	}
}

// operate runs an operator's command on the playground.
func operate(ctx context.Context, args ...string) ([]byte, error) {
	out, err := exec.CommandContext(ctx, *program, append(args, "--broker", fmt.Sprint("127.0.0.1:", *basePort+10))...).Output()
	if err != nil {
		err = fmt.Errorf("%s: %w", strings.Join(args, " "), err)
	}
	return out, err
}

// leaders returns the leader of each shard of a stream.
func leaders(ctx context.Context, stream string) (nodes []string, err error) {
	out, err := operate(ctx, "stream", "describe", stream, "--json")
	if err != nil {
		return nil, err
	}
	var description struct{ ShardList []struct{ Leader string } }
	if json.Unmarshal(out, &description) != nil || len(description.ShardList) == 0 {
		return nil, fmt.Errorf("stream describe shows no shards of %s", stream)
	}
	for _, s := range description.ShardList {
		nodes = append(nodes, s.Leader)
	}
	return nodes, nil
}
