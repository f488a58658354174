// Package serve has the commands that run servers: dev, broker, gateway and playground.
//
// They turn flags into the Config structs of other packages, and start and stop the parts in order. Each command is a struct
// that the kong library fills from the command line, the environment and the config file.
//
// With the hidden flag of checkFlag, a command runs its startup check: it validates its settings and their files, and exits
// before it would serve, dial or write.
package serve

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/alecthomas/kong"

	"shardstream/broker"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/gateway/console"
	"shardstream/internal/mtls/authority"
	"shardstream/stream"
)

// DevCmd is `shardstream dev`: a broker and a gateway in one process.
type DevCmd struct {
	Listen    string   `default:"127.0.0.1:4567" placeholder:"HOST:PORT" help:"Address of the Kinesis API: HTTP/1.1 and HTTP/2 (h2c), JSON and CBOR. With port 0 the system chooses a free port (${default})."`
	DataDir   string   `default:"./shardstream-data" placeholder:"DIR" help:"Data directory, created if absent. The data is still there after a restart (${default})."`
	Ephemeral bool     `group:"For tests:" help:"Keep the data in a temporary directory and remove it when the process ends."`
	Stream    []string `placeholder:"NAME[:SHARDS]" help:"Create this stream at startup if it does not exist, with 1 shard if no number is given. Repeatable."`

	ReadyFile      string `placeholder:"FILE" group:"For tests:" help:"Write the addresses to this file as JSON once the node serves. The file is removed at the start, and when the node stops."`
	ExitWithParent bool   `group:"For tests:" help:"Stop when the process that started this one ends, even if it is killed."`
	AllowReset     *bool  `negatable:"" group:"For tests:" help:"Let unrestricted keys delete all data with POST /_shardstream/api/reset (default: only with --ephemeral)."`

	gatewayFlags

	TLS        bool     `name:"tls" group:"Access and TLS:" help:"Serve HTTPS (HTTP/1.1 and h2) with a self-signed certificate, kept in DIR/tls for clients to trust."`
	TLSHost    []string `name:"tls-host" placeholder:"HOST" group:"Access and TLS:" help:"Another DNS name or IP address for the certificate of --tls, such as a container's service name. Repeatable."`
	HTTPListen string   `name:"http-listen" placeholder:"HOST:PORT" group:"Console and monitoring:" help:"Admin port for health and metrics (/healthz, /readyz, /metrics). Off when empty."`
	adminFlags `group:"Console and monitoring:"`
	GRPCListen string `name:"grpc-listen" default:"127.0.0.1:7070" placeholder:"HOST:PORT" group:"Console and monitoring:" help:"Port for 'shardstream cluster' commands. If the default port is in use, dev opens a free one and prints it (${default})."`
	NodeID     string `placeholder:"NAME" group:"Storage:" help:"Name of this node in a new data directory (default: the hostname)."`

	storageFlags    `group:"Storage:"`
	JournalBudget   int64         `default:"268435456" placeholder:"BYTES" want:"at least 0" group:"Storage:" help:"Size of the journal (write-ahead log) that triggers a checkpoint. A start after a crash replays at most about this much (${default})."`
	DiskReserve     int64         `default:"268435456" placeholder:"BYTES" group:"Storage:" help:"Free disk space below which puts fail with a retryable error. Reads continue (${default})."`
	KeepDeleted     time.Duration `default:"0s" placeholder:"TIME" want:"0s to 8760h" group:"Streams and queues:" help:"How long 'shardstream stream undelete' can bring a deleted stream back. Its records use disk space meanwhile (${default})."`
	ShutdownTimeout time.Duration `default:"30s" group:"Requests and shutdown:" help:"How long a shutdown waits for requests in flight and for the journal checkpoint (${default})."`

	checkFlag
}

func (DevCmd) Help() string {
	return `Runs a Kinesis endpoint in one process. Every put is synced to disk before it is acknowledged.

Examples:
  shardstream dev
  shardstream dev --stream orders:4 --stream clicks
  shardstream dev --ephemeral --listen 127.0.0.1:0 --ready-file ready.json --exit-with-parent --transition-delay 0s
  shardstream dev --auth sigv4 --credentials keys.yaml
  shardstream dev --tls --tls-host kinesis --listen :4567 --auth sigv4 --credentials keys.yaml

Then, in another shell (any credentials work):
  export AWS_ACCESS_KEY_ID=dev AWS_SECRET_ACCESS_KEY=dev AWS_DEFAULT_REGION=us-east-1
  aws kinesis list-streams --endpoint-url http://127.0.0.1:4567`
}

const defaultGRPCListen = "127.0.0.1:7070"

// seed is a stream that --stream creates.
type seed struct {
	name   string
	shards uint32
}

func parseSeeds(args []string) ([]seed, error) {
	var seeds []seed
	for _, arg := range args {
		name, count, given := strings.Cut(arg, ":")
		s := seed{name: name, shards: 1}
		if !cli.ValidName(name) {
			return nil, fmt.Errorf("--stream %s: a stream's name is 1 to 128 letters, digits, '_', '.' or '-'", arg)
		}
		if given {
			n, err := strconv.ParseUint(count, 10, 32)
			if err != nil || n < 1 || n > 10_000 {
				return nil, fmt.Errorf("--stream %s: the number of shards must be 1 to 10000", arg)
			}
			s.shards = uint32(n)
		}
		seeds = append(seeds, s)
	}
	return seeds, nil
}

// Run serves until e.Ctx ends or the node fails. It opens the ports first, so that a wrong
// address fails before anything runs. Then it starts the broker, creates the streams of
// --stream, and starts the gateway. It stops them in the reverse order.
func (c *DevCmd) Run(e *cli.Env, command *kong.Context) (err error) {
	fitMemory(e, command, &c.gatewayFlags, &c.storageFlags)
	ready := &readyFile{path: c.ReadyFile}
	if err := ready.check(); err != nil {
		return err
	}
	if !c.StartupCheck { // before the other checks, so that a failed start leaves no stale ready file
		if err := ready.removeEarlier(); err != nil {
			return err
		}
	}
	ctx, stop := context.WithCancelCause(e.Ctx)
	defer stop(nil)
	if c.ExitWithParent {
		e.StopWithParent(func() { stop(nil) })
	}
	if c.AllowReset != nil && *c.AllowReset && c.Console == "off" {
		return cli.Usagef("--allow-reset can't be used with --console off, because the console's API serves the reset")
	}
	if err := c.checkTLSHosts(); err != nil {
		return err
	}
	seeds, err := parseSeeds(c.Stream)
	if err != nil {
		return cli.Usagef("%w", err)
	}
	cfg, err := c.storageFlags.config(e)
	if err != nil {
		return cli.Usagef("%w", err)
	}
	cfg.KeepDeleted = c.KeepDeleted
	if err := c.checkOpenPort(e, "--grpc-listen", c.GRPCListen, "listen on 127.0.0.1"); err != nil {
		return err
	}
	if c.Ephemeral {
		// Only the flag conflicts. A data directory in the environment or the config file is no mistake: the container image
		// sets one.
		if cli.OriginOf(command, "data-dir").Rank == cli.ByFlag {
			return cli.Usagef("--ephemeral keeps no data, so it can't be used with --data-dir: remove one of them")
		}
	} else if err := checkDataDir(c.DataDir); err != nil {
		return err
	}
	if c.StartupCheck {
		return c.check(e)
	}
	if c.Ephemeral {
		var remove func() error
		if c.DataDir, remove, err = makeEphemeralDir(e.Log); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, remove()) }()
	}
	grpcListener, err := c.listenGRPC()
	if err != nil {
		return err
	}
	defer grpcListener.Close()
	cfg.OperatorToken = c.protectOperatorPort(e, grpcListener.Addr())
	p := c.newKinesisPort(grpcListener.Addr().String())
	certificate := ""
	if c.TLS {
		host, _, _ := net.SplitHostPort(c.Listen)
		if p.tls, certificate, err = selfSigned(filepath.Join(c.DataDir, "tls"), append(c.TLSHost, host), e.Log); err != nil {
			return fmt.Errorf("can't set up TLS: %w", err)
		}
	}
	c.AllowFaults = cmp.Or(c.AllowFaults, new(true))
	if err := p.open(e, &c.gatewayFlags); err != nil {
		return err
	}
	defer p.close() // matters only if the broker does not start

	allowReset := *cmp.Or(c.AllowReset, &c.Ephemeral)
	cfg.DataDir, cfg.NodeID = c.DataDir, stream.NodeID(c.NodeID)
	cfg.Lone = true
	cfg.Ephemeral = c.Ephemeral
	cfg.LazyJournal = c.Ephemeral || allowReset
	cfg.JournalBudget, cfg.DiskReserve = c.JournalBudget, c.DiskReserve
	cfg.Support, cfg.Tracer = e.Support, e.Tracer
	node := &devBroker{config: cfg, seeds: seeds, operator: grpcListener.(*net.TCPListener), fail: stop}
	if c.ownsBuckets(p.ownBuckets) {
		node.buckets = p.ownBuckets
	}
	e.Metrics.MustRegister(node)
	defer func() { err = errors.Join(err, within(c.ShutdownTimeout, node.close)) }()
	if err := node.open(ctx, false); err != nil {
		return err
	}
	nodeID := node.current.NodeID()
	if allowReset {
		p.allowReset(func() (*broker.Broker, error) { return node.reset(ctx) })
	}
	// Deferred calls run in reverse, so the gateway stops first, then the admin port, and the broker last.
	var a *adminPort
	defer func() { a.close() }()
	defer func() { err = errors.Join(err, p.close()) }()
	if err := p.start(node.current, e.Metrics); err != nil {
		return err
	}
	if a, err = c.openAdmin(e, c.HTTPListen, p.gateway.Unready); err != nil {
		return err
	}
	defer ready.remove()
	err = serve(ctx, p, nil, func() {
		if err := ready.write(c.readyNote(e, p, a, certificate)); err != nil {
			stop(err)
			return
		}
		c.banner(e.Stdout, p, grpcListener.Addr(), certificate, nodeID)
	})
	// A signal or the end of the parent process is a regular stop. Any other cause is a failure that was passed to stop.
	if cause := context.Cause(ctx); err == nil && cause != context.Canceled && cause != context.Cause(e.Ctx) {
		err = cause
	}
	if err == nil {
		fmt.Fprintln(e.Stdout, "stopping: finishing the requests in flight")
	}
	return err
}

// newKinesisPort returns the port of --listen, which is not open yet.
func (c *DevCmd) newKinesisPort(grpcAddress string) *kinesisPort {
	return &kinesisPort{
		flag: "--listen", listen: c.Listen, ownKeyring: filepath.Join(c.DataDir, "keyring.yaml"), ownBuckets: filepath.Join(c.DataDir, "buckets"),
		brokers: []string{connect.Reachable(grpcAddress)}, shutdownTimeout: c.ShutdownTimeout,
	}
}

func (c *DevCmd) checkTLSHosts() error {
	for _, host := range c.TLSHost {
		if !c.TLS {
			return cli.Usagef("--tls-host %s has no effect without --tls: give --tls too", host)
		}
		if !authority.ValidHost(host) || slices.Contains(strings.Split(host, "."), "") {
			return cli.Usagef("--tls-host %q: want a DNS name or an IP address, without a scheme, a port or a final dot", host)
		}
	}
	return nil
}

// ownsBuckets reports whether channels write to dir, and the archive does not. Only then may a reset empty dir.
func (c *DevCmd) ownsBuckets(dir string) bool {
	dir, _ = filepath.Abs(dir)
	archive, _ := filepath.Abs(strings.TrimPrefix(c.Archive, "file://"))
	return c.DeliveryEndpoint == "" && c.DeliveryRoles == "" && (c.Archive == "" || !strings.HasPrefix(archive+"/", dir+"/"))
}

func (c *DevCmd) readyNote(e *cli.Env, p *kinesisPort, a *adminPort, certificate string) readyNote {
	note := readyNote{Endpoint: reachableURL(p.endpoint()), Operator: p.brokers[0], PID: os.Getpid(), Version: e.Build.Version}
	if c.Console != "off" {
		note.Console = note.Endpoint + console.PagePath
	}
	if a != nil {
		note.Admin = "http://" + connect.Reachable(a.address.String())
	}
	if certificate != "" {
		note.Certificate, _ = filepath.Abs(certificate)
	}
	return note
}

// listenGRPC opens the port for operators. If the default port is in use, it opens a free
// one, so that two nodes can run on one machine.
func (c *DevCmd) listenGRPC() (net.Listener, error) {
	l, err := listen("--grpc-listen", c.GRPCListen)
	if err != nil && c.GRPCListen == defaultGRPCListen && errors.Is(err, syscall.EADDRINUSE) {
		return listen("--grpc-listen", "127.0.0.1:0")
	}
	return l, err
}

func (c *DevCmd) banner(out io.Writer, p *kinesisPort, grpc net.Addr, certificate string, node stream.NodeID) {
	endpoint := reachableURL(p.endpoint())
	fmt.Fprintf(out, "Shardstream dev, node %s: a durable Kinesis endpoint\n\n", node)
	fmt.Fprint(out, c.addresses(endpoint))
	fmt.Fprintf(out, "operator: %s  (shardstream cluster status --broker %s)\n", grpc, grpc)
	if c.Ephemeral {
		fmt.Fprintf(out, "data:     %s  (removed at exit)\n", c.DataDir)
	} else {
		fmt.Fprintf(out, "data:     %s\n", c.DataDir)
	}
	if buckets := filepath.Join(c.DataDir, "buckets"); c.ownsBuckets(buckets) {
		fmt.Fprintf(out, "buckets:  %s  (a channel to s3://NAME writes to the directory NAME here)\n", buckets)
	}
	verify := ""
	if certificate != "" {
		fmt.Fprintf(out, "trust:    %s\n", certificate)
		fmt.Fprintf(out, "hosts:    %s  (--tls-host adds more)\n", strings.Join(hostsOf(p.tls.Certificates[0].Leaf), " "))
		verify = " --ca-bundle " + certificate
	}
	hint, keys := "any credentials work", "AWS_ACCESS_KEY_ID=dev AWS_SECRET_ACCESS_KEY=dev"
	region := "us-east-1"
	if c.Auth != "none" {
		hint, keys = "with a key of "+c.Credentials, "AWS_ACCESS_KEY_ID=... AWS_SECRET_ACCESS_KEY=..."
		region = cmp.Or(c.AuthRegion, region)
	}
	fmt.Fprintf(out, "\nIn another shell (%s):\n", hint)
	fmt.Fprintf(out, "  export %s AWS_DEFAULT_REGION=%s\n", keys, region)
	fmt.Fprintf(out, "  aws kinesis create-stream --stream-name Foo --shard-count 1 --endpoint-url %s%s\n\n", endpoint, verify)
	fmt.Fprintln(out, "Ctrl-C stops it.")
}
