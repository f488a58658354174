// Package cluster runs brokers, gateways and `dev` as processes, for tests and benchmarks. It controls them only
// through the command line, signals and the network, so each node may run any release.
//
// Add the nodes, change their fields, and call Up. Functions return errors, unless they take a *testing.T.
package cluster

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"shardstream/test/harness/proctest"
)

// Cluster is a set of nodes. It needs Dir and Program. A change of a field applies from the next start of a node.
type Cluster struct {
	Dir     string // for logs and data; must exist
	Program string // runs the commands, and the nodes that have no program of their own

	BrokerFlags, GatewayFlags []string // a node that is both gets both
	Env                       []string // of nodes and commands; nil: that of this process
	OperatorEnv               []string // more variables of commands

	Spawn func(*exec.Cmd) error // if set, it starts the processes, for example in a namespace
	HTTP  *http.Client          // if set, it calls the nodes

	Brokers []*Node // with `dev`; gateways and commands get their addresses

	mu       sync.Mutex // lets commands run beside Add and Forget
	nodes    []*Node    // all that were ever added
	cleanups []func()
	err      error // of Ports
}

// SmallDisk has the flags that let many brokers share one disk.
var SmallDisk = []string{"--journal-budget", "67108864", "--disk-reserve", "67108864"}

// Ports reserves n consecutive ports until Close, and returns the first. If there are none, the next start fails.
func (c *Cluster) Ports(n int) int {
	first, release, err := proctest.ReservePorts(n)
	if err != nil {
		c.err = err
	}
	c.Cleanup(release)
	return first
}

// Add prepares a node on loopback, and does not start it. A broker will join the present brokers.
func (c *Cluster) Add(role Role, name string, flags ...string) *Node {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := &Node{Role: role, Name: name, Flags: slices.Clone(flags), Log: filepath.Join(c.Dir, name+".log"), cluster: c}
	c.nodes = append(c.nodes, n)
	if role != Other {
		n.Listen("127.0.0.1", c.Ports(PortsOfNode))
	}
	if role == Broker || role == Dev {
		n.Dir = filepath.Join(c.Dir, name)
		c.Brokers = append(c.Brokers, n)
		n.Join(c.Brokers, 0)
	}
	return n
}

// AddFounders prepares the brokers of a new cluster.
func (c *Cluster) AddFounders(names ...string) (founders []*Node) {
	for _, name := range names {
		founders = append(founders, c.Add(Broker, name))
	}
	for _, n := range founders {
		n.Join(founders, len(founders))
	}
	return founders
}

// Names returns node-1 to node-n.
func Names(n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprint("node-", i+1))
	}
	return names
}

// Nodes returns all nodes that were added, in that order.
func (c *Cluster) Nodes() []*Node { return slices.Clone(c.nodes) }

// Named returns the broker with this name, or nil.
func (c *Cluster) Named(name string) *Node {
	if i := slices.IndexFunc(c.Brokers, func(n *Node) bool { return n.Name == name }); i >= 0 {
		return c.Brokers[i]
	}
	return nil
}

// Forget removes a node from Brokers.
func (c *Cluster) Forget(n *Node) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.Brokers = slices.DeleteFunc(slices.Clone(c.Brokers), func(other *Node) bool { return other == n })
}

// Addresses returns the brokers' gRPC addresses, separated by commas.
func (c *Cluster) Addresses() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	var all []string
	for _, n := range c.Brokers {
		all = append(all, n.GRPC)
	}
	return strings.Join(all, ",")
}

// Up starts those of the nodes that do not run, and waits until all serve. Gateways start when the others
// serve, because a gateway that finds no broker pauses.
func Up(ctx context.Context, nodes ...*Node) error {
	for _, gateways := range []bool{false, true} {
		group := slices.DeleteFunc(slices.Clone(nodes), func(n *Node) bool { return (n.Role == Gateway) != gateways })
		for _, n := range group {
			if n.Running() {
				continue
			}
			if err := n.Launch(); err != nil {
				return err
			}
		}
		for _, n := range group {
			if err := n.Ready(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// Terminate calls Terminate of all nodes at once.
func (c *Cluster) Terminate(ctx context.Context) error {
	errs := make([]error, len(c.nodes))
	var ending sync.WaitGroup
	for i, n := range c.nodes {
		ending.Go(func() { errs[i] = n.Terminate(ctx) })
	}
	ending.Wait()
	return errors.Join(errs...)
}

// Cleanup registers f for Close, which calls f after the nodes have ended.
func (c *Cluster) Cleanup(f func()) { c.cleanups = append(c.cleanups, f) }

// Close kills all nodes and releases their ports. Logs and data stay.
func (c *Cluster) Close() {
	for _, n := range c.nodes {
		n.Close()
	}
	for _, f := range c.cleanups {
		f()
	}
}
