package serve

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/alecthomas/kong"

	"shardstream/broker"
	"shardstream/broker/control/restart"
	"shardstream/broker/membership/member"
	"shardstream/broker/replication/archive"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/cmd/internal/playground"
	"shardstream/internal/memplan"
	"shardstream/internal/mtls"
	"shardstream/internal/tcp"
	"shardstream/internal/values"
	"shardstream/placement/ondemand"
	"shardstream/stream"
)

// BrokerCmd is `shardstream broker`: one storage node of a cluster.
type BrokerCmd struct {
	NodeID  string `placeholder:"NAME" help:"Name of this node. It can't change while the data directory exists (default: the name in the data directory, or the hostname for a new one)."`
	DataDir string `default:"./shardstream-data" placeholder:"DIR" help:"Data directory, created if absent."`
	zoneFlags

	GRPCListen   string `name:"grpc-listen" default:":7070" placeholder:"HOST:PORT" group:"Ports:" help:"Port for gateways, other brokers and 'shardstream cluster' (${default})."`
	RaftListen   string `name:"raft-listen" default:":7071" placeholder:"HOST:PORT" group:"Ports:" help:"Port for Raft, which replicates the metadata, between brokers only (${default})."`
	GossipListen string `name:"gossip-listen" default:":7072" placeholder:"HOST:PORT" group:"Ports:" help:"Gossip port, through which brokers find each other, TCP and UDP (${default})."`
	HTTPListen   string `name:"http-listen" default:":7073" placeholder:"HOST:PORT" group:"Console and monitoring:" help:"Admin port for health and metrics: /healthz, /readyz, /v1/restart-check, /metrics (${default}). Off when empty."`
	adminFlags   `group:"Console and monitoring:"`
	Advertise    string `placeholder:"HOST" help:"Hostname or address by which other nodes reach this one, without a port (default: the address it listens on, or else an address of this machine that the nodes in --join can reach)."`

	Join            []string  `placeholder:"HOST:PORT" help:"Gossip addresses of other nodes, repeatable or comma-separated. One reachable node is enough. A DNS name stands for all its addresses. The node keeps trying."`
	BootstrapExpect int       `placeholder:"N" want:"at least 0" help:"Form a new cluster when N nodes without a cluster have found each other. Give all N nodes the same number. If a cluster exists, the node joins it and ignores this flag."`
	GossipKeyFile   string    `type:"existingfile" placeholder:"FILE" group:"Access and TLS:" help:"Gossip encryption keys, one per line: 16, 24 or 32 bytes in hex or base64. The first key encrypts, all keys decrypt. Changes take effect within a second (default: gossip.key in --certs)."`
	TLSMode         mtls.Mode `name:"tls-mode" enum:"accept,prefer,require" default:"require" group:"Access and TLS:" help:"Moves a running cluster to mTLS (--certs) in three rolling restarts: accept (also accept TLS), prefer (also connect with TLS), require (reject connections without TLS)."`

	GatewayListen string `name:"gateway-listen" placeholder:"HOST:PORT" group:"Ports:" help:"Also serve the Kinesis API in this process, like 'shardstream gateway' and with the same flags. Off when empty."`
	tlsFlags
	gatewayFlags

	storageFlags     `group:"Storage:"`
	acknowledgeFlag  `group:"Replication:"`
	JournalBudget    int64         `default:"2147483648" placeholder:"BYTES" want:"at least 0" group:"Storage:" help:"Size of the journal (write-ahead log) that triggers a checkpoint. A restart replays at most about this much (${default})."`
	DiskReserve      int64         `default:"536870912" placeholder:"BYTES" group:"Storage:" help:"Free disk space below which puts fail with a retryable error. Reads continue (${default})."`
	AutoRebalance    string        `enum:"on,off" default:"on" group:"Replication:" help:"Move shards from a disk above --disk-high-water to brokers that have room. Give all brokers the same value (${default})."`
	AvoidSlowBrokers string        `enum:"on,off" default:"on" group:"Replication:" help:"Take a broker that is far slower than its peers out of the in-sync sets, and let other brokers lead its shards. Give all brokers the same value (${default})."`
	ReplaceAfter     time.Duration `default:"10m" placeholder:"TIME" want:"more than 0" group:"Replication:" help:"How long a broker must be dead before other brokers copy its replicas. A broker that lost its disk is replaced at once."`
	Leaders          string        `enum:"by-load,spread" default:"by-load" group:"Replication:" help:"Leader placement for shards whose replicas are on the same brokers. With by-load, one broker leads them all until it is busy, which saves CPU time. With spread, all brokers always lead equal shares. Give all brokers the same value."`
	KeepDeleted      time.Duration `default:"24h" placeholder:"TIME" want:"0s to 8760h" group:"Streams and queues:" help:"How long 'shardstream stream undelete' can bring a deleted stream back. Its records use disk space meanwhile. Give all brokers the same value; 0s deletes at once (${default})."`
	CatchUpRate      int64         `default:"67108864" placeholder:"BYTES" group:"Replication:" help:"Total bytes per second that this node sends to replicas that are behind, in addition to what clients write to their shards (${default})."`
	ShutdownDelay    time.Duration `default:"0s" group:"Requests and shutdown:" help:"With --gateway-listen: how long the process keeps serving after SIGTERM, while /readyz returns 503 and responses ask clients to reconnect. Other brokers learn of the stop only afterwards."`
	ShutdownTimeout  time.Duration `default:"30s" group:"Requests and shutdown:" help:"How long a shutdown may take to hand over shard leadership, finish requests in flight and checkpoint the journal."`

	checkFlag
	LazyJournal  bool `hidden:"" env:"-" help:"Prepare journal files only when they are needed, for a playground that a test starts."`
	InPlayground bool `hidden:"" env:"-" help:"Take network faults from the playground that started this process."`
}

func (BrokerCmd) Help() string {
	return `Three nodes form a cluster that survives the loss of any one of them: a put is acknowledged when at least two have it on
disk. The first command below starts a node, the first time and after each stop. The second one adds a node later.
'shardstream certs' creates the certificates.

Examples:
  shardstream broker --certs certs/broker-1 --join 10.0.0.1:7072,10.0.0.2:7072,10.0.0.3:7072 --bootstrap-expect 3
  shardstream broker --certs certs/broker-4 --join brokers.example.org:7072
  shardstream gateway --certs certs/gateway-1 --brokers 10.0.0.1:7070,10.0.0.2:7070 --auth sigv4 --credentials keys.yaml

Then:
  shardstream cluster status --certs certs/alice --broker 10.0.0.1:7070

For a cluster on this machine, to try out: shardstream playground`
}

// Run serves until e.Ctx ends or the node fails. It opens the ports first, so that a wrong
// address fails before anything runs. The admin port is next, because /readyz reports what
// the node waits for while it looks for its cluster. The broker and its gateway follow.
// They stop in the reverse order.
func (c *BrokerCmd) Run(e *cli.Env, command *kong.Context) (err error) {
	report := cli.StartupReport{AdminAddress: c.HTTPListen, Reloaded: []string{c.GossipKeyFile}}
	if err := c.printReport(e, report, &c.tlsFlags, &c.gatewayFlags); err != nil {
		return err
	}
	if c.GatewayListen == "" {
		fitMemory(e, command, nil, &c.storageFlags)
	} else {
		fitMemory(e, command, &c.gatewayFlags, &c.storageFlags)
	}
	cfg, err := c.config(e)
	if err != nil {
		return cli.Usagef("%w", err)
	}
	if err := checkDataDir(c.DataDir); err != nil {
		return err
	}
	if err := c.secure(e, &cfg); err != nil {
		return err
	}
	if c.StartupCheck {
		return c.check(e, cfg)
	}
	if c.InPlayground {
		pipe, err := playground.InheritedPipe()
		if err != nil {
			return cli.Usagef("--in-playground: %w", err)
		}
		cfg.Shaper = new(tcp.Shaper)
		e.Background(func(ctx context.Context) { playground.Shape(ctx, pipe, cfg.Shaper) })
	}
	for _, l := range []struct {
		flag, address string
		to            *net.Listener
	}{{"--grpc-listen", c.GRPCListen, &cfg.GRPCListener}, {"--raft-listen", c.RaftListen, &cfg.RaftListener}} {
		if *l.to, err = listen(l.flag, l.address); err != nil {
			return err
		}
		defer (*l.to).Close()
		*l.to = cfg.Shaper.Listener(*l.to)
	}
	var opened atomic.Pointer[broker.Broker]
	var stopping atomic.Bool
	cfg.Registerer, cfg.Support, cfg.Tracer = e.Metrics, e.Support, e.Tracer
	serves := func() error {
		switch {
		case opened.Load() == nil:
			return errors.New("starting: reading the disk and finding the cluster")
		case stopping.Load():
			return errors.New("stopping")
		}
		return opened.Load().CheckMetadata()
	}
	a, err := c.openAdmin(e, c.HTTPListen, serves)
	if err != nil {
		return err
	}
	if a != nil {
		defer a.close()
		cfg.HTTPAddress = advertisedAddress(c.Advertise, a.address)
		a.mux.Handle("GET /readyz/in-sync", catchUpProbe(func(limit time.Duration) error {
			if err := serves(); err != nil {
				return err
			}
			return opened.Load().CaughtUp(limit)
		}))
		a.mux.Handle("GET /v1/restart-check", &restart.Handler{Stopping: e.Ctx.Done(), Facts: func() restart.Facts {
			if node := opened.Load(); node != nil {
				return node.RestartFacts()
			}
			return restart.Facts{}
		}})
	}
	var p *kinesisPort // nil without --gateway-listen
	if c.GatewayListen != "" {
		if p, err = c.newKinesisPort(e, cfg, cfg.GRPCListener.Addr().String()); err != nil {
			return err
		}
		if err := p.open(e, &c.gatewayFlags); err != nil {
			return err
		}
		defer p.close() // matters only if the broker does not start
	}

	fmt.Fprintf(e.Stdout, "grpc:     %s\n", cfg.GRPCListener.Addr())
	node, err := broker.Open(e.Ctx, cfg)
	if err != nil {
		if e.Ctx.Err() != nil {
			return nil // asked to stop during the start
		}
		return err
	}
	defer func() { err = errors.Join(err, within(c.ShutdownTimeout, node.Close)) }()
	opened.Store(node)
	fmt.Fprintf(e.Stdout, "node:     %s\n", node.NodeID())
	if p != nil {
		defer func() { err = errors.Join(err, p.close()) }()
		if err := p.start(node, e.Metrics); err != nil {
			return err
		}
		fmt.Fprint(e.Stdout, c.addresses(p.endpoint()))
	}
	if err := serve(e.Ctx, p, node, func() { fmt.Fprintln(e.Stdout, "ready") }); err != nil {
		return err
	}
	stopping.Store(true)
	if p != nil {
		p.announceShutdown(e, c.ShutdownDelay)
	}
	fmt.Fprintln(e.Stdout, "stopping: handing over and finishing the requests in flight")
	return nil
}

// newKinesisPort returns the port of --gateway-listen, which is not open yet.
func (c *BrokerCmd) newKinesisPort(e *cli.Env, cfg broker.Config, grpcAddress string) (*kinesisPort, error) {
	p := &kinesisPort{
		flag: "--gateway-listen", listen: c.GatewayListen, shutdownTimeout: c.ShutdownTimeout, zone: c.zoneFlags,
		brokers: []string{connect.Reachable(grpcAddress)}, identity: cfg.TLS, inCluster: true,
	}
	return p, p.useHTTPS(e, &c.tlsFlags)
}

// config returns the broker's configuration without the listeners.
func (c *BrokerCmd) config(e *cli.Env) (broker.Config, error) {
	cfg, err := c.storageFlags.config(e)
	if err != nil {
		return cfg, err
	}
	cfg.DataDir, cfg.NodeID, cfg.Zone = c.DataDir, stream.NodeID(c.NodeID), c.Zone
	cfg.GossipBind, cfg.Advertise, cfg.Join, cfg.BootstrapExpect = c.GossipListen, c.Advertise, c.Join, c.BootstrapExpect
	cfg.JournalBudget, cfg.DiskReserve, cfg.ReplaceAfter, cfg.CatchUpRate = c.JournalBudget, c.DiskReserve, c.ReplaceAfter, c.CatchUpRate
	cfg.LazyJournal = c.LazyJournal
	cfg.SpreadLeaders = c.Leaders == "spread"
	cfg.KeepSlowBrokers = c.AvoidSlowBrokers == "off"
	cfg.NoAutoBalance = c.AutoRebalance == "off"
	for _, j := range c.Join {
		if host, port, err := net.SplitHostPort(j); err != nil || host == "" || port == "" {
			return cfg, fmt.Errorf("--join %s: want HOST:PORT, the gossip port of another node", j)
		}
	}
	if _, _, err := net.SplitHostPort(c.Advertise); err == nil {
		return cfg, fmt.Errorf("--advertise %s: want a host without a port; the ports are those that the node listens on", c.Advertise)
	}
	cfg.KeepDeleted, cfg.AcknowledgeTwo = c.KeepDeleted, c.Acknowledge == "two"
	if len(c.Join) == 0 && c.BootstrapExpect == 0 {
		if _, err := os.Stat(c.DataDir); errors.Is(err, os.ErrNotExist) {
			return cfg, cli.Usagef("a new node needs --join (to find the others), --bootstrap-expect (to form a cluster), or both; " +
				"on one machine, try 'shardstream playground'")
		}
	}
	return cfg, nil
}

// checkDataDir refuses a path that can't become a directory.
func checkDataDir(dir string) error {
	info, err := os.Stat(dir)
	isFile := err == nil && !info.IsDir()
	if isFile || errors.Is(err, syscall.ENOTDIR) {
		return fmt.Errorf("--data-dir %s: a file is in the way: name a directory, or a path where one can be created", dir)
	}
	return nil
}

// secure sets the certificates and gossip keys in cfg, and refuses ports that anyone could use.
func (c *BrokerCmd) secure(e *cli.Env, cfg *broker.Config) (err error) {
	if c.Certs == "" && c.TLSMode != mtls.Require {
		return cli.Usagef("--tls-mode %s needs --certs", c.TLSMode)
	}
	if cfg.TLS, err = c.identity(e, mtls.Broker, c.TLSMode); err != nil {
		return err
	}
	if cfg.TLS.Mode() != mtls.Require {
		remedy := "add --certs DIR ('shardstream certs --help' shows how), listen on 127.0.0.1"
		if cfg.TLS != nil {
			remedy = "use --tls-mode require"
		}
		for _, port := range [][2]string{{"--grpc-listen", c.GRPCListen}, {"--raft-listen", c.RaftListen}, {"--gossip-listen", c.GossipListen}} {
			if err := c.checkOpenPort(e, port[0], port[1], remedy); err != nil {
				return err
			}
		}
		// Even a loopback port would let local users bypass the gateway's access keys.
		if c.GatewayListen != "" && c.Auth != "none" && !c.Insecure {
			return cli.Usagef("--grpc-listen %s would let every user of this machine read all records without an access key: "+
				"use --certs DIR with --tls-mode require, or accept that with --insecure", c.GRPCListen)
		}
	}
	// --gossip-key-file always requires encryption, so a cluster that had it before its move to TLS keeps its gossip encrypted.
	// The key in --certs is new to such a move, so it is phased in with --tls-mode.
	path, mode := c.GossipKeyFile, mtls.Require
	if path == "" && c.Certs == "" {
		return nil
	} else if path == "" {
		path, mode = filepath.Join(c.Certs, mtls.GossipFile), c.TLSMode
	}
	keys, err := member.OpenKeys(path, mode)
	if err != nil {
		return cli.Usagef("all brokers need the same gossip key in %s: %w", path, err)
	}
	cfg.GossipKeys = keys
	e.Metrics.MustRegister(staleGauge("gossip", keys.Stale))
	e.Background(func(ctx context.Context) { keys.Watch(ctx, e.Log) })
	return nil
}

// advertisedAddress returns the address at which other nodes reach the admin port, or "" if the host
// is unknown.
func advertisedAddress(host string, a net.Addr) string {
	t, ok := a.(*net.TCPAddr)
	switch {
	case !ok:
		return ""
	case host != "":
		return net.JoinHostPort(host, strconv.Itoa(t.Port))
	case t.IP.IsUnspecified():
		return ""
	}
	return t.String()
}

// acknowledgeFlag is a flag of broker and playground.
type acknowledgeFlag struct {
	Acknowledge string `enum:"all,two" default:"all" help:"Which disks a put waits for: all in-sync replicas, or any two of three. With two, a slow disk delays no put, but one broker alone can't take over a shard, and the loss of two disks at once can cost the newest records. Give all brokers the same value."`
}

// storageFlags are the flags that dev and broker share for their storage.
type storageFlags struct {
	accountFlag `group:"Streams and queues:"`

	HoldUpgrade bool `help:"Store everything as the previous release does, so that you can roll back to it. The upgrade stays unfinalized, and new features stay off, until 'shardstream cluster upgrade finish'. Give all brokers the same value."`

	ShardLimits   string        `enum:"aws,off" default:"off" group:"For tests:" help:"Enforce AWS's limits per shard and second (aws): 1 MiB and 1,000 records written, 2 MiB read, five calls of GetRecords and of GetShardIterator. The shard leader counts the traffic of all gateways. Give all brokers the same value."`
	TailCache     int64         `default:"67108864" placeholder:"BYTES" want:"at least 0" help:"Memory for recent records (${default})."`
	DiskHighWater int           `default:"80" placeholder:"PERCENT" want:"20 to 90" help:"Disk usage, from 20 to 90, above which archived records leave the disk early, and shards go to other brokers. Give all brokers the same value (${default})."`
	ScrubInterval time.Duration `default:"168h" want:"at least 0s" help:"How often the node reads and verifies all stored records. The node spreads the reads over this time, across restarts."`

	Archive              string `placeholder:"LOCATION" group:"Archive:" help:"Tiered storage: move older records to s3://BUCKET/PREFIX, or to a directory that all brokers share. S3 takes its credentials and region from the AWS environment variables and profiles. Give all brokers the same value. Off when empty."`
	connect.ArchiveFlags `group:"Archive:"`
	ArchiveAfter         time.Duration `default:"24h" placeholder:"TIME" group:"Archive:" help:"How long records stay on the brokers' disks with --archive. Streams whose retention is not longer are not archived (${default})."`
	ArchiveCache         int64         `default:"268435456" placeholder:"BYTES" group:"Archive:" help:"Memory for readers of archived records. Each shard that is being read needs 8 MiB here or in --archive-disk-cache (${default})."`

	ArchiveDiskCache int64 `default:"68719476736" placeholder:"BYTES" want:"at least 0" group:"Archive:" help:"Disk space for readers of archived records that do not fit into --archive-cache. It takes at most half of the free space, and shrinks as the disk fills. 0 turns it off (${default})."`

	ArchiveWhenFull bool `group:"Archive:" help:"Above --disk-high-water, also archive the streams that --archive-after leaves out. Give all brokers the same value."`

	OnDemand onDemandFlags `group:"Streams and queues:" embed:"" prefix:"on-demand-"`

	memoryLimit, dedupMemory int64 // see fitMemory
}

func (f *storageFlags) config(e *cli.Env) (broker.Config, error) {
	o := f.OnDemand
	cfg := broker.Config{
		ShardLimits: f.ShardLimits == "aws", TailCache: f.TailCache, ScrubInterval: f.ScrubInterval,
		OnDemand: ondemand.Rules{SplitRate: o.SplitRate, MaxShards: o.MaxShards, PeakWindow: o.PeakWindow, Quiet: o.Quiet, Interval: o.Interval},
		Version:  e.Build.Short(), Logger: e.Log, Account: f.AccountID, HoldUpgrade: f.HoldUpgrade,
		HighWater: float64(f.DiskHighWater) / 100, MemoryLimit: f.memoryLimit, DedupMemory: f.dedupMemory, ArchiveDiskCache: f.ArchiveDiskCache,
	}
	if err := cli.CheckAccount(f.AccountID); err != nil {
		return cfg, err
	}
	if err := cfg.OnDemand.Validate(); err != nil {
		return cfg, fmt.Errorf("--on-demand-%w", err)
	}
	var err error
	cfg.Archive, err = f.archive(e.Log)
	return cfg, err
}

func (f *storageFlags) archive(logger *slog.Logger) (cfg archive.Config, err error) {
	switch {
	case f.Archive == "" && f.ArchiveEndpoint != "":
		return cfg, errors.New("--archive-endpoint needs --archive s3://BUCKET/PREFIX")
	case f.Archive == "" && f.ArchiveWhenFull:
		return cfg, cli.Usagef("--archive-when-full needs --archive")
	case f.Archive == "":
		return cfg, nil
	case f.ArchiveAfter <= 0:
		return cfg, fmt.Errorf("--archive-after %v: want a time above zero, such as 24h", f.ArchiveAfter)
	case f.ArchiveCache < memplan.MinArchiveCache:
		return cfg, fmt.Errorf("--archive-cache %s: want at least 32MiB", values.FormatSize(f.ArchiveCache))
	case f.ArchiveAfter < stream.RepeatWindow:
		logger.Warn("--archive-after is below 2m, so a put that is retried across a restart or a reshard can be stored twice")
	}
	cfg = archive.Config{Location: f.Archive, After: f.ArchiveAfter, WhenFull: f.ArchiveWhenFull, CacheBytes: f.ArchiveCache}
	if cfg.Bucket, err = f.OpenArchive(context.Background(), f.Archive); err != nil {
		return cfg, cli.Usagef("--archive: %w", err)
	}
	return cfg, nil
}

// onDemandFlags control how on-demand streams scale. The raft leader applies its own values, so all
// brokers should have the same flags.
type onDemandFlags struct {
	SplitRate  int64         `default:"500000" placeholder:"BYTES" help:"Bytes per second above which a shard of an on-demand stream is split. A record counts as at least 1,000 bytes. A stream gets one shard per split rate in its peak, which leaves room for twice the peak (${default})."`
	MaxShards  int           `default:"200" placeholder:"N" help:"Maximum number of shards of an on-demand stream (${default})."`
	PeakWindow time.Duration `default:"720h" help:"How long an on-demand stream keeps the shards that it needed at its peak (${default})."`
	Quiet      time.Duration `default:"24h" help:"How long two neighbouring shards must each stay below a quarter of the split rate before they are merged (${default})."`
	Interval   time.Duration `default:"1m" help:"Interval over which the load of on-demand streams is averaged. A shard is split after five busy intervals, and a stream at most doubles in one (${default})."`
}

// accountFlag belongs to the commands that can create a cluster.
type accountFlag struct {
	AccountID string `name:"account-id" placeholder:"DIGITS" help:"AWS account in the ARNs of a new cluster: 12 digits. It can't change later. Give all brokers the same value (default: 000000000000)."`
}
