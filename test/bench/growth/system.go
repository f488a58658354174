//go:build linux

package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"time"

	"shardstream/internal/bench"
	"shardstream/internal/bench/client"
	"shardstream/test/bench/servers"
)

// A system is the servers of one size: a node, or brokers and a gateway. It is empty until a start.
type system struct {
	note    func(row string, value float64) // adds a figure to the table
	profile string                          // if set, the names of the servers' profiles begin with it

	group    *servers.Group
	servers  []server // the last one serves the Kinesis API
	target   *client.Target
	endpoint string
	stream   *bench.Stream // nil before createStream

	lastArrival time.Time // of the history that startWith has written
}

type server struct {
	name, admin, program string
	args                 []string
}

// nextPort is below the ports that Linux gives to outgoing connections, which could take a port that
// a server is about to open.
var nextPort = 10_000 + rand.IntN(20_000)

// freeAddress returns a loopback address that is free for TCP and UDP. If it finds none, the server's
// start reports the error.
func freeAddress() (address string) {
	for range 100 {
		nextPort++
		address = fmt.Sprint("127.0.0.1:", nextPort)
		tcp, err := net.Listen("tcp", address)
		if err != nil {
			continue
		}
		tcp.Close()
		if udp, err := net.ListenPacket("udp", address); err == nil {
			udp.Close()
			break
		}
	}
	return address
}

// open makes the system's directory, if it has none.
func (s *system) open() (err error) {
	if s.group == nil {
		s.group, err = servers.NewGroup()
	}
	return err
}

func (s *system) add(name, program string, args ...string) {
	admin := freeAddress()
	s.servers = append(s.servers, server{name, admin, program, append(args, "--http-listen", admin, "--pprof")})
}

// addAPI adds the server of the Kinesis API, and starts all servers.
func (s *system) addAPI(ctx context.Context, name, program string, args ...string) (err error) {
	api := freeAddress()
	s.add(name, program, append(args, "--listen", api, "--transition-delay", "0s", "--queues-on-provisioned")...)
	s.endpoint = "http://" + api
	if s.target, err = client.NewTarget(s.endpoint); err != nil {
		return err
	}
	return s.start(ctx)
}

// startNode starts `shardstream dev`.
func (s *system) startNode(ctx context.Context, program string, flags ...string) error {
	if err := s.open(); err != nil {
		return err
	}
	return s.addAPI(ctx, "node", program, append([]string{"dev", "--data-dir", s.group.DataDir(1), "--grpc-listen", freeAddress()}, flags...)...)
}

// startCluster starts brokers and a gateway. Channels deliver into the system's directory.
func (s *system) startCluster(ctx context.Context, brokers int, brokerFlags ...string) error {
	if err := s.open(); err != nil {
		return err
	}
	var grpc, gossip []string
	for range brokers {
		grpc, gossip = append(grpc, freeAddress()), append(gossip, freeAddress())
	}
	for i := range brokers {
		name := fmt.Sprint("broker-", i+1)
		s.add(name, *program, append([]string{
			"broker", "--node-id", name, "--data-dir", s.group.DataDir(i + 1), "--advertise", "127.0.0.1", "--shutdown-timeout", "1s",
			"--grpc-listen", grpc[i], "--raft-listen", freeAddress(), "--gossip-listen", gossip[i],
			"--join", strings.Join(gossip[:min(3, brokers)], ","), "--bootstrap-expect", fmt.Sprint(min(3, brokers)),
		}, brokerFlags...)...)
	}
	return s.addAPI(ctx, "gateway", *program, "gateway", "--brokers", strings.Join(grpc, ","), "--shutdown-delay", "0s",
		"--delivery-endpoint", "file://"+s.group.Dir, "--function", "f=http://127.0.0.1:1") // only idle mappings name it
}

// start starts the servers, also after a stop, and waits until they are ready. It starts three at a time,
// because many new brokers on few cores and one disk miss each other's deadlines.
func (s *system) start(ctx context.Context) error {
	for three := range slices.Chunk(s.servers, 3) {
		for _, v := range three {
			if err := s.group.Start("http://"+v.admin+"/readyz", v.program, v.args...); err != nil {
				return err
			}
		}
		if err := s.group.Await(ctx); err != nil {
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
	s.group, s.servers = nil, nil
}
