package serve

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"shardstream/broker"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/gateway"
	"shardstream/gateway/access/audit"
	"shardstream/gateway/api/operation/faults"
	"shardstream/gateway/cluster/brokers"
	"shardstream/gateway/console"
	"shardstream/gateway/delivery/deliveryroles"
	"shardstream/gateway/metrics/rejections"
	"shardstream/internal/mtls"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// gatewayFlags are the flags that dev, gateway and broker share for their gateway.
type gatewayFlags struct {
	authFlags       `group:"Access and TLS:"`
	deliveryFlags   `group:"Channels, mappings and mirrors:"`
	AuditLog        string        `placeholder:"FILE|-|stream:NAME" group:"Access and TLS:" help:"Write a JSON line for each control-plane operation, each refused request, and every 10 minutes for each identity that reads or writes a stream: to a file, to standard output (-), or to a stream of this cluster."`
	KMSKeyring      string        `name:"kms-keyring" placeholder:"FILE" group:"Encryption of streams:" help:"Keys for StartStreamEncryption, in a file made by 'shardstream keyring'. Changes take effect within a second. All gateways need the same keys."`
	KMSEndpoint     string        `name:"kms-endpoint" placeholder:"URL" group:"Encryption of streams:" help:"Use the keys of AWS KMS ('aws') or of a service with the same API at this URL, with the usual AWS credentials."`
	KMSRegion       string        `name:"kms-region" placeholder:"REGION" group:"Encryption of streams:" help:"Region of AWS KMS (default: from the environment or the AWS profile)."`
	KMSDefaultKey   string        `name:"kms-default-key" placeholder:"ID" group:"Encryption of streams:" help:"The key of --kms-endpoint that stands for alias/aws/kinesis, which only AWS's own Kinesis may use."`
	TransitionDelay time.Duration `default:"1s" group:"For tests:" help:"Minimum time that a stream stays CREATING, UPDATING and DELETING. Clients see these states on AWS, where they take several seconds. With 0, a call returns once its change has taken effect."`
	AccountLimits   string        `enum:"aws,off" default:"off" group:"For tests:" help:"Enforce AWS's quotas for an account (aws): calls per second of each operation at each gateway, streams and consumers being created, consumers per stream, changes per day. Shard quotas are separate."`

	QueuesOnProvisioned bool  `group:"Streams and queues:" help:"Allow queues on provisioned streams. AWS allows them only on on-demand streams."`
	AllowFaults         *bool `negatable:"" group:"For tests:" help:"Let unrestricted keys make this gateway fail requests, with 'shardstream fault' or the console (default: only in dev)."`

	// The flag is not called --compression, because the environment variable and the config key of that name belong to 'channel
	// create', and take other values.
	DefaultCompression string `aliases:"compression" enum:"fast,small,off" default:"fast" group:"Streams and queues:" help:"How to compress new records: fast (S2), small (zstd) or off. It does not apply to encrypted streams, or to those set with 'shardstream stream compression'."`

	Console     string   `enum:"on,off" default:"on" group:"Console and monitoring:" help:"Serve the web console and its API on the port of the Kinesis API (on or off)."`
	ConsoleHost []string `placeholder:"NAME" group:"Console and monitoring:" help:"Without authentication, serve the console at these domain names. IP addresses and names without a dot always work."`

	StreamMetrics []string `placeholder:"PATTERN" group:"Console and monitoring:" help:"Give only these streams their own series in the gateway's metrics, such as 'orders,team-a-*', or 'none'. The others are added up (default: all streams)."`

	RequestTimeout time.Duration `default:"10s" group:"Requests and shutdown:" help:"How long a request waits for a failover before it fails. At most 2m."`
	MaxInFlight    int64         `default:"268435456" placeholder:"BYTES" group:"Requests and shutdown:" help:"Memory for request and response bodies. Further requests wait (${default}, or a quarter of a lower memory limit)."`
	MaxConnections int           `placeholder:"N" group:"Requests and shutdown:" help:"Maximum number of client connections. Further clients replace idle connections, or wait (default: 20000, or fewer under a memory limit)."`
	CORSOrigin     []string      `name:"cors-origin" placeholder:"ORIGIN" group:"Access and TLS:" help:"Let web pages of these origins call the API, such as https://app.example.com. '*' allows all, as AWS does (default: none)."`

	FanOutInterval time.Duration `default:"100ms" want:"0s to 2s" group:"Requests and shutdown:" help:"Time between the events of a busy fan-out subscription, and between the reads of a busy mapping. Raise it if consumers need longer for each batch. 0 gives the lowest latency. At most 2s."`

	memoryLimit, processMemory int64 // see fitMemory
}

// zoneFlags are the flags that gateway and broker share for their zone.
type zoneFlags struct {
	Zone     string `placeholder:"ZONE" help:"Rack or availability zone. The replicas of a shard are spread over zones, and a gateway reads records from the replica in its zone."`
	ReadFrom string `enum:"zone,leader" default:"zone" help:"Where a gateway with --zone gets record data: from the replica in its zone, which saves cross-zone traffic, or from the shard leader, which saves CPU time and disk reads (zone or leader)."`
}

// auditLog returns the sink or the stream that --audit-log names.
func (f *gatewayFlags) auditLog(e *cli.Env, openFile func(string) (audit.Sink, error)) (sink audit.Sink, stream string, err error) {
	switch name, isStream := strings.CutPrefix(f.AuditLog, "stream:"); {
	case isStream && !cli.ValidName(name):
		err = cli.Usagef("--audit-log %s: a stream's name has 1 to 128 letters, digits, _ . or -", f.AuditLog)
	case isStream:
		stream = name
	case name == "-":
		sink = audit.Writer(e.DirectStdout)
	case name != "":
		if sink, err = openFile(name); err != nil {
			err = cli.Usagef("--audit-log %s: %w: name a file that this user can read and write, - or stream:NAME", name, err)
		}
	}
	return sink, stream, err
}

// addresses returns the lines that tell where the API and the console are.
func (f *gatewayFlags) addresses(endpoint string) string {
	lines := "endpoint: " + endpoint + "\n"
	if f.Console != "off" {
		lines += "console:  " + reachableURL(endpoint) + console.PagePath + "\n"
	}
	return lines
}

// reachableURL is like connect.Reachable, for SCHEME://HOST:PORT.
func reachableURL(endpoint string) string {
	scheme, address, _ := strings.Cut(endpoint, "://")
	return scheme + "://" + connect.Reachable(address)
}

// kinesisPort serves the Kinesis API: for dev, for gateway, and for broker
// --gateway-listen. The command sets the first group of fields, calls open before it
// starts anything else, and calls start when its broker runs.
type kinesisPort struct {
	flag, listen    string         // the flag that names the address, and the address
	tls             *tls.Config    // nil: plain HTTP
	brokers         []string       // gRPC addresses
	identity        *mtls.Identity // for calls to brokers; nil: no TLS
	certificates    []brokers.File // the files of TLS that the gateway reports on
	ownKeyring      string         // see connect.KeyService.Open
	ownBuckets      string         // see deliveryFlags.destinations
	inCluster       bool           // the broker in this process can be cut off, so the metadata comes from any broker
	shutdownTimeout time.Duration
	zone            zoneFlags
	nodes           faults.Nodes // zero outside the playground

	ready  chan struct{} // closed when the gateway knows the cluster
	served chan error    // gets the reason if the port stops serving

	config       gateway.Config
	destinations func() *deliveryroles.Set
	listener     net.Listener
	pool         *brokers.Pool
	gateway      *gateway.Gateway // nil before start
	running      sync.WaitGroup
	life         context.Context
	end          func()
	closedOnce   sync.Once
}

// open reads the files that the flags name and opens the port, so that a wrong setting
// fails before anything runs.
func (p *kinesisPort) open(e *cli.Env, f *gatewayFlags) error {
	err := p.configure(e, f, audit.File, func() (address string, err error) {
		if p.listener, err = listen(p.flag, p.listen); err != nil {
			return "", err
		}
		return p.listener.Addr().String(), nil
	})
	if err != nil {
		if p.listener != nil {
			_ = p.listener.Close()
		}
		return err
	}
	p.ready, p.served = make(chan struct{}), make(chan error, 1)
	p.life, p.end = context.WithCancel(context.Background())
	return nil
}

// configure checks the flags, and sets the gateway's configuration. Only its two callbacks may change anything outside the
// process, because the startup check runs it too.
func (p *kinesisPort) configure(
	e *cli.Env, f *gatewayFlags, openAudit func(string) (audit.Sink, error), openPort func() (address string, _ error),
) error {
	for _, origin := range f.CORSOrigin {
		if u, err := url.Parse(origin); origin != "*" && (err != nil || u.Host == "" || strings.Contains(origin, "*") ||
			origin != strings.ToLower(u.Scheme+"://"+u.Host)) {
			return cli.Usagef("--cors-origin %s: want '*', or SCHEME://HOST[:PORT] without a path", origin)
		}
	}
	for _, pattern := range f.StreamMetrics {
		if !cli.ValidName(strings.NewReplacer("*", "x", "?", "x").Replace(pattern)) {
			return cli.Usagef("--stream-metrics %q: want a stream's name, which may contain * and ?", pattern)
		}
	}
	keyringFile, credentialsFile := brokers.File{Flag: "kms-keyring"}, brokers.File{Flag: "credentials"}
	rolesFile := brokers.File{Flag: "delivery-roles"}
	keys, err := f.openKeyService(e, p.ownKeyring, &keyringFile)
	if err != nil {
		return err
	}
	credentials, err := f.authFlags.open(e, &credentialsFile)
	if err == nil && credentials == nil {
		err = f.checkOpenPort(e, p.flag, p.listen, "add --auth sigv4 --credentials FILE, listen on 127.0.0.1")
	}
	if err != nil {
		return err
	}
	destinations, err := f.destinations(e, p.ownBuckets, &rolesFile)
	if err != nil {
		return err
	}
	sink, auditStream, err := f.auditLog(e, openAudit)
	if err != nil {
		return err
	}
	address, err := openPort()
	if err != nil {
		return err
	}
	host, _ := os.Hostname()
	_, port, _ := net.SplitHostPort(address)
	name := host + ":" + port
	rejected := new(rejections.Tracker)
	files := []brokers.File{credentialsFile, keyringFile}
	// The gateway reports the state of these files to the brokers, for 'cluster status'. A gateway that neither delivers nor has
	// a roles file reports nothing about that file.
	if f.Deliver || f.DeliveryRoles != "" {
		files = append(files, rolesFile)
	}
	p.pool, err = brokers.New(brokers.Config{
		Seeds: p.brokers, TLS: p.identity, Logger: e.Log, Name: name, Version: e.Build.Short(), Zone: p.zone.Zone, Rejections: rejected,
		Files: append(files, p.certificates...),
	})
	if err != nil {
		return cli.Usagef("--brokers: %w", err)
	}
	p.config = gateway.Config{
		Cluster: p.pool, Data: p.pool.Data, KeyProvider: keys, AccountLimits: f.AccountLimits == "aws",
		QueuesOnProvisioned: f.QueuesOnProvisioned, Rejections: rejected,
		TransitionDelay: f.TransitionDelay, AwaitTransitions: f.TransitionDelay == 0,
		RequestTimeout: f.RequestTimeout, MaxInFlight: f.MaxInFlight, CORSOrigins: f.CORSOrigin, Credentials: credentials,
		SigningRegion: f.AuthRegion, StreamMetrics: f.StreamMetrics, Logger: e.Log, MemoryLimit: f.memoryLimit,
		MaxConnections: f.MaxConnections, ProcessMemory: f.processMemory, FanOutInterval: f.FanOutInterval,
	}
	p.config.NoConsole, p.config.ConsoleHosts, p.config.Version = f.Console == "off", f.ConsoleHost, e.Build.Short()
	p.config.Support, p.config.Tracer = e.Support, e.Tracer
	p.config.Compression, _ = metadata.ParseCompression(f.DefaultCompression) // kong has checked it
	p.destinations = destinations
	if p.zone.ReadFrom == "zone" {
		p.config.ReadZone = p.zone.Zone
	}
	if f.Deliver {
		p.config.DeliverJobs = f.DeliverJobs
	}
	if f.AllowFaults != nil && *f.AllowFaults {
		p.config.Faults = faults.NewSet(p.nodes, e.Log)
	}
	p.config.Audit, p.config.AuditStream, p.config.Name = sink, auditStream, name
	return nil
}

// start serves the API in the background. node is the broker in this process, or nil. The gateway
// calls that broker without the network.
func (p *kinesisPort) start(node *broker.Broker, metrics prometheus.Registerer) (err error) {
	p.config.Registerer, p.config.CheckPaths = metrics, p.pool.Unready
	metrics.MustRegister(p.pool.Metrics()...)
	p.connect(&p.config, node)
	if p.gateway, err = gateway.New(p.config, p.destinations); err != nil {
		return cli.Usagef("%w", err)
	}
	p.running.Go(func() { p.served <- p.gateway.Serve(p.listener, p.tls) })
	p.running.Go(func() {
		if p.gateway.Ready(p.life) == nil {
			close(p.ready)
		}
	})
	return nil
}

// connect sets the clients with which cfg calls brokers. node is the broker in this process, or nil.
func (p *kinesisPort) connect(cfg *gateway.Config, node *broker.Broker) {
	cfg.Node = func(nodeID, address string) (pb.ClusterClient, error) {
		if node != nil && nodeID == string(node.NodeID()) {
			return node.Cluster(), nil
		}
		return p.pool.Node(nodeID, address)
	}
	if node != nil && !p.inCluster {
		cfg.Cluster = node.Cluster()
	}
	if node != nil {
		node.AddOwnGateway(p.pool.ReportInProcess)
		cfg.Data = func(nodeID, address string) (pb.DataClient, error) {
			if nodeID == string(node.NodeID()) {
				return node.Data(), nil
			}
			return p.pool.Data(nodeID, address)
		}
	}
}

// allowReset lets clients call replace, which returns an empty broker. It must be called before start.
func (p *kinesisPort) allowReset(replace func() (*broker.Broker, error)) {
	p.config.Reset = func(cfg *gateway.Config) error {
		node, err := replace()
		if err != nil {
			return err
		}
		p.connect(cfg, node)
		if cfg.Faults != nil {
			cfg.Faults = faults.NewSet(p.nodes, cfg.Logger)
		}
		return nil
	}
}

func (p *kinesisPort) endpoint() string {
	if p.tls != nil {
		return "https://" + p.listener.Addr().String()
	}
	return "http://" + p.listener.Addr().String()
}

// announceShutdown asks clients to move to other gateways, and keeps serving for delay.
func (p *kinesisPort) announceShutdown(e *cli.Env, delay time.Duration) {
	p.gateway.AnnounceShutdown()
	if delay > 0 {
		fmt.Fprintf(e.Stdout, "stopping: serving for another %v while clients move to other gateways\n", delay)
		time.Sleep(delay) // a second signal ends the process
	}
}

// close lets the requests in flight finish and releases everything. A second call
// does nothing.
func (p *kinesisPort) close() (err error) {
	p.closedOnce.Do(func() {
		if p.gateway != nil {
			if err = within(p.shutdownTimeout, p.gateway.Shutdown); err != nil {
				err = fmt.Errorf("requests were cut off after --shutdown-timeout %v: %w", p.shutdownTimeout, err)
			}
		}
		p.end()
		p.running.Wait()
		p.pool.Close()
		p.listener.Close()
	})
	return err
}

// serve returns nil when ctx ends, or the error with which the gateway or the broker
// stopped. It calls ready as soon as the gateway can serve. p or node may be nil.
func serve(ctx context.Context, p *kinesisPort, node *broker.Broker, ready func()) error {
	var isReady <-chan struct{}
	var served, failed <-chan error
	if p != nil {
		isReady, served = p.ready, p.served
	} else {
		ready()
	}
	if node != nil {
		failed = node.Failed()
	}
	for {
		select {
		case <-isReady:
			isReady = nil
			ready()
		case <-ctx.Done():
			return nil
		case err := <-failed:
			return brokerFailure(err)
		case err := <-served:
			return fmt.Errorf("the gateway stopped serving: %w", err)
		}
	}
}

func brokerFailure(err error) error {
	return fmt.Errorf("this node had to stop; no acknowledged record is lost: %w", err)
}

// within calls stop with a context that ends after d.
func within(d time.Duration, stop func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	defer cancel()
	return stop(ctx)
}

// listen opens a TCP port. flag names the flag with the address, for errors.
func listen(flag, address string) (net.Listener, error) {
	l, err := net.Listen("tcp", address)
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, fmt.Errorf("%s %s: another process listens there: stop it, or choose another port: %w", flag, address, syscall.EADDRINUSE)
	}
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w", flag, address, err)
	}
	return l, nil
}
