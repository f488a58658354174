//go:build linux

package main

import (
	"context"
	"crypto/rand"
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

// A stream takes a load. It is a *bench.Stream for every system with the Kinesis API.
type stream interface {
	Put(ctx context.Context, l bench.Load, batch int) (*bench.Result, error)
}

// A layout adds Shardstream's processes, and returns those that serve the Kinesis API.
type layout func(*servers.Group) []*cluster.Node

func shardstream(key, name, program string, l layout, flags []string) system {
	return system{key: key, name: name, program: program, start: func(ctx context.Context, g *servers.Group) (stream, error) {
		g.BrokerFlags = slices.Concat([]string{"--pprof", "--journal-budget", strconv.Itoa(*journal)}, flags)
		g.GatewayFlags = []string{"--pprof", "--transition-delay", "0s"}
		gateways := l(g)
		if err := cluster.Up(ctx, g.Nodes()...); err != nil {
			return nil, err
		}
		return open(ctx, g, gateways...)
	}}
}

func threeNodes(key, name, program string, l layout, flags ...string) system {
	if key != "before" {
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

// open creates the stream. Puts spread their connections over the gateways.
func open(ctx context.Context, g *servers.Group, gateways ...*cluster.Node) (stream, error) {
	cfg := bench.Config{Name: "compare", Shards: *shards, Keep: true}
	for _, gateway := range gateways {
		target, err := client.NewTarget(gateway.Endpoint())
		if err != nil {
			return nil, err
		}
		cfg.Gateways = append(cfg.Gateways, target)
	}
	var s *bench.Stream
	for _, cfg.Target = range cfg.Gateways { // every gateway must know the stream
		var err error
		if s, err = bench.Open(ctx, cfg); err != nil {
			return nil, err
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
			if s, err := open(ctx, g, n); err == nil || wait.For(ctx, 100*time.Millisecond) != nil {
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

// natsStreams holds the address of each stream's leader.
type natsStreams []string

// Put binds each connection to one stream and its leader. That saves NATS a hop, and keeps its batches whole.
func (leaders natsStreams) Put(ctx context.Context, l bench.Load, batch int) (*bench.Result, error) {
	data, records := make([]byte, l.Size), max(batch, 1)
	rand.Read(data)
	var connections []func() error
	for i := range l.Connections {
		c, err := servers.DialNATS(leaders[i%len(leaders)])
		if err != nil {
			return nil, err
		}
		defer c.Close()
		subject := fmt.Sprint("s", i%len(leaders))
		connections = append(connections, func() error {
			for range records {
				c.Publish(subject, data)
			}
			return c.Confirm(records)
		})
	}
	return l.Call(ctx, records, connections)
}
