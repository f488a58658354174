package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"shardstream/internal/child"
	"shardstream/internal/text"
)

// playgroundCmd is `shardstream playground`: a cluster on this machine.
type playgroundCmd struct {
	Nodes         int    `default:"3" placeholder:"N" help:"Number of brokers (${default})."`
	Dir           string `default:"./shardstream-playground" placeholder:"DIR" help:"Directory for data, logs and process ids. The data is still there after a restart (${default})."`
	BasePort      int    `default:"7100" placeholder:"PORT" help:"Node i listens on this port plus 10*i (gRPC) and on the next three ports (raft, gossip, HTTP) (${default})."`
	GatewayListen string `name:"gateway-listen" default:"127.0.0.1:4567" placeholder:"HOST:PORT" help:"Address of the Kinesis API (${default}). No gateway when empty."`
	Insecure      bool   `help:"Allow a --gateway-listen that other machines can reach. They get full access."`
	Restart       bool   `help:"Restart a process one second after it ends, as systemd would."`
}

func (playgroundCmd) Help() string {
	return `Runs real broker processes on loopback with a gateway in front of them. Kill or pause some and see what happens.
Node i is called node-i. Its data, its log and its process id are in DIR/node-i. Ctrl-C stops all.

Examples:
  shardstream playground
  shardstream playground --nodes 5 --dir /tmp/pg --restart
  kill -9 $(cat shardstream-playground/node-2/pid)
  kill -STOP $(cat shardstream-playground/node-1/pid)
  shardstream cluster status --broker 127.0.0.1:7110,127.0.0.1:7120,127.0.0.1:7130 --watch`
}

const (
	playgroundHost = "127.0.0.1"
	maxPlayground  = 50
	restartPause   = time.Second
)

// Run starts all brokers, then the gateway, and prints what to type. It watches its
// children until e.ctx ends, and then stops them in the reverse order.
func (c *playgroundCmd) Run(e *env) error {
	switch {
	case c.Nodes < 1 || c.Nodes > maxPlayground:
		return usagef("--nodes %d: want 1 to %d", c.Nodes, maxPlayground)
	case c.BasePort < 1 || c.BasePort+10*c.Nodes+3 > 65535:
		return usagef("--base-port %d: the ports up to %d would be used, and 65535 is the last one", c.BasePort, c.BasePort+10*c.Nodes+3)
	}
	if err := c.checkPorts(); err != nil {
		return err
	}
	program, err := os.Executable()
	if err != nil {
		return fmt.Errorf("can't find this program's own file: %w", err)
	}
	if err := os.MkdirAll(c.Dir, 0o700); err != nil {
		return fmt.Errorf("--dir: %w", err)
	}
	release, err := lockPlayground(c.Dir)
	if err != nil {
		return err
	}
	defer release()
	if err := ensureKeyring(c.keyring()); err != nil {
		return fmt.Errorf("--dir: %w", err)
	}
	s := child.NewSpawner()
	defer s.Close()
	nodes := make([]*child.Process, c.Nodes)
	for i := range nodes {
		nodes[i] = c.broker(program, i+1)
	}
	all := nodes
	if c.GatewayListen != "" {
		all = append(all[:len(all):len(all)], c.gateway(program))
	}

	ended := make(chan *child.Process, len(all)) // has room for every child, as child.Process requires
	defer func() {
		// The gateway stops first, so that its last requests reach brokers.
		child.Stop(all[len(nodes):])
		child.Stop(nodes)
	}()
	for _, n := range nodes {
		if err := n.Start(s, ended); err != nil {
			return err
		}
	}
	fmt.Fprintf(e.stdout, "starting %s in %s\n", text.Plural(c.Nodes, "broker"), c.Dir)
	for i, n := range all {
		if i == len(nodes) { // the gateway
			if err := n.Start(s, ended); err != nil {
				return err
			}
		}
		if err := n.AwaitReady(e.ctx); e.ctx.Err() != nil {
			return nil
		} else if err != nil {
			return err
		}
	}
	c.banner(e.stdout, nodes)
	return c.watch(e.ctx, e.stdout, e.log, s, ended)
}

// watch reports children that end, and restarts them with --restart.
func (c *playgroundCmd) watch(ctx context.Context, out io.Writer, logger *slog.Logger, s *child.Spawner, ended chan *child.Process) error {
	again := make(chan *child.Process)
	var timers sync.WaitGroup
	defer timers.Wait()
	for {
		select {
		case <-ctx.Done():
			fmt.Fprintln(out, "stopping all")
			return nil
		case n := <-ended:
			fmt.Fprintf(out, "%s has ended: %s", n.Name, n.Outcome())
			if !c.Restart {
				fmt.Fprintln(out, " (with --restart it would start again)")
			} else {
				fmt.Fprintf(out, "; it starts again in %s\n", restartPause)
				timers.Go(func() {
					select {
					case <-ctx.Done():
					case <-time.After(restartPause):
						select {
						case again <- n:
						case <-ctx.Done():
						}
					}
				})
			}
			if lines := n.LastLines(); lines != "" && !n.Killed() {
				fmt.Fprintf(out, "its log, %s, ends with:\n%s\n", n.LogPath(), lines)
			}
		case n := <-again:
			if err := n.Start(s, ended); err != nil {
				logger.Error("can't restart a process", "name", n.Name, "error", err)
				continue
			}
			fmt.Fprintf(out, "%s runs again, pid %d\n", n.Name, n.PID())
		}
	}
}

func (c *playgroundCmd) port(node, offset int) string {
	return net.JoinHostPort(playgroundHost, strconv.Itoa(c.BasePort+10*node+offset))
}

// ports returns one address of each node, separated by commas. offset selects the port: 0 for gRPC,
// 1 for raft, 2 for gossip, 3 for HTTP.
func (c *playgroundCmd) ports(offset int) string {
	list := make([]string, c.Nodes)
	for i := range list {
		list[i] = c.port(i+1, offset)
	}
	return strings.Join(list, ",")
}

func (c *playgroundCmd) broker(program string, i int) *child.Process {
	name := fmt.Sprintf("node-%d", i)
	return &child.Process{
		Name: name, Dir: filepath.Join(c.Dir, name), Program: program, Ready: "http://" + c.port(i, 3) + "/readyz",
		Args: []string{
			"broker", "--node-id", name, "--data-dir", filepath.Join(c.Dir, name),
			"--grpc-listen", c.port(i, 0), "--raft-listen", c.port(i, 1), "--gossip-listen", c.port(i, 2), "--http-listen", c.port(i, 3),
			"--advertise", playgroundHost, "--join", c.ports(2), "--bootstrap-expect", strconv.Itoa(c.Nodes),
			"--journal-budget", "268435456", "--disk-reserve", "268435456", "--shutdown-timeout", "5s",
			"--certs=", // ignores an operator's SHARDSTREAM_CERTS
		},
	}
}

func (c *playgroundCmd) gateway(program string) *child.Process {
	return &child.Process{
		Name: "gateway", Dir: filepath.Join(c.Dir, "gateway"), Program: program,
		Ready: "http://" + reachable(c.GatewayListen) + "/_shardstream/readyz",
		Args: []string{
			"gateway", "--listen", c.GatewayListen, "--brokers", c.ports(0), "--kms-keyring", c.keyring(),
			"--http-listen", "", "--insecure=" + strconv.FormatBool(c.Insecure), "--certs=", "--shutdown-timeout", "5s",
		},
	}
}

func (c *playgroundCmd) keyring() string { return filepath.Join(c.Dir, "keyring.yaml") }

// reachable replaces an unspecified host in a listen address with the loopback address.
func reachable(listen string) string {
	host, port, err := net.SplitHostPort(listen)
	if ip := net.ParseIP(host); err == nil && (host == "" || ip != nil && ip.IsUnspecified()) {
		return net.JoinHostPort(playgroundHost, port)
	}
	return listen
}

// checkPorts fails if a port is in use. Otherwise the error would appear only in a child's log.
func (c *playgroundCmd) checkPorts() error {
	var taken []string
	for i := range c.Nodes {
		for offset := range 4 {
			address := c.port(i+1, offset)
			if l, err := net.Listen("tcp", address); err != nil {
				taken = append(taken, address)
			} else {
				l.Close()
			}
		}
	}
	if len(taken) > 0 {
		return fmt.Errorf("ports in use: %s: stop the other playground, or give another --base-port", strings.Join(taken, ", "))
	}
	if c.GatewayListen != "" {
		l, err := listen("--gateway-listen", c.GatewayListen)
		if err != nil {
			return err
		}
		l.Close()
	}
	return nil
}

// lockPlayground reserves the directory for this process.
func lockPlayground(dir string) (release func(), err error) {
	f, err := os.OpenFile(filepath.Join(dir, "LOCK"), os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return nil, fmt.Errorf("--dir: %w", err)
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		f.Close()
		return nil, fmt.Errorf("--dir %s: another playground runs on it: stop that one, or give another --dir and --base-port", dir)
	}
	return func() { f.Close() }, nil
}

func (c *playgroundCmd) banner(out io.Writer, nodes []*child.Process) {
	fmt.Fprintf(out, "\nShardstream playground: %s on this machine\n\n", text.Plural(c.Nodes, "broker"))
	for i, n := range nodes {
		fmt.Fprintf(out, "  %-8s pid %-7d  grpc %s  http %s  log %s\n", n.Name, n.PID(), c.port(i+1, 0), c.port(i+1, 3), n.LogPath())
	}
	fmt.Fprintln(out)
	if c.GatewayListen != "" {
		endpoint := "http://" + reachable(c.GatewayListen)
		fmt.Fprintln(out, new(gatewayFlags).addresses(endpoint))
		fmt.Fprintf(out, "In another shell (any credentials work):\n")
		fmt.Fprintf(out, "  export AWS_ACCESS_KEY_ID=dev AWS_SECRET_ACCESS_KEY=dev AWS_DEFAULT_REGION=us-east-1\n")
		fmt.Fprintf(out, "  aws kinesis create-stream --stream-name Foo --shard-count 6 --endpoint-url %s\n", endpoint)
	} else {
		fmt.Fprintf(out, "In another shell:\n")
	}
	fmt.Fprintf(out, "  shardstream cluster status --watch --broker %s\n", c.ports(0))
	fmt.Fprintf(out, "  kill -9 $(cat %s)\n\n", filepath.Join(nodes[min(1, len(nodes)-1)].Dir, "pid"))
	fmt.Fprintln(out, "Ctrl-C stops all.")
}
