// Package servers runs the servers that the benchmarks measure, and has a client for NATS JetStream.
// It needs Linux.
package servers

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"shardstream/internal/child"
	"shardstream/test/harness/cluster"
	"shardstream/test/harness/proctest"
)

// Group holds the processes of one system in a temporary directory. They die with the benchmark.
type Group struct {
	*cluster.Cluster
	Site *Site // if set, Kafka and NATS start in its zones, with mTLS
}

// NewGroup returns an empty group that the caller must close.
func NewGroup(program string) (*Group, error) {
	dir, err := os.MkdirTemp("", "shardstream-bench")
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	here := func(f func() error) error { return f() }
	spawn := func(cmd *exec.Cmd) error { return StartInside(ctx, here, cmd) }
	g := &Group{Cluster: &cluster.Cluster{Dir: dir, Program: program, Spawn: spawn, Env: proctest.ClientEnv("dev", "dev")}}
	g.Cleanup(cancel)
	return g, nil
}

// StartInside starts a process that dies with the benchmark, and keeps the process's parent thread until ctx ends. inside
// runs its argument, for example in a network namespace.
func StartInside(ctx context.Context, inside func(func() error) error, cmd *exec.Cmd) error {
	started := make(chan error, 2) // also for the result of inside
	go func() {
		started <- inside(func() error {
			release, err := child.StartGroup(cmd, io.Discard)
			if err != nil {
				return err
			}
			started <- nil
			<-ctx.Done()
			release()
			return nil
		})
	}()
	return <-started
}

// DataDir returns the data directory of the server node-NUMBER.
func (g *Group) DataDir(number int) string { return filepath.Join(g.Dir, fmt.Sprint("node-", number)) }

// Stop stops the servers, and kills those that need more than 10 seconds.
func (g *Group) Stop() {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	_ = g.Terminate(ctx) // other products have their own exit statuses
}

// Kill ends the servers at once.
func (g *Group) Kill() {
	for _, n := range g.Nodes() {
		n.End()
	}
}

// Close stops the servers and removes their data.
func (g *Group) Close() {
	g.Stop()
	g.Cluster.Close()
	os.RemoveAll(g.Dir)
}

// PIDs returns the servers' process ids. A playground only supervises, so its children count instead.
func (g *Group) PIDs() (pids []int) {
	files, _ := filepath.Glob(filepath.Join(g.Dir, "playground/*/pid"))
	for _, file := range files {
		text, _ := os.ReadFile(file)
		pid, _ := strconv.Atoi(strings.TrimSpace(string(text))) // Usage fails for 0
		pids = append(pids, pid)
	}
	if pids == nil {
		for _, n := range g.Nodes() {
			pids = append(pids, n.Cmd.Process.Pid)
		}
	}
	return pids
}

// Usage returns the resident memory in bytes and the processor time of all servers together.
func (g *Group) Usage() (memory int, processor time.Duration, err error) {
	for _, pid := range g.PIDs() {
		used, resident, err := proctest.Usage(pid)
		if err != nil {
			return 0, 0, err
		}
		memory, processor = memory+resident, processor+used
	}
	return memory, processor, nil
}
