package cluster

import (
	"cmp"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"strings"

	"shardstream/test/harness/proctest"
)

// Role is the command that a node runs.
type Role string

const (
	Broker  Role = "broker"
	Gateway Role = "gateway"
	Dev     Role = "dev"
	Other   Role = "" // the node's Flags are its whole command line
)

// Node is a server that can be started several times. Only one goroutine at a time may start or change it.
type Node struct {
	Role       Role
	Name       string
	Zone       string   // a broker gets it as --zone; Links reads it for all roles
	Dir, Log   string   // the data directory, and the file with the output of all runs
	Flags, Env []string // follow those of the cluster; the last value counts

	// If set, these replace those of the cluster.
	Program string
	Spawn   func(*exec.Cmd) error

	GRPC, Raft, Gossip, Admin, API string // addresses, of which each role uses some
	WithGateway                    bool   // a broker also serves the Kinesis API
	ReadyURL                       string // for the role Other: answers 200 when the node serves

	*proctest.Process // the last run; nil before the first

	cluster *Cluster
	seeds   []string
	expect  int
	wrapper []string // a command that ends by executing the program
}

// PortsOfNode is the number of ports that Listen takes.
const PortsOfNode = 5

// Listen gives the node consecutive ports of a host.
func (n *Node) Listen(host string, first int) {
	for i, address := range [PortsOfNode]*string{&n.GRPC, &n.Raft, &n.Gossip, &n.Admin, &n.API} {
		*address = fmt.Sprint(host, ":", first+i)
	}
}

// Join tells a broker where to find the others. expect is the number of founders, or 0 if the cluster exists.
func (n *Node) Join(seeds []*Node, expect int) {
	n.seeds, n.expect = nil, expect
	for _, seed := range seeds {
		n.seeds = append(n.seeds, seed.Gossip)
	}
}

// Endpoint returns the URL of the Kinesis API.
func (n *Node) Endpoint() string { return "http://" + n.API }

func (n *Node) servesAPI() bool { return n.Role != Broker || n.WithGateway }

// Args returns the node's command line.
func (n *Node) Args() []string {
	args := []string{string(n.Role), "--http-listen", n.Admin}
	switch n.Role {
	case Other:
		return n.Flags
	case Gateway:
		args = append(args, "--listen", n.API, "--brokers", n.cluster.Addresses())
	case Dev:
		args = append(args, "--listen", n.API)
	case Broker:
		args = append(args, "--raft-listen", n.Raft, "--gossip-listen", n.Gossip,
			"--join", strings.Join(n.seeds, ","), "--bootstrap-expect", strconv.Itoa(n.expect))
		if n.Zone != "" {
			args = append(args, "--zone", n.Zone)
		}
		if n.WithGateway {
			args = append(args, "--gateway-listen", n.API)
		}
	}
	if n.Role != Gateway {
		args = append(args, "--node-id", n.Name, "--data-dir", n.Dir, "--grpc-listen", n.GRPC)
		args = append(args, n.cluster.BrokerFlags...)
	}
	if n.servesAPI() {
		args = append(args, n.cluster.GatewayFlags...)
	}
	return append(args, n.Flags...)
}

// Command returns the command that Launch would start.
func (n *Node) Command() *exec.Cmd {
	line := slices.Concat(n.wrapper, []string{cmp.Or(n.Program, n.cluster.Program)}, n.Args())
	cmd := exec.Command(line[0], line[1:]...)
	cmd.Env = n.cluster.Env
	cmd.Env = append(cmd.Environ(), "SHARDSTREAM_SHUTDOWN_DELAY=0s") // not a flag, because older releases would refuse it
	if n.Role == Gateway {
		cmd.Env = append(cmd.Env, "SHARDSTREAM_INSECURE=true") // access keys then need no certificates
	}
	cmd.Env = append(cmd.Env, n.Env...)
	return cmd
}

// Launch starts the node, and does not wait until it serves.
func (n *Node) Launch() error {
	if n.Running() {
		return fmt.Errorf("%s is running", n.Name)
	}
	if err := n.cluster.err; err != nil {
		return err
	}
	spawn := n.Spawn
	if spawn == nil {
		spawn = n.cluster.spawn
	}
	p, err := proctest.LaunchWith(spawn, n.Name, n.Log, n.Command())
	if err == nil {
		n.Process = p
	}
	return err
}

func (c *Cluster) spawn(cmd *exec.Cmd) error {
	if c.Spawn != nil {
		return c.Spawn(cmd)
	}
	return cmd.Start()
}
