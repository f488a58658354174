//go:build linux

package main

import (
	"context"
	"slices"
	"time"

	"shardstream/internal/bench"
	"shardstream/internal/bench/client"
	"shardstream/test/bench/servers"
	"shardstream/test/harness/cluster"
)

// A system is the servers of one size: a node, or brokers and a gateway. It is empty until a start.
type system struct {
	note    func(row string, value float64) // adds a figure to the table
	profile string                          // if set, the names of the servers' profiles begin with it

	group    *servers.Group // its last node serves the Kinesis API
	target   *client.Target
	endpoint string
	stream   *bench.Stream // nil before createStream

	lastArrival time.Time // of the history that startWith has written
}

// open makes the system's directory.
func (s *system) open(program string) (err error) {
	s.group, err = servers.NewGroup(program)
	return err
}

// addAPI adds the server of the Kinesis API, and starts all servers.
func (s *system) addAPI(ctx context.Context, role cluster.Role, name string, flags ...string) (err error) {
	s.group.GatewayFlags = []string{"--pprof", "--transition-delay", "0s", "--queues-on-provisioned"}
	s.endpoint = s.group.Add(role, name, flags...).Endpoint()
	if s.target, err = client.NewTarget(s.endpoint); err != nil {
		return err
	}
	return s.start(ctx)
}

// startNode starts `shardstream dev`.
func (s *system) startNode(ctx context.Context, program string, flags ...string) error {
	if err := s.open(program); err != nil {
		return err
	}
	return s.addAPI(ctx, cluster.Dev, "node-1", flags...)
}

// startCluster starts brokers and a gateway. Channels deliver into the system's directory.
func (s *system) startCluster(ctx context.Context, brokers int, brokerFlags ...string) error {
	if err := s.open(*program); err != nil {
		return err
	}
	s.group.BrokerFlags = append([]string{"--pprof", "--shutdown-timeout", "1s"}, brokerFlags...)
	all := s.group.AddFounders(cluster.Names(brokers)...)
	founders := all[:min(3, brokers)]
	for _, n := range all {
		n.Join(founders, len(founders))
	}
	return s.addAPI(ctx, cluster.Gateway, "gateway",
		"--delivery-endpoint", "file://"+s.group.Dir, "--function", "f=http://127.0.0.1:1") // only idle mappings name it
}

// start starts the servers, also after a stop, and waits until they are ready. It starts three at a time,
// because many new brokers on few cores and one disk miss each other's deadlines.
func (s *system) start(ctx context.Context) error {
	for three := range slices.Chunk(s.group.Nodes(), 3) {
		if err := cluster.Up(ctx, three...); err != nil {
			return err
		}
	}
	return nil
}

// close stops the servers, removes their data, and leaves the system empty.
func (s *system) close() {
	if s.group != nil {
		s.group.Close()
	}
	s.group = nil
}
