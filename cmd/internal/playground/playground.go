// Package playground runs a cluster as processes on this machine, and applies node faults to them: it kills, pauses, cuts off or
// slows down a broker on request.
//
// The playground's own process supervises the brokers and one gateway. A user sends a fault to the gateway, which passes it to
// the supervisor through a pipe. A rehearsal is a playground that uses the certificates, access keys and settings of a directory
// from `cluster init`.
package playground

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
	"syscall"
	"time"

	"shardstream/cmd/internal/advice"
	"shardstream/cmd/internal/deployment"
	"shardstream/internal/mtls"
	"shardstream/internal/text"
)

const (
	host        = "127.0.0.1"
	gatewayName = "gateway"
)

// Config describes a playground. The first group of fields holds the flags of `shardstream playground`.
type Config struct {
	Nodes         int
	Dir           string
	BasePort      int
	GatewayListen string
	Insecure      bool
	Restart       bool
	Account       string
	Acknowledge   string
	Functions     []string
	CallTimeout   time.Duration // of the functions; 0 for the default
	// Ephemeral means that the caller removes Dir afterwards, so a stop kills the processes.
	Ephemeral       bool
	TransitionDelay *time.Duration // nil for the default

	Endpoint string // the URL at which this machine reaches the gateway
	Console  string // the URL of the console
	Keyring  string // the gateway's keyring file
	// Rehearsal secures the cluster. It is nil unless `cluster init` has created Dir.
	Rehearsal *deployment.Rehearsal
	// Operator listens at the default of --broker, or is nil. The caller closes it.
	Operator net.Listener
	Out      io.Writer
	Logger   *slog.Logger
	// Serving runs once all processes serve. Its error ends the playground.
	Serving func() error

	// Guard is the input of child.Guard. Only Linux can kill children with their parent. Elsewhere they
	// would keep their ports and directories after a SIGKILL or a closed terminal.
	Guard io.Writer
}

// Run starts all brokers, then the gateway, and prints what to type. It watches its children until ctx
// ends, and then stops them in the reverse order. The caller must hold the Lock of c.Dir.
func Run(ctx context.Context, c *Config) error {
	program, err := os.Executable()
	if err != nil {
		return fmt.Errorf("can't find this program's own file: %w", err)
	}
	s := newSupervisor(ctx, c)
	defer s.stop()
	nodes, names := make([]*process, c.Nodes), make([]string, c.Nodes)
	for i := range nodes {
		nodes[i] = c.broker(program, i+1)
		names[i] = nodes[i].name
		if err := s.add(nodes[i]); err != nil {
			return err
		}
	}
	fmt.Fprintf(c.Out, "starting %s in %s\n", text.Plural(c.Nodes, "broker"), c.Dir)
	for _, n := range nodes {
		if err := n.awaitReady(ctx); err != nil {
			return err
		}
	}
	if c.GatewayListen != "" {
		gateway := c.gateway(program, names)
		if err := s.add(gateway); err != nil {
			return err
		}
		if err := gateway.awaitReady(ctx); err != nil {
			return err
		}
	}
	if c.Operator != nil {
		var id *mtls.Identity
		if c.Rehearsal != nil {
			id = c.Rehearsal.Operator
		}
		s.tasks.Go(func() { forward(s.ctx, c.Operator, id, strings.Split(c.ports(0), ",")) })
	}
	if err := c.Serving(); err != nil {
		return err
	}
	c.banner(c.Out, nodes)
	s.watch()
	return nil
}

// broker returns node i, counted from 1. Its journal budget and its disk reserve are 256 MiB each, as in `shardstream dev`.
func (c *Config) broker(program string, i int) *process {
	name := fmt.Sprintf("node-%d", i)
	p := &process{
		name: name, dir: filepath.Join(c.Dir, name), program: program, ready: "http://" + c.port(i, 3) + "/readyz",
		args: []string{
			"broker", "--node-id", name, "--data-dir", filepath.Join(c.Dir, name),
			"--grpc-listen", c.port(i, 0), "--raft-listen", c.port(i, 1), "--gossip-listen", c.port(i, 2), "--http-listen", c.port(i, 3),
			"--advertise", host, "--join", c.ports(2), "--bootstrap-expect", strconv.Itoa(c.Nodes),
			"--journal-budget", "268435456", "--disk-reserve", "268435456", "--shutdown-timeout", "5s", "--in-playground",
		},
	}
	if c.Ephemeral {
		p.args = append(p.args, "--lazy-journal")
	}
	// A flag with a default value would override the settings of a rehearsal.
	if c.Account != "" {
		p.args = append(p.args, "--account-id", c.Account)
	}
	if c.Acknowledge != "" {
		p.args = append(p.args, "--acknowledge", c.Acknowledge)
	}
	if c.Rehearsal != nil {
		p.args = append(p.args, c.Rehearsal.BrokerFlags...)
	}
	return p
}

func (c *Config) gateway(program string, nodes []string) *process {
	p := &process{
		name: gatewayName, dir: filepath.Join(c.Dir, gatewayName), program: program,
		ready: c.Endpoint + "/_shardstream/readyz",
		args: []string{
			"gateway", "--listen", c.GatewayListen, "--brokers", c.ports(0), "--shutdown-delay", "0s",
			"--insecure=" + strconv.FormatBool(c.Insecure), "--shutdown-timeout", "5s",
			"--allow-faults", "--playground-nodes", strings.Join(nodes, ","), "--playground-buckets", filepath.Join(c.Dir, "buckets"),
		},
	}
	if c.Rehearsal == nil {
		p.args = append(p.args, "--http-listen", "", "--kms-keyring", c.Keyring)
	} else {
		p.args = append(p.args, "--http-listen", c.port(0, 3))
		p.args = append(p.args, c.Rehearsal.GatewayFlags...)
		p.ready = "http://" + c.port(0, 3) + "/readyz" // the admin port needs no TLS
	}
	if c.TransitionDelay != nil {
		p.args = append(p.args, "--transition-delay="+c.TransitionDelay.String())
	}
	if c.CallTimeout > 0 {
		p.args = append(p.args, "--function-timeout", c.CallTimeout.String())
	}
	for _, f := range c.Functions {
		p.args = append(p.args, "--function="+strings.ReplaceAll(f, ",", `\,`))
	}
	return p
}

// Lock creates the directory and reserves it for this process.
func Lock(dir string) (release func(), err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("--dir: %w", err)
	}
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

func (c *Config) banner(out io.Writer, nodes []*process) {
	fmt.Fprintf(out, "\nShardstream playground: %s on this machine\n\n", text.Plural(c.Nodes, "broker"))
	for i, n := range nodes {
		fmt.Fprintf(out, "  %-8s pid %-7d  grpc %s  http %s  log %s\n", n.name, n.cmd.Process.Pid, c.port(i+1, 0), c.port(i+1, 3), n.logPath())
	}
	fmt.Fprintln(out)
	endpointFlag, brokerFlag := " --endpoint "+c.Endpoint, " --broker "+c.ports(0)
	if c.Operator != nil {
		brokerFlag = " --broker " + c.Operator.Addr().String()
	}
	if c.GatewayListen != "" {
		fmt.Fprintf(out, "endpoint: %s\nconsole:  %s\n\n", c.Endpoint, c.Console)
	}
	if r := c.Rehearsal; r != nil {
		if c.Operator != nil { // the profile has the default addresses
			endpointFlag, brokerFlag = "", ""
		}
		brokerFlag = " --profile " + r.Profile + brokerFlag
		fmt.Fprintf(out, "In another shell:\n  export AWS_CONFIG_FILE=%s\n", advice.Quote(r.ProfileFile))
		fmt.Fprintf(out, "  shardstream stream create orders --shards 6 --profile %s%s\n", r.Profile, endpointFlag)
	} else if c.GatewayListen != "" {
		fmt.Fprintf(out, "In another shell (any credentials work):\n")
		fmt.Fprintf(out, "  export AWS_ACCESS_KEY_ID=dev AWS_SECRET_ACCESS_KEY=dev AWS_DEFAULT_REGION=us-east-1\n")
		fmt.Fprintf(out, "  aws kinesis list-streams --endpoint-url %s\n", c.Endpoint)
		fmt.Fprintf(out, "  shardstream stream create orders --shards 6%s\n", endpointFlag)
		fmt.Fprintf(out, "  shardstream fault cut-off node-1 --for 20s%s\n", endpointFlag)
	} else {
		fmt.Fprintf(out, "In another shell:\n")
	}
	fmt.Fprintf(out, "  shardstream cluster status --watch%s\n", brokerFlag)
	fmt.Fprintf(out, "  kill -9 $(cat %s)\n\n", filepath.Join(nodes[min(1, len(nodes)-1)].dir, "pid"))
	fmt.Fprintln(out, "Ctrl-C stops all.")
}
