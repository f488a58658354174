package main

import (
	"context"
	"path/filepath"
	"strconv"

	"shardstream/internal/bench"
	"shardstream/internal/bench/client"
	"shardstream/test/bench/servers"
	"shardstream/test/harness/cluster"
	"shardstream/test/harness/proctest"
)

// deployment is a system that runs.
type deployment struct {
	*servers.Group
	target     *client.Target // nil for NATS
	replicated bool           // the servers are a playground
}

func oneNode(ctx context.Context, s *deployment) (bench.Queue, error) {
	return s.shardstream(ctx, s.Add(cluster.Dev, "dev"))
}

func threeNodes(ctx context.Context, s *deployment) (bench.Queue, error) {
	base := s.Ports(60)
	n := s.Add(cluster.Other, "playground", "playground", "--restart="+strconv.FormatBool(*leases),
		"--dir", filepath.Join(s.Dir, "playground"), "--base-port", strconv.Itoa(base), "--gateway-listen", proctest.Loopback(base))
	n.API = proctest.Loopback(base)
	s.replicated, s.Brokers = true, []*cluster.Node{{GRPC: proctest.Loopback(base + 10)}}
	return s.shardstream(ctx, n)
}

func (s *deployment) shardstream(ctx context.Context, n *cluster.Node) (bench.Queue, error) {
	if err := cluster.Up(ctx, n); err != nil {
		return nil, err
	}
	target, err := client.NewTarget(n.Endpoint())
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
