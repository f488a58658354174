// Package broker runs one storage node. It opens the data directory, finds the cluster,
// registers the node, and starts and stops the other parts, which are packages of their
// own. ARCHITECTURE.md lists them.
//
// A node leads a shard only in an epoch that it has never adopted before (I4, I6). So each
// start registers the node again, which increases the epochs of its shards.
package broker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	grpcmetadata "google.golang.org/grpc/metadata"

	"shardstream/broker/controller"
	"shardstream/broker/founding"
	"shardstream/broker/leases"
	"shardstream/broker/link"
	"shardstream/broker/member"
	"shardstream/broker/queues"
	"shardstream/broker/recordlog"
	"shardstream/broker/restart"
	"shardstream/broker/shards"
	"shardstream/internal/rpc"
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
	identity   identity
	records    *recordlog.Log
	syncs      *syncTimes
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
	recovery   *recoveryService
	grpc       *grpc.Server
	unlock     func() error

	// These are nil on a lone node.
	group    *member.Group
	founding *founding.Node
	recalls  *recalls
	session  *link.Session
	comparer *comparer

	watchdog *watchdog
	stopping atomic.Bool   // set when the hand-over begins; beats report it
	ready    chan struct{} // closed when the node serves
	opened   time.Time     // when ready was closed
	caughtUp atomic.Bool
	stop     context.CancelFunc
	abort    context.CancelCauseFunc // ends a start that is still running
	stopped  chan struct{}           // closed when the node stops serving
	running  sync.WaitGroup
	failed   chan error // capacity 1; holds the first fatal error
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
	if err := makeDirDurably(cfg.DataDir); err != nil {
		return nil, fmt.Errorf("can't make the data directory: %w", err)
	}
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	running, cancel := context.WithCancel(context.Background())
	b = &Broker{
		cfg: cfg, logger: cfg.Logger, clock: link.NewClock(), conns: link.NewConns(cfg.dial), ready: make(chan struct{}),
		stop: cancel, stopped: make(chan struct{}), failed: make(chan error, 1),
	}
	b.syncs = newSyncTimes()
	b.clock.Lone = cfg.Lone
	if cfg.wall != nil {
		b.clock.Wall = cfg.wall
	}
	b.data, b.cluster, b.push = &shards.Data{Stopped: b.stopped}, &clusterService{stopped: b.stopped, tls: cfg.TLS, version: cfg.Version, startedMs: time.Now().UnixMilli()}, &shards.Replication{}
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
	if b.unlock, err = lockDir(cfg.DataDir); err != nil {
		return b, err
	}
	if b.identity, err = loadIdentity(cfg.DataDir, cfg.NodeID, cfg.DefaultNodeID, cfg.Lone); err != nil {
		return b, err
	}
	if err := makePrivate(cfg.DataDir); err != nil {
		b.logger.Warn("other users of this machine may be able to read the records: chmod 700 the data directory", "error", err)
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
	if err := b.awaitMetadata(ctx, running, raftConfig); err != nil {
		return b, err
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

// findPlace returns raft's configuration. On a node with peers, it first waits until the node's
// cluster is known, which can take a long time.
func (b *Broker) findPlace(ctx context.Context) (raftfsm.Config, error) {
	c := raftfsm.Config{
		Dir: b.raftDir(), NodeID: string(b.identity.NodeID), DiskID: b.identity.DiskID, Logger: b.cfg.Logger, OnFatal: b.fail,
		OnSync: b.syncs.observeRaft,
	}
	if b.cfg.Lone {
		c.Bootstrap, c.LoneVoter = true, true
		return c, nil
	}
	if err := b.contactPeers(ctx); err != nil {
		return c, err
	}
	c.DiskID = b.identity.DiskID
	place, err := b.founding.Find(ctx)
	if err != nil {
		return c, err
	}
	b.identity.ClusterID = place.ClusterID
	host, _, err := advertised(b.cfg)
	if err != nil {
		return c, err
	}
	c.Listener = b.cfg.TLS.Listener(b.cfg.RaftListener, brokers...)
	c.Advertise, c.AddressOf, c.Dial = withPort(host, b.cfg.RaftListener), addressOf(b.group.Members), b.cfg.dial
	for _, f := range place.Bootstrap {
		c.Founders = append(c.Founders, raftfsm.Server{ID: raftfsm.ServerID(f.NodeId, f.DiskId), NodeID: f.NodeId, Addr: f.RaftAddress, Voter: true})
	}
	return c, nil
}

// contactPeers starts gossip and gRPC, and asks the peers whether this disk is an old copy. If the
// disk is old or its metadata is damaged, and other voters exist, the node continues as a new disk.
func (b *Broker) contactPeers(ctx context.Context) (err error) {
	registered, damage := loadIncarnation(b.cfg.DataDir)
	if damage != nil && !errors.Is(damage, stream.Corrupt) {
		return damage
	}
	resumes := raftfsm.HasState(b.raftDir())
	neverRegistered := registered == incarnationMark{} && damage == nil // the first start was interrupted
	switch {
	case damage != nil:
	case resumes:
		b.recovery.disk, damage = raftfsm.Verify(b.raftDir(), string(b.identity.NodeID))
		if damage != nil && !errors.Is(damage, stream.Corrupt) {
			return fmt.Errorf("can't open the metadata: %w", damage)
		}
		if newest := b.recovery.disk.Incarnation; newest < registered.Confirmed { // only raft/ was restored from an old copy
			registered = incarnationMark{Confirmed: newest}
		} else {
			b.recalls.correctVoters(nodesOf(b.recovery.disk.Voters))
		}
	case registered != incarnationMark{}:
		damage = stream.Errorf(stream.Corrupt, "broker.Open", "%s is empty, although this node has registered", b.raftDir())
	}
	if b.group, b.founding, err = startGossip(b.cfg, b.conns, &b.identity, resumes); err != nil {
		return err
	}
	group := b.group
	if !b.identity.Successor {
		b.running.Go(func() { b.endInForeignCluster(group) })
	}
	b.recovery.recalls = b.recalls
	b.recovery.group.Store(group)
	gate := &promiseGate{}
	gate.Store(b.founding)
	b.controller.Founding, b.controller.Remembered = gate, b.recalls.answer
	if damage != nil {
		b.recalls.damaged.Store(true)
	}
	b.serveGRPC(b.cfg.GRPCListener)
	// A restore leaves one voter. That node asks its peers, because an operator may have repeated the
	// restore of a cluster that already runs.
	restored := slices.Equal(b.recovery.disk.Voters, []string{raftfsm.ServerID(string(b.identity.NodeID), b.identity.DiskID)})
	switch {
	case damage != nil && !b.recalls.hasOtherVoters(string(b.identity.NodeID)):
		return fmt.Errorf("can't open the metadata, and no other node is known to have it: %w", damage)
	case damage != nil:
		b.logger.Error("the metadata on this disk is damaged; when a majority of the voters answers, the node joins as a new, empty disk, and gets all data again",
			"damage", damage)
	case !resumes || b.identity.ClusterID == "":
		return nil
	case neverRegistered && !b.recalls.hasOtherVoters(string(b.identity.NodeID)) && !restored:
		return nil // the peers can remember only a previous disk
	}
	var copied bool
	if b.recalls.hasOtherVoters(string(b.identity.NodeID)) {
		copied, err = b.askPeers(ctx, b.group, registered, damage != nil)
	} else {
		copied, err = b.askAnybody(ctx, b.group, registered)
	}
	if err != nil || !copied && damage == nil {
		return err
	}
	if err := b.startAnew(); err != nil {
		return fmt.Errorf("can't make this disk a new one: %w", err)
	}
	if err := b.group.Close(); err != nil {
		return err
	}
	if b.group, b.founding, err = startGossip(b.cfg, b.conns, &b.identity, false); err != nil {
		return err
	}
	gate.Store(b.founding)
	b.recovery.group.Store(b.group)
	b.recovery.oldCopy.Store(false)
	b.recalls.damaged.Store(false)
	return nil
}

// promiseGate passes requests to the current founding.Node, because contactPeers may
// replace it.
type promiseGate struct{ atomic.Pointer[founding.Node] }

func (g *promiseGate) Promise(ctx context.Context, req *pb.PromiseRequest) (*pb.PromiseResponse, error) {
	return g.Load().Promise(ctx, req)
}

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
	if b.recalls, err = loadRecalls(b.cfg.DataDir); errors.Is(err, stream.Corrupt) {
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
	b.records, err = recordlog.Open(recordlog.Config{
		Dir: cfg.DataDir, FS: cfg.recordsFS, JournalBudget: cfg.JournalBudget, TailCache: cfg.TailCache,
		DiskReserve: cfg.DiskReserve, ScrubInterval: cfg.ScrubInterval, Logger: cfg.Logger, OnFatal: b.fail,
		OnSync: b.syncs.observeJournal,
	})
	if err != nil {
		return fmt.Errorf("can't open the record log: %w", err)
	}
	b.reportRecovery()
	return nil
}

func (b *Broker) openMetadata(raftConfig raftfsm.Config) (err error) {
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
	b.watchdog = &watchdog{fail: b.fail, stalledFor: func() time.Duration { return max(b.records.Stalled(), b.meta.StoreStalled()) }}
	cfg := shards.Config{
		Control: b.control, Incarnation: incarnation, Records: b.records, ShardLimits: b.cfg.ShardLimits, CatchUpRate: b.cfg.CatchUpRate,
		LoadsEvery: b.cfg.OnDemand.Interval / controller.ReportsPerInterval, Archive: b.cfg.Archive, Logger: b.logger,
	}
	if b.group != nil {
		b.session = link.NewSession(link.SessionConfig{
			Control: b.control, Incarnation: incarnation,
			Health: func() link.Health {
				return link.Health{Stalled: b.watchdog.stalled(), Full: b.records.DiskFull(), Stopping: b.stopping.Load()}
			},
			Frame:         func() uint64 { _, frame := b.records.Position(); return frame },
			LeaderSuspect: b.meta.LeaderSuspect, Superseded: b.fail, Logger: b.logger,
		})
		cfg.Answered = b.session.SinceAnswered
		b.comparer = newComparer(b.meta, b.control, b.cfg.Version, b.logger)
		b.controller.DigestAt, b.cluster.comparer = b.comparer.digestAt, b.comparer
	}
	var err error
	if b.host, err = shards.Open(ctx, running, cfg); err != nil {
		return fmt.Errorf("can't serve the shards of this node: %w", err)
	}
	b.queues = queues.New(b.host, b.control, b.logger)
	b.leases = leases.New(b.host, b.control, b.logger)
	b.data.Host, b.data.Queues, b.data.Leases, b.push.Host = b.host, b.queues, b.leases, b.host
	b.cluster.meta, b.cluster.control, b.cluster.records, b.cluster.host = b.meta, b.control, b.records, b.host
	b.cluster.syncs = b.syncs
	b.cluster.answered, b.cluster.incarnation, b.cluster.stalled = cfg.Answered, incarnation, b.watchdog.stalled
	if b.group != nil {
		b.cluster.votersWait = b.controller.VotersWait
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
		b.running.Go(func() { b.comparer.run(running, distrust) })
		b.running.Go(func() { b.session.Run(trusted) })
		b.running.Go(func() { b.recalls.run(running, b.meta, b.fail) })
	}
	if b.cfg.Registerer != nil {
		lags := &b.cluster.lags
		lags.Leads, lags.Cluster = b.meta.IsLeader, b.lagCluster
		b.cfg.Registerer.MustRegister(collector{b}, channelCollector{b}, backupCollector{b}, b.queues, b.leases, b.host.Archive, lags, b.syncs.seconds, b.comparer.gauge())
		b.running.Go(func() { lags.Run(running) })
	}
	b.running.Go(func() { b.watchdog.run(running) })
	b.running.Go(func() { b.host.Run(running) })
	b.running.Go(func() { b.queues.Run(running) })
	b.running.Go(func() { b.leases.Run(running) })
	controls := controller.Config{ReplaceAfter: b.cfg.ReplaceAfter, OnDemand: b.cfg.OnDemand, Holds: b.host.Holds, Logger: b.logger}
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

func (b *Broker) reportRecovery() {
	r := b.records.Recovery()
	if r.TornBytes > 0 {
		b.logger.Warn("removed an unfinished write from the journal's end; it was never acknowledged", "bytes", r.TornBytes)
	}
	for _, d := range b.records.Damage() {
		b.logger.Error("stored records are damaged, so their shard is offline; see `shardstream cluster recover`",
			"shard", d.Key.Shard, "offsets", d.Range.String(), "file", d.File, "position", d.Pos, "reason", d.Reason)
	}
}

func (b *Broker) serveGRPC(l net.Listener) {
	b.grpc = grpc.NewServer(rpc.ServerOptions(
		grpc.Creds(serverTLS{insecure.NewCredentials(), b.cfg.TLS}),
		grpc.MaxRecvMsgSize(rpc.MaxMessage), grpc.MaxSendMsgSize(rpc.MaxMessage),
		grpc.InitialWindowSize(4<<20), grpc.InitialConnWindowSize(16<<20),
		// If a peer's machine is gone, nothing else closes its connections.
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: 10 * time.Second, Timeout: 5 * time.Second}),
		// Even Stop waits for a connection that has sent nothing yet, by default for 2 minutes.
		grpc.ConnectionTimeout(5*time.Second),
		grpc.UnaryInterceptor(func(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
			if err := b.authorize(ctx, info.FullMethod, req); err != nil {
				return nil, err
			}
			if !servedWhileStarting[info.FullMethod] {
				if err := b.admit(ctx); err != nil {
					return nil, rpc.ToStatus(err)
				}
			}
			if t := b.cfg.Tracer; t != nil {
				return rpc.Answer(t.Serve(ctx, info.FullMethod, req, handler))
			}
			return rpc.Answer(handler(ctx, req))
		}),
		grpc.StreamInterceptor(func(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
			if err := b.authorize(ss.Context(), info.FullMethod, nil); err != nil {
				return err
			}
			if err := b.admit(ss.Context()); err != nil {
				return rpc.ToStatus(err)
			}
			return rpc.ToStatus(handler(srv, ss))
		}),
	)...)
	pb.RegisterDataServer(b.grpc, b.data)
	pb.RegisterAppendsServer(b.grpc, shards.Appends{Data: b.data})
	pb.RegisterClusterServer(b.grpc, b.cluster)
	pb.RegisterSupportServer(b.grpc, supportService{source: b.cfg.Support})
	b.controller.Register(b.grpc)
	pb.RegisterReplicationServer(b.grpc, b.push)
	pb.RegisterClusterRecoveryServer(b.grpc, b.recovery)
	b.running.Go(func() {
		if err := b.grpc.Serve(l); err != nil {
			b.fail(fmt.Errorf("gRPC stopped serving: %w", err))
		}
	})
}

var servedWhileStarting = map[string]bool{
	pb.ClusterRecovery_Inspect_FullMethodName: true, pb.ClusterRecovery_Refound_FullMethodName: true,
	pb.Controller_Promise_FullMethodName: true,
	pb.Controller_Recall_FullMethodName:  true,
	pb.Support_Collect_FullMethodName:    true,
}

// admit refuses calls while the node is starting, and calls for another cluster that had a
// broker at this address.
func (b *Broker) admit(ctx context.Context) error {
	select {
	case <-b.ready:
	default:
		return stream.Errorf(stream.Unavailable, "broker", "this broker is starting")
	}
	if id := grpcmetadata.ValueFromIncomingContext(ctx, rpc.ClusterHeader); len(id) > 0 && id[0] != b.identity.ClusterID {
		return stream.Errorf(stream.Unavailable, "broker", "this broker belongs to cluster %s, not %s", b.identity.ClusterID, id[0])
	}
	return nil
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

// Close hands over the node's leaderships and stops the node. ctx limits the wait for other nodes
// and for running calls.
func (b *Broker) Close(ctx context.Context) error {
	b.handOver(ctx)
	return b.shutDown(ctx)
}

// drainTimeout is how long a stop waits for running calls.
const drainTimeout = 3 * time.Second

const (
	// handOverPatience is how long a node that is stopping waits for the raft leader to answer.
	handOverPatience = 2 * time.Second
	handOverLook     = 25 * time.Millisecond
)

// handOver waits until other nodes have taken over this node's shards, and then transfers the raft
// leadership. It stops waiting if the raft leader is silent, the node fails, or ctx ends.
func (b *Broker) handOver(ctx context.Context) {
	if b.session == nil {
		return
	}
	b.stopping.Store(true)
	ticker := time.NewTicker(handOverLook)
	defer ticker.Stop()
	var judged *metadata.State // the last state checked; each check scans all shards
	for {
		state, changed := b.meta.Watch()
		if b.session.SinceAnswered() > handOverPatience || state != judged && !b.stillNeeded(state) {
			break
		}
		judged = state
		select {
		case <-changed:
			continue
		case <-ticker.C:
			continue
		case <-ctx.Done():
			b.logger.Warn("stopping although this node still leads shards, or shards need it; their writes wait until other nodes take over")
		case err := <-b.failed:
			b.fail(err) // put the error back for the caller of Failed
		}
		break
	}
	if b.meta.IsLeader() {
		if err := b.meta.TransferLeadership(ctx); err != nil && len(b.meta.Servers()) > 1 {
			b.logger.Info("the raft leadership was not handed over", "error", err)
		}
	}
}

// stillNeeded reports whether the node must wait for others to take over its work.
func (b *Broker) stillNeeded(state *metadata.State) bool {
	if !slices.ContainsFunc(state.Brokers(), func(o *pb.Broker) bool {
		return o.NodeId != string(b.identity.NodeID) && o.State == pb.BrokerState_BROKER_STATE_LIVE
	}) {
		return false
	}
	if self := state.Broker(string(b.identity.NodeID)); self.GetState() == pb.BrokerState_BROKER_STATE_LIVE {
		return true // the controller does not know yet that this node is stopping
	}
	return needed(state, b.identity.NodeID)
}

// needed reports whether the node leads a shard, or whether a shard would have too few in-sync
// replicas without the node while another live replica can still catch up.
func needed(state *metadata.State, node stream.NodeID) bool {
	for _, s := range state.Streams() {
		for _, shard := range state.Shards(s.Id) {
			mine := metadata.ReplicaOn(shard, node)
			if mine != nil && (shard.Leader == mine.Id || slices.Contains(shard.InSync, mine.Id) && len(shard.InSync) <= int(shard.MinInSync) && couldJoin(state, shard)) {
				return true
			}
		}
	}
	return false
}

// couldJoin reports whether a live node has a replica that is not in sync.
func couldJoin(state *metadata.State, shard *pb.Shard) bool {
	return slices.ContainsFunc(shard.Replicas, func(r *pb.Replica) bool {
		return !slices.Contains(shard.InSync, r.Id) && state.Broker(r.NodeId).GetState() == pb.BrokerState_BROKER_STATE_LIVE
	})
}

// shutDown stops all parts that have started. It also cleans up after a failed Open.
func (b *Broker) shutDown(ctx context.Context) error {
	close(b.stopped)
	b.stop() // also ends the streams from other brokers, for which GracefulStop waits
	left := make(chan struct{})
	go func() {
		defer close(left)
		b.leaveGossip(ctx)
	}()
	if b.grpc != nil {
		// A connection to a vanished peer would block GracefulStop.
		ctx, cancel := context.WithTimeout(ctx, drainTimeout)
		defer cancel()
		drained := make(chan struct{})
		go func() { // ends with GracefulStop, which Stop cuts short
			defer close(drained)
			b.grpc.GracefulStop()
		}()
		select {
		case <-drained:
		case <-ctx.Done():
			b.grpc.Stop()
			<-drained
		}
	}
	b.running.Wait()
	if b.host != nil {
		b.host.Wait()
	}
	b.cluster.watches.Wait()
	b.controller.Wait()
	b.conns.Close()
	return b.release(left)
}

// leaveGossip tells the other nodes that this node stops on purpose, which takes more than half a
// second.
func (b *Broker) leaveGossip(ctx context.Context) {
	if b.group == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if err := b.group.Leave(ctx); err != nil {
		b.logger.Debug("gossip was not told that this node leaves", "error", err)
	}
}

// release closes the stores, gossip and the lock. It keeps gossip open until left is closed.
func (b *Broker) release(left <-chan struct{}) error {
	var errs []error
	if b.meta != nil {
		errs = append(errs, b.meta.Close())
	}
	<-left
	if b.group != nil {
		errs = append(errs, b.group.Close())
	}
	if b.records != nil {
		errs = append(errs, b.records.Close())
	}
	if b.unlock != nil {
		errs = append(errs, b.unlock())
	}
	return errors.Join(errs...)
}

// catchUpLimit is how long a restarted node may delay a rolling restart. A slow disk must not block
// the restart forever.
const catchUpLimit = 10 * time.Minute

// CaughtUp returns nil when the next node can be restarted, even with an empty disk: this node's
// replicas have caught up since its start, and the metadata has all its voters. From then on, or
// after catchUpLimit, it always returns nil.
func (b *Broker) CaughtUp() error {
	if b.caughtUp.Load() {
		return nil
	}
	if time.Since(b.opened) < catchUpLimit {
		if n := controller.Behind(b.meta.State(), string(b.identity.NodeID)); n > 0 {
			return fmt.Errorf("%d replicas are catching up", n)
		}
		if replacesVoter(b.meta.Servers(), b.meta.ID()) {
			return errors.New("raft is still replacing the vote of a lost disk")
		}
	}
	b.caughtUp.Store(true)
	return nil
}

// RestartFacts returns what this node knows for a restart check.
func (b *Broker) RestartFacts() restart.Facts {
	stale := b.session != nil && b.session.SinceAnswered() > link.ReadLease // read first: it vouches only for states read later
	return restart.Facts{Node: string(b.identity.NodeID), State: b.meta.State(), Servers: b.meta.Servers(), Stale: stale, NowMs: b.clock.ClusterMs()}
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
