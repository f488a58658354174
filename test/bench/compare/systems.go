//go:build linux

package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"shardstream/internal/bench"
	"shardstream/internal/bench/client"
	"shardstream/internal/text"
	"shardstream/internal/wait"
	"shardstream/test/bench/servers"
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
func (s system) roles(ctx context.Context) (r roles, err error) {
	if !s.clustered {
		return r, nil
	}
	var status struct {
		Raft  struct{ Leader string }
		Nodes []struct {
			Node  string
			Leads int
		}
	}
	// The command also fails if it only finds something wrong with the cluster.
	out, err := exec.CommandContext(ctx, s.program, "cluster", "status", "--json", "--broker", strings.Join(brokerAddresses(grpcPort), ",")).Output()
	if json.Unmarshal(out, &status) != nil {
		return r, fmt.Errorf("cluster status: %v: %s", err, out)
	}
	for _, n := range status.Nodes {
		number, _ := strconv.Atoi(strings.TrimPrefix(n.Node, "node-"))
		if n.Node == status.Raft.Leader {
			r.raftLeader = number
		}
		if n.Leads > 0 {
			r.leaders = append(r.leaders, number)
		}
	}
	return r, nil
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

// address returns a port of a server. Brokers have the numbers 1 to 3, and any other server has 0.
func address(server, port int) string { return fmt.Sprint("127.0.0.1:", *basePort+10*server+port) }

const (
	grpcPort = iota
	raftPort
	gossipPort
	adminPort
	kinesisPort
)

func brokerAddresses(port int) []string {
	return []string{address(1, port), address(2, port), address(3, port)}
}

func readyURL(gateway string) string { return "http://" + gateway + "/_shardstream/readyz" }

// A layout starts Shardstream's processes, and returns the addresses of their Kinesis API.
type layout func(g *servers.Group, program string, brokerFlags []string) ([]string, error)

func shardstream(key, name, program string, l layout, flags []string) system {
	return system{key: key, name: name, program: program, start: func(ctx context.Context, g *servers.Group) (stream, error) {
		gateways, err := l(g, program, slices.Concat([]string{"--journal-budget", strconv.Itoa(*journal)}, flags))
		if err == nil {
			err = g.Await(ctx)
		}
		if err != nil {
			return nil, err
		}
		return open(ctx, g, gateways...)
	}}
}

func cluster(key, name, program string, l layout, flags ...string) system {
	if key != "before" {
		flags = append(flags, strings.Fields(*brokerFlags)...)
	}
	s := shardstream(key, name, program, l, flags)
	s.clustered = true
	return s
}

func oneNode(key, name, program string) system { return shardstream(key, name, program, dev, nil) }

func dev(g *servers.Group, program string, flags []string) ([]string, error) {
	api := address(0, kinesisPort)
	return []string{api}, g.Start(readyURL(api), program, append([]string{
		"dev", "--data-dir", g.DataDir(1), "--listen", api,
		"--grpc-listen", address(0, grpcPort), "--http-listen", address(0, adminPort), "--pprof", "--transition-delay", "0s",
	}, flags...)...)
}

func startBroker(g *servers.Group, n int, ready, program string, flags []string) error {
	return g.Start(ready, program, append([]string{
		"broker", "--node-id", fmt.Sprint("node-", n), "--data-dir", g.DataDir(n), "--advertise", "127.0.0.1",
		"--grpc-listen", address(n, grpcPort), "--raft-listen", address(n, raftPort), "--gossip-listen", address(n, gossipPort),
		"--http-listen", address(n, adminPort), "--pprof", "--shutdown-timeout", "1s",
		"--join", strings.Join(brokerAddresses(gossipPort), ","), "--bootstrap-expect", "3",
	}, flags...)...)
}

func separateGateway(g *servers.Group, program string, flags []string) ([]string, error) {
	for n := 1; n <= 3; n++ {
		if err := startBroker(g, n, "http://"+address(n, adminPort)+"/readyz", program, flags); err != nil {
			return nil, err
		}
	}
	api := address(0, kinesisPort)
	return []string{api}, g.Start(readyURL(api), program, "gateway", "--listen", api, "--brokers", strings.Join(brokerAddresses(grpcPort), ","),
		"--http-listen", address(0, adminPort), "--pprof", "--transition-delay", "0s", "--shutdown-delay", "0s")
}

func builtInGateways(g *servers.Group, program string, flags []string) ([]string, error) {
	apis := brokerAddresses(kinesisPort)
	for i, api := range apis {
		if err := startBroker(g, i+1, readyURL(api), program, append(flags, "--gateway-listen", api, "--transition-delay", "0s")); err != nil {
			return nil, err
		}
	}
	return apis, nil
}

// open creates the stream. Puts spread their connections over the gateways.
func open(ctx context.Context, g *servers.Group, gateways ...string) (stream, error) {
	cfg := bench.Config{Name: "compare", Shards: *shards, Keep: true}
	for _, gateway := range gateways {
		target, err := client.NewTarget("http://" + gateway)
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
		if err := g.Start("", program, "--port", strconv.Itoa(*basePort+kinesisPort)); err != nil {
			return nil, err
		}
		ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
		defer cancel()
		for { // kinesalite has no URL that reports readiness
			if s, err := open(ctx, g, address(0, kinesisPort)); err == nil || wait.For(ctx, 100*time.Millisecond) != nil {
				return s, err
			}
		}
	}}
}

func jetStream(streams int) system {
	start := func(ctx context.Context, g *servers.Group) (stream, error) {
		c, err := g.StartNATS(ctx, *natsServer, *basePort)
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
