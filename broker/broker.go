// Package broker runs one storage node. It opens the data directory, finds the cluster,
// registers the node, and starts and stops the other parts, which are packages of their
// own. DESIGN.md lists them.
//
// A node leads a shard only in an epoch that it has never adopted before (I4, I6). So each
// start registers the node again, which increases the epochs of its shards.
package broker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"shardstream/broker/archive/spill"
	"shardstream/broker/ballast"
	"shardstream/broker/collectors"
	"shardstream/broker/controller"
	"shardstream/broker/datadir"
	"shardstream/broker/diskhealth"
	"shardstream/broker/founding"
	"shardstream/broker/gray"
	"shardstream/broker/identity"
	"shardstream/broker/leases"
	"shardstream/broker/link"
	"shardstream/broker/load"
	"shardstream/broker/member"
	"shardstream/broker/metacheck"
	"shardstream/broker/queues"
	"shardstream/broker/recall"
	"shardstream/broker/recordlog"
	"shardstream/broker/shards"
	"shardstream/broker/sizelimit"
	"shardstream/internal/openfiles"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/raftfsm"
	"shardstream/stream"
)

// These are the defaults of a new cluster. The quotas, which DescribeLimits shows, are high enough
// for normal use but stop a runaway loop.
const (
	defaultShardLimit    = 100_000
	defaultOnDemandLimit = 1_000
	defaultAccount       = "000000000000"
)

// Broker is a running node. Open starts it, and Close stops it.
type Broker struct {
	cfg        Config
	logger     *slog.Logger
	identity   identity.Identity
	records    *recordlog.Log
	syncs      *diskhealth.SyncTimes
	meta       *raftfsm.Node
	clock      *link.Clock
	conns      *link.Conns
	control    *link.Control
	host       *shards.Host
	data       *shards.Data
	queues     *queues.Service
	leases     *leases.Service
	cluster    *clusterService
	controller *controller.Service
	push       *shards.Replication
	probes     gray.Service
	recovery   *recoveryService
	grpc       *grpc.Server
	dir        *datadir.Dir
	promises   promiseGate

	// These are nil on a lone node.
	group    *member.Group
	founding *founding.Node
	recalls  *recall.Memory
	session  *link.Session
	comparer *metacheck.Comparer

	load     load.Meter // runs only on a node with peers
	watchdog *diskhealth.Watchdog
	stopping atomic.Bool   // set when the hand-over begins; beats report it
	ready    chan struct{} // closed when the node serves
	opened   time.Time     // when ready was closed
	caughtUp atomic.Bool
	stop     context.CancelFunc
	abort    context.CancelCauseFunc // ends a start that is still running
	stopped  chan struct{}           // closed when the node stops serving
	running  sync.WaitGroup
	failed   chan error // capacity 1; holds the first fatal error

	nothingForgotten atomic.Bool // see forgottenNote
}

// Open starts a node. It returns when the node serves all shards that it should serve. ctx
// limits only the start.
//
// Each step needs those before it: the lock and the identity, the record log, the cluster, the
// metadata, the registration, and the shards. A node with peers finds its cluster by gossip and
// gRPC. Until Open returns, its gRPC server only answers the calls in servedWhileStarting.
func Open(ctx context.Context, cfg Config) (b *Broker, err error) {
	if cfg, err = cfg.withDefaults(); err != nil {
		return nil, err
	}
	if !cfg.Lone {
		if err := cfg.validateCluster(); err != nil {
			return nil, err
		}
	}
	if err := datadir.MakeDir(cfg.DataDir); err != nil {
		return nil, fmt.Errorf("can't make the data directory: %w", err)
	}
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	running, cancel := context.WithCancel(context.Background())
	b = &Broker{
		cfg: cfg, logger: cfg.Logger, clock: link.NewClock(), conns: link.NewConns(cfg.dial), ready: make(chan struct{}),
		stop: cancel, stopped: make(chan struct{}), failed: make(chan error, 1),
	}
	b.syncs = diskhealth.NewSyncTimes()
	b.clock.Lone = cfg.Lone
	if cfg.wall != nil {
		b.clock.Wall = cfg.wall
	}
	b.data, b.cluster, b.push = &shards.Data{Stopped: b.stopped}, &clusterService{stopped: b.stopped, tls: cfg.TLS, version: cfg.Version, startedMs: time.Now().UnixMilli()}, &shards.Replication{}
	b.cluster.acknowledgeTwo, b.cluster.gossipKeys = cfg.AcknowledgeTwo, cfg.GossipKeys
	b.recovery = &recoveryService{dir: cfg.DataDir, fail: b.fail}
	b.controller = &controller.Service{Stopped: b.stopped, KeepDeleted: cfg.KeepDeleted}
	defer func() {
		if err != nil {
			select {
			case why := <-b.failed: // the cause of err
				err = why
			default:
			}
			b.shutDown(context.Background())
			b = nil
		}
	}()
	b.abort = abort
	if b.dir, err = datadir.Lock(cfg.DataDir); err != nil {
		return b, err
	}
	if b.identity, err = identity.Load(cfg.DataDir, cfg.NodeID, cfg.DefaultNodeID, cfg.Lone); err != nil {
		return b, err
	}
	if err := makePrivate(cfg.DataDir); err != nil {
		b.logger.Warn("other users of this machine may be able to read the records: chmod 700 the data directory", "error", err)
	}
	if err := b.erase(); err != nil {
		return b, fmt.Errorf("can't empty the data directory for a reset: %w", err)
	}
	if b.identity.Renewed {
		if err := b.finishRenewal(); err != nil {
			return b, fmt.Errorf("can't finish the start on a new disk id: %w", err)
		}
	}
	if err := b.refound(); err != nil {
		return b, fmt.Errorf("can't move this node to the recovered cluster: %w", err)
	}
	raftConfig, err := b.openStores(ctx)
	if err != nil {
		return b, err
	}
	if err := b.dir.Settle(); err != nil {
		return b, err
	}
	b.running.Go(func() { b.dir.Watch(running, b.fail) })
	if err := b.awaitMetadata(ctx, running, raftConfig); err != nil {
		return b, err
	}
	if err := b.checkMetadataAge(ctx); err != nil {
		return b, err
	}
	b.cluster.forgotten = b.forgottenNote
	if note := b.forgottenNote(); note != "" {
		b.logger.Error("this node has lost shards, because its metadata was older than its records; see `shardstream cluster status`", "list", note)
	}
	incarnation, err := b.register(ctx)
	if err != nil {
		return b, fmt.Errorf("can't register this node in the metadata: %w", err)
	}
	if err := b.openShards(ctx, running, incarnation); err != nil {
		return b, err
	}
	b.serve(running)
	b.logger.Info("broker is up", "node", b.identity.NodeID, "cluster", b.identity.ClusterID, "incarnation", incarnation)
	return b, nil
}

func (b *Broker) raftDir() string { return filepath.Join(b.cfg.DataDir, "raft") }

// openStores opens the record log and the metadata. A lone node opens them concurrently, to start
// faster. A node with peers must contact its peers in between.
func (b *Broker) openStores(ctx context.Context) (raftConfig raftfsm.Config, err error) {
	if b.cfg.Lone {
		if raftConfig, err = b.findPlace(ctx); err != nil {
			return raftConfig, err
		}
		var logErr, metaErr error
		var opening sync.WaitGroup
		opening.Go(func() { logErr = b.openRecords() })
		opening.Go(func() { metaErr = b.openMetadata(raftConfig) })
		opening.Wait()
		return raftConfig, errors.Join(logErr, metaErr)
	}
	if b.recalls, err = recall.Load(b.cfg.DataDir); errors.Is(err, stream.Corrupt) {
		b.logger.Warn("peers.json is damaged; the node reads its content from the metadata again", "damage", err)
	} else if err != nil {
		return raftConfig, err
	}
	if err := b.openRecords(); err != nil {
		return raftConfig, err
	}
	if raftConfig, err = b.findPlace(ctx); err != nil {
		return raftConfig, err
	}
	return raftConfig, b.openMetadata(raftConfig)
}

func (b *Broker) openRecords() (err error) {
	cfg := b.cfg
	replicated := !cfg.Lone && slices.ContainsFunc(b.recalls.Known(), func(node string) bool { return node != string(b.identity.NodeID) })
	mark, err := loadIncarnation(cfg.DataDir)
	if err != nil && !errors.Is(err, stream.Corrupt) { // findPlace and register handle damage
		return err
	}
	b.cfg.Archive.DiskCache = spill.Open(cfg.DataDir, cfg.ArchiveDiskCache, cfg.DiskReserve, b.logger)
	b.records, err = recordlog.Open(recordlog.Config{
		Dir: cfg.DataDir, FS: cfg.recordsFS, JournalBudget: cfg.JournalBudget, TailCache: cfg.TailCache,
		DiskReserve: cfg.DiskReserve, ScrubInterval: cfg.ScrubInterval, Logger: cfg.Logger, OnFatal: b.fail,
		OnSync: b.syncs.ObserveJournal, BeforeCompressed: b.formatRaiser(), Lazy: cfg.LazyJournal, Borrowed: b.cfg.Archive.DiskCache.BytesOn,
		MaxOpenFiles: min(1024, openfiles.Limit()/4), // a gateway in this process may take half of the limit
		// With a new log, the registration would declare all replicas lost, and nobody has a copy.
		Replicated: replicated, MustExist: !replicated && mark.Confirmed > 0,
	})
	if err != nil {
		return fmt.Errorf("can't open the record log: %w", err)
	}
	b.reportRecovery()
	return nil
}

func (b *Broker) openMetadata(raftConfig raftfsm.Config) (err error) {
	raftConfig.Spend = ballast.For(b.cfg.DataDir, "raft").Spend
	if b.meta, err = raftfsm.Open(raftConfig); err != nil {
		return fmt.Errorf("can't open the metadata: %w", err)
	}
	b.recovery.meta.Store(b.meta)
	b.clock.Metadata = func() (int64, bool) { return link.TimeOf(b.meta.State()) }
	return nil
}

// awaitMetadata waits until raft has a leader and the cluster's metadata exists.
func (b *Broker) awaitMetadata(ctx, running context.Context, raftConfig raftfsm.Config) error {
	b.control = &link.Control{
		Node: string(b.identity.NodeID), ClusterID: func() string { return b.identity.ClusterID }, Meta: b.meta, Clock: b.clock, Conns: b.conns,
		Address: b.grpcAddressOf, Here: b.controller,
	}
	b.controller.Control = b.control
	if b.group != nil {
		b.controller.Servers = b.meta
		b.running.Go(func() { b.endWhenRemoved(running, b.group) })
	}
	if b.founding != nil {
		if err := b.founding.Formed(b.identity.ClusterID); err != nil {
			return err
		}
	}
	if err := b.meta.WaitLeader(ctx); err != nil {
		return fmt.Errorf("raft has no leader: %w", err)
	}
	if err := b.initCluster(ctx); err != nil {
		return err
	}
	if b.founding != nil {
		return b.founding.Joined()
	}
	return nil
}

// grpcAddressOf returns another broker's gRPC address. It prefers the address in gossip,
// because a broker that has just restarted with a new address may not be registered yet.
func (b *Broker) grpcAddressOf(node string) string {
	if b.group != nil {
		for _, m := range b.group.Members() {
			if string(m.NodeID) == node && m.State == member.Alive && m.GRPC != "" && m.ClusterID == b.identity.ClusterID {
				return m.GRPC
			}
		}
	}
	return b.meta.State().Broker(node).GetGrpcAddress()
}

func (b *Broker) addresses() (grpcAddress, raftAddress, gossipAddress string) {
	if b.group == nil {
		if b.cfg.GRPCListener != nil {
			grpcAddress = b.cfg.GRPCListener.Addr().String()
		}
		return grpcAddress, "", ""
	}
	self := b.group.Self()
	return self.GRPC, self.Raft, self.Gossip
}

func (b *Broker) openShards(ctx, running context.Context, incarnation uint64) error {
	b.watchdog = &diskhealth.Watchdog{
		Fail:       b.fail,
		StalledFor: func() time.Duration { return max(b.records.Stalled(), b.meta.StoreStalled()) },
	}
	cfg := shards.Config{
		Control: b.control, Incarnation: incarnation, Records: b.records, ShardLimits: b.cfg.ShardLimits, CatchUpRate: b.cfg.CatchUpRate,
		AcknowledgeTwo: b.cfg.AcknowledgeTwo, HighWater: b.cfg.HighWater, ReadMemory: min(b.cfg.MemoryLimit/8, shards.DefaultReadMemory),
		LoadsEvery: b.cfg.OnDemand.Interval / controller.ReportsPerInterval, Archive: b.cfg.Archive, Logger: b.logger,
	}
	if b.group != nil {
		b.session = link.NewSession(link.SessionConfig{
			Control: b.control, Incarnation: incarnation, ReportsDisk: true,
			Health: func() link.Health {
				return link.Health{
					Stalled: b.watchdog.Stalled(), Full: b.records.DiskFull(), Crowded: b.records.Crowded(), Stopping: b.stopping.Load(),
					Slow: b.host.Gray().IsSlow(b.identity.NodeID),
				}
			},
			Frame:         func() uint64 { _, frame := b.records.Position(); return frame },
			Load:          b.load.Report,
			LeaderSuspect: b.meta.LeaderSuspect, Superseded: b.fail, Logger: b.logger,
		})
		cfg.Answered = b.session.SinceAnswered
		b.comparer = metacheck.NewComparer(b.meta, b.control, b.cfg.Version, b.logger)
		b.controller.DigestAt, b.cluster.comparer = b.comparer.DigestAt, b.comparer
	}
	var err error
	if b.host, err = shards.Open(ctx, running, cfg); err != nil {
		return fmt.Errorf("can't serve the shards of this node: %w", err)
	}
	b.probes.Brokers, b.probes.Detector = gray.Brokers{Control: b.control}, b.host.Gray()
	relay := &b.cluster.relay
	relay.Brokers = func() []*pb.Broker { return b.meta.State().Brokers() }
	relay.Dial, relay.Life, relay.Running = b.cfg.dialPlain, running, &b.running
	b.queues = queues.New(b.host, b.control, b.logger)
	b.leases = leases.New(b.host, b.control, b.logger)
	b.data.Host, b.data.Queues, b.data.Leases, b.push.Host = b.host, b.queues, b.leases, b.host
	b.cluster.meta, b.cluster.control, b.cluster.records, b.cluster.host = b.meta, b.control, b.records, b.host
	b.cluster.syncs, b.cluster.placement = b.syncs, b.controller.Placement
	b.cluster.answered, b.cluster.incarnation, b.cluster.stalled = cfg.Answered, incarnation, b.watchdog.Stalled
	if b.group != nil {
		b.cluster.votersWait, b.cluster.leaders = b.controller.VotersWait, b.controller.Leaders
		b.cluster.members = func() []*pb.Member { return memberMessages(b.group.Members()) }
	}
	return nil
}

// serve starts the background goroutines and marks the node ready.
func (b *Broker) serve(running context.Context) {
	trusted := running // ends if this node's metadata is wrong
	if b.group != nil {
		var distrust context.CancelFunc
		trusted, distrust = context.WithCancel(running)
		b.running.Go(func() { b.comparer.Run(running, distrust) })
		b.running.Go(func() { b.session.Run(trusted) })
		b.running.Go(func() { b.load.Run(running, b.cfg.load) })
		b.running.Go(func() { b.detectSlowBrokers(trusted) })
		b.running.Go(func() { b.recalls.Run(running, b.meta, b.fail) })
	}
	if b.cfg.Registerer != nil {
		lags := &b.cluster.lags
		lags.Leads, lags.Cluster = b.meta.IsLeader, b.lagCluster()
		b.cfg.Registerer.MustRegister(
			collector{b},
			collectors.Channels{Node: b.identity.NodeID, State: b.meta.State, Clock: b.clock, Progress: b.data.Progress},
			collectors.Backups{State: b.meta.State, Clock: b.clock},
			b.queues, b.leases, b.host.Archive, lags, b.syncs.Histogram(), b.comparer.Gauge(),
		)
		b.running.Go(func() { lags.Run(running) })
	}
	b.running.Go(func() { b.watchdog.Run(running) })
	if !b.cfg.Ephemeral {
		b.running.Go(func() { ballast.Keep(running, b.cfg.DataDir, b.cfg.DiskReserve, b.logger) })
	}
	b.running.Go(func() { b.host.Run(running) })
	b.running.Go(func() { b.queues.Run(running) })
	b.running.Go(func() { b.leases.Run(running) })
	b.running.Go(func() { b.sweepMappings(trusted) })
	limits := &sizelimit.Keeper{Control: b.control, Cluster: b.lagCluster(), Logger: b.logger}
	b.running.Go(func() { limits.Run(trusted) })
	controls := controller.Config{
		ReplaceAfter: b.cfg.ReplaceAfter, SpreadLeaders: b.cfg.SpreadLeaders, OnDemand: b.cfg.OnDemand, Holds: b.host.Holds, Logger: b.logger,
		HighWater: b.cfg.HighWater, AutoBalance: !b.cfg.NoAutoBalance,
	}
	if b.session != nil {
		controls.Lag = b.session.Lag
	}
	b.running.Go(func() {
		b.controller.Lead(trusted, controls)
	})
	if b.cfg.Lone && b.cfg.GRPCListener != nil {
		b.serveGRPC(b.cfg.GRPCListener)
	}
	b.opened = time.Now()
	close(b.ready)
}

func (b *Broker) detectSlowBrokers(ctx context.Context) {
	if b.cfg.KeepSlowBrokers {
		return
	}
	resign := func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, handOverPatience)
		defer cancel()
		if b.meta.IsLeader() {
			_ = b.meta.TransferLeadership(ctx) // the detector calls again
		}
	}
	b.host.Gray().Run(ctx, gray.Config{
		Node: b.identity.NodeID, Network: b.probes.Brokers, Sent: b.load.Sent, Lag: b.session.Lag, Resign: resign, Logger: b.logger,
	})
}

func (b *Broker) reportRecovery() {
	r := b.records.Recovery()
	if r.TornBytes > 0 {
		b.logger.Warn("removed an unfinished write from the journal's end; it was never acknowledged, unless the disk damaged it", "bytes", r.TornBytes)
	}
	for _, d := range b.records.Damage() {
		b.logger.Error("stored records are damaged, so their shard is offline; see `shardstream cluster recover`",
			"shard", d.Key.Shard, "offsets", d.Range.String(), "file", d.File, "position", d.Pos, "reason", d.Reason)
	}
}

// fail records an error after which the process must end (I15). Only the first error counts. fail
// also aborts a start that is still running.
func (b *Broker) fail(err error) {
	select {
	case b.failed <- err:
		b.logger.Error("this node must stop", "error", err)
		b.abort(err)
	default:
	}
}

// Failed returns a channel that gets the error after which the process must end. It is
// never closed.
func (b *Broker) Failed() <-chan error { return b.failed }

func (b *Broker) NodeID() stream.NodeID { return b.identity.NodeID }

// Account returns the AWS account of the node's cluster.
func (b *Broker) Account() string { return b.meta.State().Cluster().GetAccountId() }

// Data returns a client that calls this node's Data service directly.
func (b *Broker) Data() pb.DataClient { return b.data.Client() }

// Cluster returns a client that calls this node's Cluster service directly.
func (b *Broker) Cluster() pb.ClusterClient { return inProcessCluster{b.cluster} }

// EnsureStream creates a provisioned stream if no stream has this name. It returns when the
// stream is ACTIVE and this node serves the shards that it leads.
func (b *Broker) EnsureStream(ctx context.Context, name string, shards uint32) error {
	response, err := b.cluster.Propose(ctx, &pb.ProposeRequest{Command: &pb.Command{Op: &pb.Command_CreateStream{CreateStream: &pb.CreateStream{
		Name: name, ShardCount: shards, Mode: pb.StreamMode_STREAM_MODE_PROVISIONED,
	}}}})
	if err != nil {
		return err
	}
	if e := response.Result.Error; e != pb.ErrorKind_ERROR_KIND_NONE && e != pb.ErrorKind_ERROR_KIND_ALREADY_EXISTS {
		return errors.New(response.Result.Detail)
	}
	for {
		state, changed := b.meta.Watch()
		switch s := state.StreamByName(name); {
		case s == nil || metadata.IsDeleted(s):
			return stream.Errorf(stream.WrongState, "broker.EnsureStream", "stream %s is being deleted", name)
		case s.Status == pb.StreamStatus_STREAM_STATUS_ACTIVE:
			return b.host.AwaitServed(ctx, s.Id)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// replacesVoter reports whether raft is still replacing the vote of a previous disk of this node.
// That disk first loses its vote, which leaves an even number of voters. Then this server or
// another one gets a vote.
//
// If this server votes and the number is even, another broker's vote is missing. That broker may be down
// for a long time, so this is no reason to wait. But with only two voters, no broker may be restarted.
func replacesVoter(servers []raftfsm.Server, self string) bool {
	voters, votes := 0, false
	for _, s := range servers {
		if !s.Voter {
			continue
		}
		if voters++; s.NodeID == raftfsm.NodeOf(self) && s.ID != self {
			return true
		}
		votes = votes || s.ID == self
	}
	return voters == 2 || !votes && voters%2 == 0
}
