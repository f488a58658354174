package serve

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/alecthomas/kong"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/playground"
	"shardstream/gateway/cluster/brokers"
	"shardstream/internal/mtls"
	"shardstream/internal/values"
)

// GatewayCmd is `shardstream gateway`: the Kinesis API in front of brokers.
type GatewayCmd struct {
	Listen  string   `default:":4567" placeholder:"HOST:PORT" help:"Address of the Kinesis API: HTTP/1.1 and HTTP/2 (h2c), JSON and CBOR. With port 0 the system chooses a free port."`
	Brokers []string `required:"" placeholder:"HOST:PORT" help:"gRPC addresses of brokers, repeatable or comma-separated. One reachable broker is enough to find the others. A DNS name stands for all its addresses."`

	zoneFlags
	tlsFlags
	gatewayFlags

	HTTPListen string `name:"http-listen" default:":7083" placeholder:"HOST:PORT" group:"Console and monitoring:" help:"Admin port for health and metrics (/healthz, /readyz, /metrics). Off when empty."`
	adminFlags `group:"Console and monitoring:"`
	checkFlag

	ShutdownDelay   time.Duration `default:"5s" group:"Requests and shutdown:" help:"How long the gateway keeps serving after SIGTERM, while /readyz returns 503 and responses ask clients to reconnect. Load balancers must drop the gateway in this time (${default})."`
	ShutdownTimeout time.Duration `default:"30s" group:"Requests and shutdown:" help:"How long a shutdown waits for requests in flight."`

	PlaygroundNodes   []string `hidden:"" env:"-" help:"Send the faults of these nodes to the playground that started this process."`
	PlaygroundBuckets string   `hidden:"" env:"-" help:"Directory for the buckets of channels, unless other flags name destinations."`
}

func (GatewayCmd) Help() string {
	return `A gateway serves the Kinesis API and stores nothing. Any number of gateways can run in front of the same brokers,
and each can be stopped or started at any time. OTEL_EXPORTER_OTLP_ENDPOINT in the environment turns on traces.

Examples:
  shardstream gateway --brokers brokers.example.org:7070 --certs certs/gateway-1 --auth sigv4 --credentials keys.yaml
  shardstream gateway --brokers 127.0.0.1:7110,127.0.0.1:7120 --listen 127.0.0.1:4568`
}

// Run serves until e.Ctx ends. A request that arrives before the gateway knows the cluster
// waits. The admin port closes last, so that /readyz reports the shutdown.
func (c *GatewayCmd) Run(e *cli.Env, command *kong.Context) (err error) {
	if err := c.printReport(e, cli.StartupReport{AdminAddress: c.HTTPListen}, &c.tlsFlags, &c.gatewayFlags); err != nil {
		return err
	}
	fitMemory(e, command, &c.gatewayFlags, nil)
	p := &kinesisPort{
		flag: "--listen", listen: c.Listen, brokers: c.Brokers, ownBuckets: c.PlaygroundBuckets, shutdownTimeout: c.ShutdownTimeout,
		zone: c.zoneFlags,
	}
	if p.identity, err = c.identity(e, mtls.Gateway, mtls.Require); err != nil {
		return err
	}
	if p.identity != nil {
		p.certificates = append(p.certificates, brokers.File{Flag: "certs", Faulty: p.identity.Stale})
	} else if err := c.checkLocalBrokers(); err != nil {
		return err
	}
	if err := p.useHTTPS(e, &c.tlsFlags); err != nil {
		return err
	}
	if c.StartupCheck {
		return cmp.Or(p.check(e, &c.gatewayFlags), checkAddress("--http-listen", c.HTTPListen))
	}
	if len(c.PlaygroundNodes) > 0 {
		pipe, err := playground.InheritedPipe()
		if err != nil {
			return cli.Usagef("--playground-nodes: %w", err)
		}
		defer pipe.Close()
		p.nodes = playground.Nodes(pipe, c.PlaygroundNodes)
	}
	if err := p.open(e, &c.gatewayFlags); err != nil {
		return err
	}
	var a *adminPort
	defer func() { a.close() }()
	defer func() { err = errors.Join(err, p.close()) }()
	if err := p.start(nil, e.Metrics); err != nil {
		return err
	}
	if a, err = c.openAdmin(e, c.HTTPListen, p.gateway.Unready); err != nil {
		return err
	}
	if a != nil {
		fmt.Fprintf(e.Stdout, "admin:    http://%s/metrics\n", a.address)
	}
	fmt.Fprint(e.Stdout, c.addresses(p.endpoint()))
	if err := serve(e.Ctx, p, nil, func() { fmt.Fprintln(e.Stdout, "ready") }); err != nil {
		return err
	}
	p.announceShutdown(e, c.ShutdownDelay)
	fmt.Fprintln(e.Stdout, "stopping: finishing the requests in flight")
	return nil
}

// checkLocalBrokers refuses access keys in front of a loopback broker without certificates. Such a broker knows nothing of the
// keys, and starts without --insecure. A broker at another address has needed that flag itself.
func (c *GatewayCmd) checkLocalBrokers() error {
	if c.Auth == "none" || c.Credentials == "" || c.Insecure {
		return nil
	}
	for _, address := range c.Brokers {
		if host, _, _ := net.SplitHostPort(address); values.IsLoopback(host) {
			return cli.Usagef("the broker at %s would let every user of this machine read all records without an access key: "+
				"give the brokers and this gateway --certs DIR, or accept that with --insecure", address)
		}
	}
	return nil
}
