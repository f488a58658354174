//go:build linux

package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"shardstream/internal/bench"
	"shardstream/internal/bench/client"
	"shardstream/internal/text"
	"shardstream/internal/wait"
	"shardstream/test/bench/servers"
	"shardstream/test/harness/cluster"
	"shardstream/test/harness/proctest"
)

type system struct {
	key           string // for -only
	name, program string
	peer          bool // the system is another product
	clustered     bool // the system is a cluster of Shardstream
	start         func(context.Context, *servers.Group) (stream, error)
	kafka         *kafkaSettings // nil for other products
	table         string         // for the names of profiles
}

// roles has the numbers of the brokers that lead the metadata and that lead shards.
type roles struct {
	raftLeader int
	leaders    []int
}

// roles asks a cluster of Shardstream who leads. Other systems have no roles.
func (s system) roles(ctx context.Context, g *servers.Group) (r roles, err error) {
	if !s.clustered {
		return r, nil
	}
	status, err := g.Status(ctx)
	for _, n := range status.Nodes {
		number, _ := strconv.Atoi(strings.TrimPrefix(n.Node, "node-"))
		if n.Node == status.Raft.Leader {
			r.raftLeader = number
		}
		if n.Leads > 0 {
			r.leaders = append(r.leaders, number)
		}
	}
	return r, err
}

// of returns the names of a server's roles.
func (r roles) of(server int) (names []string) {
	if slices.Contains(r.leaders, server) {
		names = append(names, shardLeader)
	} else if len(r.leaders) > 0 {
		names = append(names, follower)
	}
	if server == r.raftLeader {
		names = append(names, raftLeader)
	}
	return names
}

// compressing returns the system with another default of compression.
func (s system) compressing(key, setting string) system {
	start := s.start
	s.key, s.name = key, s.name+", `"+setting+"`"
	s.start = func(ctx context.Context, g *servers.Group) (stream, error) {
		g.GatewayFlags = []string{"--compression", setting}
		return start(ctx, g)
	}
	return s
}

// A layout adds Shardstream's processes, and returns those that serve the Kinesis API.
type layout func(*servers.Group) []*cluster.Node

func shardstream(key, name, program string, l layout, flags []string) system {
	return system{key: key, name: name, program: program, start: func(ctx context.Context, g *servers.Group) (stream, error) {
		g.BrokerFlags = slices.Concat(g.BrokerFlags, []string{"--pprof", "--journal-budget", strconv.Itoa(*journal)}, flags)
		g.GatewayFlags = append(g.GatewayFlags, "--pprof", "--transition-delay", "0s")
		gateways := l(g)
		if err := cluster.Up(ctx, g.Nodes()...); err != nil {
			return nil, err
		}
		return open(ctx, g, "compare", *shards, gateways...)
	}}
}

func threeNodes(key, name, program string, l layout, flags ...string) system {
	if key != "before" && key != "release" {
		flags = append(flags, strings.Fields(*brokerFlags)...)
	}
	s := shardstream(key, name, program, l, append(flags, "--shutdown-timeout", "1s"))
	s.clustered = true
	return s
}

func oneNode(key, name, program string) system { return shardstream(key, name, program, dev, nil) }

func dev(g *servers.Group) []*cluster.Node { return []*cluster.Node{g.Add(cluster.Dev, "node-1")} }

func separateGateway(g *servers.Group) []*cluster.Node {
	g.AddFounders(cluster.Names(3)...)
	return []*cluster.Node{g.Add(cluster.Gateway, "gateway")}
}

func builtInGateways(g *servers.Group) []*cluster.Node {
	for _, n := range g.AddFounders(cluster.Names(3)...) {
		n.WithGateway = true
	}
	return g.Brokers
}

// open creates a stream. Puts spread their connections over the gateways.
func open(ctx context.Context, g *servers.Group, name string, shards int, gateways ...*cluster.Node) (s kinesisStream, err error) {
	cfg := bench.Config{Name: name, Shards: shards, Endpoint: gateways[0].Endpoint(), Keep: true}
	for _, gateway := range gateways {
		target, err := client.NewTarget(gateway.Endpoint())
		if err != nil {
			return s, err
		}
		cfg.Gateways = append(cfg.Gateways, target)
	}
	for _, cfg.Target = range cfg.Gateways { // every gateway must know the stream
		if s.Stream, err = bench.Open(ctx, cfg); err != nil {
			return s, err
		}
		opened := s
		g.Cleanup(func() { opened.Close(ctx) })
	}
	return s, nil
}

func emulator(name, program string) system {
	return system{key: name, name: name, program: program, peer: true, start: func(ctx context.Context, g *servers.Group) (stream, error) {
		port := g.Ports(1)
		n := g.Add(cluster.Other, name, "--port", strconv.Itoa(port))
		n.API = proctest.Loopback(port)
		if err := n.Launch(); err != nil {
			return nil, err
		}
		ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
		defer cancel()
		for { // kinesalite has no URL that reports readiness
			if s, err := open(ctx, g, "compare", *shards, n); err == nil || wait.For(ctx, 100*time.Millisecond) != nil {
				return s, err
			}
		}
	}}
}

func jetStream(streams int) system {
	start := func(ctx context.Context, g *servers.Group) (stream, error) {
		c, err := g.StartNATS(ctx, *natsServer)
		leaders := make(natsStreams, streams)
		for i := 0; i < streams && err == nil; i++ {
			leaders[i], err = c.Create(ctx, fmt.Sprint("STREAM.CREATE.s", i), fmt.Sprintf(`{"name":"s%d","storage":"file","num_replicas":3}`, i))
		}
		return leaders, err
	}
	return system{key: "jetstream", name: "JetStream, " + text.Plural(streams, "stream"), program: *natsServer, peer: true, start: start}
}
