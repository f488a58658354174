package broker

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"shardstream/admin/support"
	"shardstream/broker/membership/link"
	"shardstream/broker/membership/load"
	"shardstream/broker/membership/member"
	"shardstream/broker/replication/archive"
	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/internal/mtls"
	"shardstream/internal/tcp"
	"shardstream/internal/tracing"
	"shardstream/placement"
	"shardstream/placement/ondemand"
	"shardstream/stream"
)

// Config configures a Broker. Only DataDir is required. Unless Lone is set, the listeners for gRPC,
// raft and gossip are required too.
type Config struct {
	DataDir string
	// NodeID is the node's id. If it is empty, the node keeps the id in its data directory.
	// A new directory gets DefaultNodeID, which is the hostname by default.
	NodeID        stream.NodeID
	DefaultNodeID stream.NodeID
	Zone          string

	// Lone makes this node a cluster of its own. It is the only raft voter, nobody can join it, and
	// it does not listen for raft or gossip.
	Lone bool
	// Erase makes Open delete all metadata and records of a lone node first.
	Erase bool
	// Ephemeral means that no later process opens DataDir, so a lone node does not sync raft's log. It still
	// syncs each put, so that its speed is that of a real node.
	Ephemeral bool
	// LazyJournal suits a node that often starts empty and stores little. See recordlog.Config.Lazy.
	LazyJournal bool

	// GRPCListener serves Data and Cluster to other processes. Without it, only this
	// process can call them. The broker closes it.
	GRPCListener net.Listener
	RaftListener net.Listener // raft's traffic between brokers. The broker closes it
	GossipBind   string       // HOST:PORT, for gossip by TCP and UDP

	// OperatorToken makes a lone node refuse the gRPC calls that lack it. See package operatortoken.
	OperatorToken string

	// Advertise is the host at which other nodes and gateways reach this node, without a
	// port. If it is empty, package advertise chooses an address.
	Advertise   string
	HTTPAddress string // HOST:PORT of the admin port, for other nodes; empty if there is none

	// Join lists gossip addresses of other nodes, HOST:PORT. The node tries all addresses of a DNS
	// name, and resolves the name again until a node answers.
	Join []string
	// BootstrapExpect is how many nodes form a new cluster together if there is none. With
	// 0, this node only joins an existing cluster.
	BootstrapExpect int
	// Account is the account of a new cluster, 12 digits. A node that has an Account refuses to start in a
	// cluster of another account. With "", a new cluster gets defaultAccount.
	Account string

	TLS        *mtls.Identity // nil: anyone may call this node
	GossipKeys *member.Keys   // nil: gossip is not encrypted

	// Shaper lets the playground break gossip and outgoing connections. The caller wraps the two
	// listeners. Shaper is nil in production.
	Shaper *tcp.Shaper

	// ReplaceAfter is how long a broker must be dead before its replicas are copied to
	// other brokers. It only matters while this node is the controller. Default 10 min.
	ReplaceAfter time.Duration
	// SpreadLeaders keeps leaderships evenly spread at any load. It only matters while this node is the controller.
	SpreadLeaders bool
	// MemoryLimit is the bytes that the broker may use, or 0. It sizes the budget for reads.
	MemoryLimit int64
	// DedupMemory is the bytes for recognising retries of puts. The default is that of a broker without a memory limit.
	DedupMemory int64
	// KeepSlowBrokers turns off the detection of brokers that are far slower than their peers.
	KeepSlowBrokers bool
	// HighWater is the share of its capacity above which a disk sheds load. The default is placement.DefaultHighWater.
	HighWater float64
	// NoAutoBalance keeps shards on a disk above HighWater. It only matters while this node is the controller.
	NoAutoBalance bool
	// KeepDeleted is how long an operator can bring a deleted stream back. The value of the
	// controller at the time of the deletion counts. With 0, brokers delete the records at once.
	KeepDeleted time.Duration

	// ShardLimits applies Kinesis's limits to the shards that this node leads. All nodes
	// should have the same value.
	ShardLimits bool
	// AcknowledgeTwo lets the shards that this node leads commit on any two of three disks.
	AcknowledgeTwo bool
	OnDemand       ondemand.Rules // for scaling on-demand streams while this node is the controller

	// HoldUpgrade keeps the stored forms of the previous release, until an operator finishes the update.
	HoldUpgrade bool

	Archive          archive.Config
	ArchiveDiskCache int64 // the most bytes of temporary files for readers of the archive

	JournalBudget int64         // bytes of journal before a checkpoint; default 2 GiB
	TailCache     int64         // bytes of recent batches in memory; default 64 MiB
	DiskReserve   int64         // the node refuses puts if fewer bytes are free; default 512 MiB
	CatchUpRate   int64         // bytes per second for replicas that are behind; default 64 MiB
	ScrubInterval time.Duration // how often the node reads and verifies all segments; 0 is never

	Version    string // the program's version, for status output
	Logger     *slog.Logger
	Registerer prometheus.Registerer
	Support    *support.Source // describes this process for support bundles
	Tracer     *tracing.Tracer // nil if traces are off

	// Only tests set these fields.
	dial      link.Dialer          // connects gRPC and raft to other brokers
	dialPlain link.Dialer          // dial without TLS; withDefaults sets it
	gossip    func(*member.Config) // changes the configuration of gossip
	recordsFS vfs.FS               // the record log's file system
	load      load.Sampler         // measures how busy the node is
	wall      func() int64         // returns the wall clock in Unix ms
}

func (c Config) withDefaults() (Config, error) {
	if c.DataDir == "" {
		return c, errors.New("no data directory")
	}
	if c.DefaultNodeID == "" {
		name, err := os.Hostname()
		if err != nil {
			return c, fmt.Errorf("can't find the hostname for a node id; set --node-id: %w", err)
		}
		c.DefaultNodeID = stream.NodeID(name)
	}
	c.JournalBudget = cmp.Or(c.JournalBudget, 2<<30)
	c.TailCache = cmp.Or(c.TailCache, 64<<20)
	c.HighWater = cmp.Or(c.HighWater, placement.DefaultHighWater)
	c.DiskReserve = cmp.Or(c.DiskReserve, 512<<20)
	c.CatchUpRate = cmp.Or(c.CatchUpRate, 64<<20)
	c.OnDemand = c.OnDemand.WithDefaults()
	if err := c.OnDemand.Validate(); err != nil {
		return c, fmt.Errorf("on-demand-%w", err)
	}
	if c.dial == nil {
		c.dial = c.Shaper.Dial
	}
	c.dialPlain, c.dial = c.dial, c.TLS.Dialer(c.dial)
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return c, nil
}

// validateCluster checks the fields that only a node with peers needs.
func (c Config) validateCluster() error {
	var errs []error
	if c.Erase {
		errs = append(errs, errors.New("only a lone node can be erased"))
	}
	if c.GRPCListener == nil || c.RaftListener == nil || c.GossipBind == "" {
		errs = append(errs, errors.New("a node with peers needs listeners for gRPC, raft and gossip"))
	}
	if c.BootstrapExpect < 0 {
		errs = append(errs, fmt.Errorf("--bootstrap-expect %d: want the number of nodes that form the cluster together, or 0 to join one", c.BootstrapExpect))
	}
	if err := errors.Join(errs...); err != nil {
		return stream.Errorf(stream.Invalid, "broker.Open", "%w", err)
	}
	return nil
}
