// Package servers runs the servers that the benchmarks measure, and has a client for NATS JetStream.
// It needs Linux.
package servers

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"shardstream/internal/child"
)

// Group holds the processes of one system.
type Group struct {
	Dir       string // a temporary directory for logs and data
	spawner   *child.Spawner
	processes []*child.Process
	cleanups  []func()
}

// NewGroup returns an empty group that the caller must close.
func NewGroup() (*Group, error) {
	dir, err := os.MkdirTemp("", "shardstream-bench")
	if err != nil {
		return nil, err
	}
	return &Group{Dir: dir, spawner: child.NewSpawner()}, nil
}

// DataDir returns the data directory for the server with this number.
func (g *Group) DataDir(number int) string { return filepath.Join(g.Dir, fmt.Sprint("data-", number)) }

// Start starts a server. ready is a URL that answers 200 when the server is ready.
func (g *Group) Start(ready, program string, args ...string) error {
	name := fmt.Sprint("server-", len(g.processes)+1)
	p := &child.Process{Name: name, Dir: filepath.Join(g.Dir, name), Program: program, Args: args, Ready: ready}
	g.processes = append(g.processes, p)
	return p.Start(g.spawner, make(chan *child.Process, 1))
}

// Await waits until all servers are ready, for at most a minute.
func (g *Group) Await(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for _, p := range g.processes {
		if err := p.AwaitReady(ctx); errors.Is(err, context.DeadlineExceeded) {
			return fmt.Errorf("%s is not ready after a minute; its log ends with:\n%s", p.Name, p.LastLines())
		} else if err != nil {
			return err
		}
	}
	return nil
}

// PIDs returns the servers' process ids, in the order of their starts.
func (g *Group) PIDs() (pids []int) {
	for _, p := range g.processes {
		pids = append(pids, p.PID())
	}
	return pids
}

// Stop stops the servers.
func (g *Group) Stop() {
	child.Stop(g.processes)
	g.processes = nil
}

// Cleanup registers f for Close, which calls f after the servers have stopped.
func (g *Group) Cleanup(f func()) { g.cleanups = append(g.cleanups, f) }

// Close stops the servers and removes their data.
func (g *Group) Close() {
	g.Stop()
	for _, f := range g.cleanups {
		f()
	}
	g.spawner.Close()
	os.RemoveAll(g.Dir)
}

// Usage returns the resident memory in bytes and the processor time of all servers together.
func (g *Group) Usage() (memory int, processor time.Duration, err error) {
	// A playground only supervises, so its children count instead.
	files, _ := filepath.Glob(filepath.Join(g.Dir, "playground/*/pid"))
	if len(files) == 0 {
		files, _ = filepath.Glob(filepath.Join(g.Dir, "*/pid"))
	}
	for _, file := range files {
		pid, err := os.ReadFile(file)
		if err != nil {
			return 0, 0, err
		}
		stat, err := os.ReadFile("/proc/" + strings.TrimSpace(string(pid)) + "/stat")
		if err != nil {
			return 0, 0, err
		}
		field := func(number int) int { // as numbered in proc_pid_stat(5)
			n, _ := strconv.Atoi(strings.Fields(string(stat))[number-1])
			return n
		}
		memory += field(24) * os.Getpagesize()
		processor += time.Duration(field(14)+field(15)) * 10 * time.Millisecond
	}
	return memory, processor, nil
}
