package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"shardstream/admin/avoided"
	"shardstream/broker/consumers/leases"
	"shardstream/broker/consumers/queues"
	"shardstream/broker/control/autoupgrade"
	"shardstream/broker/control/controller"
	"shardstream/broker/control/metacheck"
	"shardstream/broker/control/recall"
	"shardstream/broker/control/replaced"
	"shardstream/broker/membership/link"
	"shardstream/broker/replication/archive/spill"
	"shardstream/broker/replication/gray"
	"shardstream/broker/replication/shards"
	"shardstream/broker/storage/ballast"
	"shardstream/broker/storage/datadir"
	"shardstream/broker/storage/diskhealth"
	"shardstream/broker/storage/identity"
	"shardstream/broker/storage/recordlog"
	"shardstream/internal/memplan"
	"shardstream/internal/netpath"
	"shardstream/internal/openfiles"
	"shardstream/internal/usage"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/raftfsm"
	"shardstream/stream"
)

// Open starts a node. It returns when the node serves all shards that it should serve. ctx
// limits only the start.
//
// Each step needs those before it: the lock and the identity, the record log, the cluster, the
// metadata, the registration, and the shards. A node with peers finds its cluster by gossip and
// gRPC. Until Open returns, its gRPC server only answers the calls in servedWhileStarting.
func Open(ctx context.Context, cfg Config) (*Broker, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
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
	running, stop := context.WithCancel(context.Background())
	b := newBroker(cfg, abort, stop)
	if err := b.start(ctx, running); err != nil {
		select {
		case err = <-b.failed: // the cause of the start's error
		default:
		}
		b.shutDown(context.Background())
		return nil, err
	}
	return b, nil
}

// newBroker returns a node that has opened and started nothing yet.
func newBroker(cfg Config, abort context.CancelCauseFunc, stop context.CancelFunc) *Broker {
	b := &Broker{
		cfg: cfg, logger: cfg.Logger,
		clock: link.NewClock(), conns: link.NewConns(cfg.dial), syncs: diskhealth.NewSyncTimes(),
		abort: abort, stop: stop,
		ready: make(chan struct{}), stopped: make(chan struct{}), failed: make(chan error, 1),
	}
	b.clock.Lone = cfg.Lone
	if cfg.wall != nil {
		b.clock.Wall = cfg.wall
	}
	b.data = &shards.Data{Stopped: b.stopped, Usage: usage.NewTotals(), Load: &b.load}
	b.push = &shards.Replication{}
	b.cluster = &clusterService{Broker: b, startedMs: time.Now().UnixMilli()}
	b.recovery = &recoveryService{dir: cfg.DataDir, fail: b.fail}
	b.controller = &controller.Service{Stopped: b.stopped, KeepDeleted: cfg.KeepDeleted, Data: b.dataOf}
	return b
}

// start runs the steps of Open. ctx limits the start, and running ends when the node stops.
func (b *Broker) start(ctx, running context.Context) error {
	if err := b.claimDataDir(); err != nil {
		return err
	}
	if err := b.finishPendingChanges(); err != nil {
		return err
	}
	if err := b.checkStoredLevel(ctx); err != nil {
		return err
	}
	if err := b.openStores(ctx); err != nil {
		return err
	}
	if err := b.watchDataDir(running); err != nil {
		return err
	}
	if err := b.awaitMetadata(ctx, running); err != nil {
		return err
	}
	if err := b.checkMetadataAge(ctx); err != nil {
		return err
	}
	b.reportForgottenShards()
	incarnation, err := b.register(ctx)
	if err != nil {
		return fmt.Errorf("can't register this node in the metadata: %w", err)
	}
	if err := b.identity.RaiseFormat(b.cfg.DataDir, identity.NewestFormat); err != nil {
		return fmt.Errorf("can't save the data directory's new format: %w", err)
	}
	if err := b.openShards(ctx, running, incarnation); err != nil {
		return err
	}
	b.serve(running)
	b.finishUpgrade(ctx, running)
	b.logger.Info("broker is up", "node", b.identity.NodeID, "cluster", b.identity.ClusterID, "incarnation", incarnation)
	return nil
}

// claimDataDir locks the data directory, reads or creates its identity, and closes it to other users.
func (b *Broker) claimDataDir() (err error) {
	cfg := b.cfg
	if b.dir, err = datadir.Lock(cfg.DataDir); err != nil {
		return err
	}
	if b.identity, err = identity.Load(cfg.DataDir, cfg.NodeID, cfg.DefaultNodeID, cfg.Lone); err != nil {
		return err
	}
	if err := makePrivate(cfg.DataDir); err != nil {
		b.logger.Warn("other users of this machine may be able to read the records: chmod 700 the data directory", "error", err)
	}
	return nil
}

// finishPendingChanges carries out a reset, a renewal of the disk or a move to a successor, if one is due or
// was interrupted. They replace files, so they run before any store is open.
func (b *Broker) finishPendingChanges() error {
	if err := b.erase(); err != nil {
		return fmt.Errorf("can't empty the data directory for a reset: %w", err)
	}
	if b.identity.Renewed {
		if err := b.finishRenewal(); err != nil {
			return fmt.Errorf("can't finish the start on a new disk id: %w", err)
		}
	}
	if err := b.moveToSuccessor(); err != nil {
		return fmt.Errorf("can't move this node to the recovered cluster: %w", err)
	}
	return nil
}

// watchDataDir stops the node if the files of the open stores leave their place (I28).
func (b *Broker) watchDataDir(running context.Context) error {
	if err := b.dir.Settle(); err != nil {
		return err
	}
	b.running.Go(func() { b.dir.Watch(running, b.fail) })
	return nil
}

func (b *Broker) reportForgottenShards() {
	if note := b.forgottenNote(); note != "" {
		b.logger.Error("this node has lost shards, because its metadata was older than its records; see `shardstream cluster status`", "list", note)
	}
}

// openStores opens the record log and the metadata. A lone node, which can have no peers, opens them
// concurrently to start faster. A node with peers must contact its peers in between.
func (b *Broker) openStores(ctx context.Context) (err error) {
	if b.cfg.Lone {
		raftConfig, err := b.findCluster(ctx)
		if err != nil {
			return err
		}
		var logErr, metaErr error
		var opening sync.WaitGroup
		opening.Go(func() { logErr = b.openRecords() })
		opening.Go(func() { metaErr = b.openMetadata(raftConfig) })
		opening.Wait()
		return errors.Join(logErr, metaErr)
	}
	if b.recalls, err = recall.Load(b.cfg.DataDir); errors.Is(err, stream.Corrupt) {
		b.logger.Warn("peers.json is corrupt; the node reads its content from the metadata again", "damage", err)
	} else if err != nil {
		return err
	}
	if err := b.openRecords(); err != nil {
		return err
	}
	raftConfig, err := b.findCluster(ctx)
	if err != nil {
		return err
	}
	return b.openMetadata(raftConfig)
}

func (b *Broker) openRecords() (err error) {
	cfg := b.cfg
	isPeer := func(node string) bool { return node != string(b.identity.NodeID) }
	replicated := !cfg.Lone && slices.ContainsFunc(b.recalls.Known(), isPeer)
	mark, err := loadIncarnation(cfg.DataDir)
	if err != nil && !errors.Is(err, stream.Corrupt) { // findCluster and register handle damage
		return err
	}
	b.cfg.Archive.DiskCache = spill.Open(cfg.DataDir, cfg.ArchiveDiskCache, cfg.DiskReserve, b.logger)
	b.records, err = recordlog.Open(recordlog.Config{
		Dir: cfg.DataDir, FS: cfg.recordsFS, JournalBudget: cfg.JournalBudget, TailCache: cfg.TailCache,
		DiskReserve: cfg.DiskReserve, ScrubInterval: cfg.ScrubInterval, Logger: cfg.Logger, OnFatal: b.fail,
		OnSync: b.observeJournal, Lazy: cfg.LazyJournal, Borrowed: b.cfg.Archive.DiskCache.BytesOn, HasSpareCPU: b.load.HasSpareCPU,
		MaxOpenFiles: min(1024, openfiles.Limit()/4), // a gateway in this process may take half of the limit
		// With a new log, the registration would declare all replicas lost, and nobody has a copy.
		Replicated: replicated, MustExist: !replicated && mark.Confirmed > 0,
	})
	if err != nil {
		return fmt.Errorf("can't open the record log: %w", err)
	}
	b.cfg.Archive.DiskCache.IO = b.records.IO()
	b.reportRecovery()
	return nil
}

func (b *Broker) openMetadata(raftConfig raftfsm.Config) (err error) {
	raftConfig.Spend = ballast.For(b.cfg.DataDir, "raft").Spend
	if b.meta, err = raftfsm.Open(raftConfig); err != nil {
		return fmt.Errorf("can't open the metadata: %w", err)
	}
	b.recovery.meta.Store(b.meta)
	b.clock.Metadata = func() int64 { return link.TimeOf(b.meta.State()) }
	return nil
}

// awaitMetadata waits until raft has a leader and the cluster's metadata exists.
func (b *Broker) awaitMetadata(ctx, running context.Context) error {
	b.control = &link.Control{
		Node: string(b.identity.NodeID), ClusterID: func() string { return b.identity.ClusterID },
		Meta: b.meta, Clock: b.clock, Conns: b.conns, Address: b.grpcAddressOf, Here: b.controller,
	}
	b.controller.Control = b.control
	b.replaced = &replaced.Keeper{
		Meta: b.meta, Cluster: b.lagCluster(), Propose: b.controller.Propose,
		KeepDeleted: b.cfg.KeepDeleted, Logger: b.logger,
	}
	b.controller.RestoreTables = b.replaced.RestoreTables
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

func (b *Broker) reportRecovery() {
	r := b.records.Recovery()
	if r.TornBytes > 0 {
		b.logger.Warn("removed an unfinished write from the journal's end; it was never acknowledged, unless the disk corrupted it", "bytes", r.TornBytes)
	}
	for _, d := range b.records.Corruption() {
		b.logger.Error("stored records are corrupt, so their shard is offline; see `shardstream cluster recover`",
			"shard", d.Key.Shard, "offsets", d.Range.String(), "file", d.File, "position", d.Pos, "reason", d.Reason)
	}
}

func (b *Broker) observeJournal(took time.Duration) {
	b.syncs.ObserveJournal(took)
	b.diskLoad.ObserveJournal(took)
}

// openShards opens this node's replicas, and the services that need them.
func (b *Broker) openShards(ctx, running context.Context, incarnation uint64) error {
	b.watchdog = &diskhealth.Watchdog{
		Fail: b.fail, Load: &b.diskLoad, Appended: b.records.AppendedBytes,
		StalledFor: func() time.Duration { return max(b.records.Stalled(), b.meta.StoreStalled()) },
	}
	cfg := shards.Config{
		Control:        b.control,
		Incarnation:    incarnation,
		Records:        b.records,
		ShardLimits:    b.cfg.ShardLimits,
		CatchUpRate:    b.cfg.CatchUpRate,
		AcknowledgeTwo: b.cfg.AcknowledgeTwo,
		HighWater:      b.cfg.HighWater,
		ReadMemory:     memplan.ForBroker(b.cfg.MemoryLimit).Reads,
		LoadsEvery:     b.cfg.OnDemand.Interval / controller.ReportsPerInterval,
		Archive:        b.cfg.Archive,
		DedupMemory:    b.cfg.DedupMemory,
		DiskLoad:       &b.diskLoad,
		Logger:         b.logger,
	}
	if b.group != nil {
		b.session = b.newSession(incarnation)
		cfg.Answered = b.session.SinceResponse
		b.comparer = metacheck.NewComparer(b.meta, b.control, b.cfg.Version, b.logger)
		b.controller.DigestAt = b.comparer.DigestAt
	}
	var err error
	if b.host, err = shards.Open(ctx, running, cfg); err != nil {
		return fmt.Errorf("can't serve the shards of this node: %w", err)
	}
	b.connectServices(running, incarnation)
	return nil
}

// newSession returns the session that sends this node's beats to the raft leader.
func (b *Broker) newSession(incarnation uint64) *link.Session {
	return link.NewSession(link.SessionConfig{
		Control: b.control, Incarnation: incarnation, Describe: b.describe,
		SlowVerdicts:  func(v *pb.SlowVerdicts) { b.host.Slow().Adopt(v) },
		LeaderSuspect: b.meta.LeaderSuspect, Superseded: b.fail, Logger: b.logger,
	})
}

// describe returns the part of a heartbeat that shows this node's condition.
func (b *Broker) describe() *pb.Beat {
	_, frame := b.records.Position()
	return &pb.Beat{
		DiskStalled:  b.watchdog.Stalled(),
		DiskFull:     b.records.DiskFull(),
		DiskCrowded:  b.records.IsLowOnSpace(),
		Stopping:     b.stopping.Load(),
		LinkSlow:     b.host.Slow().IsSlow(b.identity.NodeID),
		Restoring:    b.host.Restoring() > 0,
		JournalFrame: frame,
		Load:         b.load.Report(),
		SlowEvidence: b.host.Gray().Evidence(),
	}
}

// connectServices gives the gRPC services the parts that the start has opened. No call reaches them before the node is ready.
func (b *Broker) connectServices(running context.Context, incarnation uint64) {
	b.probes.Brokers = gray.Brokers{Control: b.control, Budget: netpath.NewBudget()}
	b.probes.Detector = b.host.Gray()
	relay := &b.cluster.relay
	relay.Brokers = func() []*pb.Broker { return b.meta.State().Brokers() }
	relay.Dial = b.cfg.dialPlain
	relay.Life, relay.Running = running, &b.running
	b.queues = queues.New(b.host, b.control, b.cfg.TLS, b.logger)
	b.leases = leases.New(b.host, b.records, b.control, b.logger)
	b.data.Host = b.host
	b.data.Queues = b.queues
	b.data.Leases = b.leases
	b.push.Host = b.host
	b.cluster.finisher = &autoupgrade.Finisher{Control: b.control, Status: b.statusOf, Logger: b.logger}
	b.cluster.incarnation = incarnation
	if b.group != nil {
		b.controller.Avoided = avoided.NewFinder(b.requestStatus)
	}
}
