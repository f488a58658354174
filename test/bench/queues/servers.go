package main

import (
	"context"
	"fmt"
	"path/filepath"
	"strconv"

	"shardstream/internal/bench"
	"shardstream/internal/bench/client"
	"shardstream/test/bench/servers"
)

// deployment is a system that runs.
type deployment struct {
	*servers.Group
	target     *client.Target // nil for NATS
	replicated bool           // the servers are a playground
}

func oneNode(ctx context.Context, s *deployment) (bench.Queue, error) {
	return s.shardstream(ctx, "--listen", "dev", "--data-dir", filepath.Join(s.Dir, "data"), "--grpc-listen", "127.0.0.1:0")
}

func threeNodes(ctx context.Context, s *deployment) (bench.Queue, error) {
	s.replicated = true
	return s.shardstream(ctx, "--gateway-listen", "playground", "--restart="+strconv.FormatBool(*leases),
		"--dir", filepath.Join(s.Dir, "playground"), "--base-port", strconv.Itoa(*basePort))
}

func (s *deployment) shardstream(ctx context.Context, listenFlag string, args ...string) (bench.Queue, error) {
	address := fmt.Sprint("127.0.0.1:", *basePort)
	if err := s.Start("http://"+address+"/_shardstream/readyz", *program, append(args, listenFlag, address)...); err != nil {
		return nil, err
	}
	if err := s.Await(ctx); err != nil {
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
	s.Cleanup(func() { stream.Close(ctx) })
	s.target = target
	if *leases {
		return nil, nil // a queue would add work to every put
	}
	return stream.NewQueue(ctx, recordSize)
}
