package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"shardstream/internal/bench"
	"shardstream/internal/bench/client"
	"shardstream/internal/child"
)

// servers holds the processes of one system.
type servers struct {
	dir        string
	spawner    *child.Spawner
	processes  []*child.Process
	target     *client.Target // nil for NATS
	replicated bool           // the servers are a playground
	disconnect func()         // closes the producer's connection
}

func (s *servers) start(ready, program string, args ...string) error {
	name := fmt.Sprint("server-", len(s.processes)+1)
	p := &child.Process{Name: name, Dir: filepath.Join(s.dir, name), Program: program, Args: args, Ready: ready}
	s.processes = append(s.processes, p)
	return p.Start(s.spawner, make(chan *child.Process, 1))
}

func (s *servers) await(ctx context.Context) error {
	for _, p := range s.processes {
		if err := p.AwaitReady(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (s *servers) stop() {
	child.Stop(s.processes)
	s.processes = nil
}

// usage returns the resident memory in bytes and the processor time of all servers together.
func (s *servers) usage() (memory int, processor time.Duration, err error) {
	// A playground only supervises, so its children count instead.
	files, _ := filepath.Glob(filepath.Join(s.dir, "playground/*/pid"))
	if len(files) == 0 {
		files, _ = filepath.Glob(filepath.Join(s.dir, "*/pid"))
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

func oneNode(ctx context.Context, s *servers) (bench.Queue, error) {
	return s.shardstream(ctx, "--listen", "dev", "--data-dir", filepath.Join(s.dir, "data"), "--grpc-listen", "127.0.0.1:0")
}

func threeNodes(ctx context.Context, s *servers) (bench.Queue, error) {
	s.replicated = true
	return s.shardstream(ctx, "--gateway-listen", "playground", "--restart="+strconv.FormatBool(*leases),
		"--dir", filepath.Join(s.dir, "playground"), "--base-port", strconv.Itoa(*basePort))
}

func (s *servers) shardstream(ctx context.Context, listenFlag string, args ...string) (bench.Queue, error) {
	address := fmt.Sprint("127.0.0.1:", *basePort)
	if err := s.start("http://"+address+"/_shardstream/readyz", *program, append(args, listenFlag, address)...); err != nil {
		return nil, err
	}
	if err := s.await(ctx); err != nil {
		return nil, err
	}
	target, err := client.NewTarget("http://" + address)
	if err != nil {
		return nil, err
	}
	stream, err := bench.Open(ctx, bench.Config{Target: target, Name: "work", Shards: shards})
	if err != nil {
		return nil, err
	}
	s.disconnect = func() { stream.Close(ctx) }
	s.target = target
	if *leases {
		return nil, nil // a queue would add work to every put
	}
	return stream.NewQueue(ctx, recordSize)
}
