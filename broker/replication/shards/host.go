// Package shards serves the replicas of one node. It creates and deletes them as the metadata says, replicates records
// between brokers, and serves reads, writes and subscriptions. Package replica has the replication protocol.
//
// These terms recur:
//   - A record is visible if it is committed, and has neither expired nor been trimmed.
//   - A ledger is an internal stream that stores the state of a queue or of the lease store.
//   - A mirrored shard has records that a mirror has copied from a source stream. Each copied record has an origin: its
//     sequence number and arrival time at the source, which are what clients see. The log's index has the time of the copy.
//   - A promotion ends the copying, and the shard then takes puts. The sequence numbers of these later records have the
//     promoted second (metadata.PromotedSecond) in place of the shard's creation time, so they sort after the copied ones.
//   - A recovery is an operator's acceptance of lost records in a shard. It can leave a hole, a range of offsets without
//     records.
package shards

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"shardstream/broker/membership/link"
	"shardstream/broker/replication/archive"
	"shardstream/broker/replication/replica"
	"shardstream/broker/storage/diskhealth"
	"shardstream/broker/storage/recordlog"
	"shardstream/internal/membudget"
	"shardstream/internal/memplan"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Host makes the replicas on this node match the metadata. One goroutine (run) compares the two,
// does what is missing, and compares again. So a lost wake-up or a failed step only causes a delay.
//
// Host never deletes a replica only because the metadata does not mention it (I16). A command must
// have deleted its stream, expired its shard, or removed the replica from the shard.
type Host struct {
	// Set once.
	node           stream.NodeID
	incarnation    uint64
	records        *recordlog.Log
	meta           link.Metadata
	env            *env
	ReadMemory     *membudget.Budget // for the responses to readers of a backlog
	TipMemory      *membudget.Budget // for those with recent batches, which must not queue behind large reads
	loads          *loadReporter
	disk           *diskReporter
	wakeTrims      chan struct{} // capacity 1; has a value if a stream has been trimmed
	clock          *link.Clock
	logger         *slog.Logger
	wakeRestore    chan struct{}        // capacity 1; has a value if unrestored has replicas
	Memory         *replica.DedupBudget // memory for the requests by which replicas recognise repeats (I22)
	Archive        *archive.Archive
	archiveAfter   time.Duration        // when records leave the disk for the archive; 0 without an archive
	Limits         *Limits              // nil if shards have no limits
	answered       func() time.Duration // see Config.Answered
	wakeCorruption chan struct{}        // capacity 1; has a value if there is new damage
	notifier       notifier
	lagTrend       lagTrend
	saturation     atomic.Pointer[pb.Saturation] // see Saturation
	restoring      atomic.Int64                  // see Restoring
	// wakeLeftovers has capacity 1, and a value if leftovers has copies.
	wakeLeftovers chan struct{}
	// acknowledgeTwo is Config.AcknowledgeTwo.
	acknowledgeTwo bool

	mu         sync.RWMutex // guards shards, streams, unrestored and leftovers
	shards     shardTable
	streams    map[stream.StreamID]*hostedStream
	unrestored []*hosted                      // for restoreRequests
	leftovers  map[stream.ReplicaKey]struct{} // for dropLeftovers

	// Owned by run.
	seen          *metadata.State
	partners      *partners
	pending       map[stream.ShardID]struct{} // shards to compare with the metadata
	suspected     map[stream.ShardID]struct{} // shards whose replica is not served because of damage
	stuckLoggedAt time.Duration               // when the last failure was logged; 0 if the last step succeeded
}

// hosted is a shard that has a replica on this node.
type hosted struct {
	*replica.Replica
	log           *recordlog.Replica
	stream        *hostedStream
	servedAt      atomic.Uint64 // an index of the metadata at which serving has succeeded
	written       writeCount
	traffic       traffic
	subscriptions subscriptions // used while this node leads the shard
	markedStart   markedStart
	hints         atomic.Pointer[checkpointHints] // nil until a query has checkpoints
	memo          atomic.Pointer[recordMemo]      // see Host.memoOf
	freedTo       atomic.Uint64                   // the DeletableEnd that the log is trimmed for
}

// hostedStream is shared by all shards of a stream.
type hostedStream struct {
	ledger   bool
	leases   bool
	onDemand atomic.Bool
	storage  storage // owned by run

	trimmedMs  atomic.Int64 // the stream's TrimmedBeforeMs
	lastTrim   atomic.Pointer[pb.LastTrim]
	shardBytes atomic.Int64 // an open shard's share of the size limit; 0 without a limit
}

// storage is what the record log must know of a stream.
type storage struct {
	onDiskFor  time.Duration // see Host.onDiskFor
	compresses bool
}

func (h *Host) storageOf(s *pb.Stream) storage {
	return storage{onDiskFor: h.onDiskFor(s), compresses: metadata.HasBlocks(s)}
}

func (s storage) applyTo(log *recordlog.Replica) {
	log.SetRetention(s.onDiskFor)
	log.SetCompression(s.compresses)
}

// cutoff returns the arrival time (Unix ms) before which a shard's records have expired, by the
// cluster's time (I17). Time and gaps must come from the same metadata. The time stands still while the
// raft leader does not answer this node, because the stream's retention may have been increased since.
func (h *Host) cutoff(s *hosted) int64 {
	var silent time.Duration
	if h.answered != nil {
		silent = h.answered() // first, so that the metadata is at least as new as the raft leader's answer
	}
	state := h.meta.State()
	of := state.Stream(uint64(s.Key().Shard.Stream))
	if of == nil || metadata.IsLedger(of) { // only a compaction trims a ledger
		return 0
	}
	return metadata.ExpiredBefore(state.Cluster(), of, h.clock.ExpiryMs(link.TimeOf(state))-silent.Milliseconds())
}

// whole returns a shard for readers. They must read through h.Archive, because the replica's log
// lacks the archived records.
func (h *Host) whole(s *hosted) archive.Shard {
	trimmed := stream.Offset(metadata.TrimmedOffset(h.metadataOf(s)))
	return archive.Shard{Replica: s.Replica, Log: s.log, Cutoff: h.cutoff(s), Trimmed: trimmed}
}

// archiveShards archives the shards that this node leads, until ctx ends.
func (h *Host) archiveShards(ctx context.Context) { h.Archive.Run(ctx, h.leadingShards) }

func (h *Host) leadingShards() (led []archive.Shard) {
	h.each(func(s *hosted) {
		if s.Leading() {
			led = append(led, h.whole(s))
		}
	})
	return led
}

type Config struct {
	Control     *link.Control
	Incarnation uint64
	Records     *recordlog.Log
	DiskLoad    *diskhealth.Load
	// Answered returns how long ago the raft leader answered a beat; nil on a lone node.
	Answered    func() time.Duration
	ShardLimits bool
	Archive     archive.Config
	CatchUpRate int64         // bytes per second for followers that are behind
	LoadsEvery  time.Duration // time between two reports of the load of on-demand streams
	ReadMemory  int64         // bytes of responses that are being read or sent
	DedupMemory int64         // bytes of the tables that recognise retries
	HighWater   float64       // the usage above which archived records leave the disk early
	Logger      *slog.Logger
	// AcknowledgeTwo lets the shards that this node leads commit on any two of three disks.
	AcknowledgeTwo bool
}

// Open serves the replicas that the metadata assigns to this node. It returns when this node leads
// all shards that it should lead. Replication ends when the context running ends. The caller must
// then call Wait, even if Open returned an error.
func Open(ctx, running context.Context, cfg Config) (*Host, error) {
	ctl, node := cfg.Control, stream.NodeID(cfg.Control.Node)
	e := newEnv(node, cfg.Incarnation, ctl.Clock, ctl, cfg.Logger)
	h := newHost(node, cfg.Incarnation, cfg.Records, ctl.Meta, e, cfg.Logger)
	h.answered, h.Archive = cfg.Answered, archive.New(cfg.Archive, ctl, cfg.Incarnation, cfg.Logger)
	h.acknowledgeTwo, e.diskLoad = cfg.AcknowledgeTwo, cmp.Or(cfg.DiskLoad, e.diskLoad)
	if cfg.Archive.Bucket != nil {
		h.archiveAfter = max(cfg.Archive.After, time.Minute)
	}
	if cfg.ShardLimits {
		h.Limits = NewLimits(ctl.Clock.Since)
	}
	h.loads = &loadReporter{
		host: h, every: cfg.LoadsEvery, since: ctl.Clock.Since, send: ctl.ReportLoads,
		cluster: ctl.ClusterID(), node: ctl.Node, incarnation: cfg.Incarnation,
	}
	if cfg.ReadMemory > 0 {
		h.ReadMemory, h.TipMemory = membudget.New(cfg.ReadMemory/2), membudget.New(cfg.ReadMemory/2)
	}
	if cfg.DedupMemory > 0 {
		h.Memory.Limit = cfg.DedupMemory
	}
	h.disk = &diskReporter{host: h, control: ctl, highWater: cfg.HighWater}
	e.peers = newPeers(running, node, ctl.ClusterID(), cfg.Incarnation, h, ctl.Conns, ctl.Clock.Since, cfg.CatchUpRate, cfg.Logger)
	state, _ := h.meta.Watch()
	h.findChanges(state)
	h.reconcile(ctx, state) // Run repeats failed steps
	e.proposeReplicas(ctx)
	return h, h.awaitLeading(ctx)
}

// Run makes the replicas follow the metadata until ctx ends.
func (h *Host) Run(ctx context.Context) {
	var running sync.WaitGroup
	running.Go(func() { h.notifier.run(ctx, h.meta) })
	for _, work := range []func(context.Context){
		h.env.ticks.run, h.env.hedges.run, h.env.propose, h.run, h.restoreRequests, h.expire, h.deleteForgotten, h.dropLeftovers,
		h.loads.run, h.disk.run, h.applyTrims, h.archiveShards, h.watchLags, h.watchSaturation,
	} {
		running.Go(func() { work(ctx) })
	}
	running.Wait()
}

// Wait waits until replication has ended.
func (h *Host) Wait() { h.env.peers.wait() }

func newHost(node stream.NodeID, incarnation uint64, records *recordlog.Log, meta link.Metadata, e *env, logger *slog.Logger) *Host {
	h := &Host{
		node: node, incarnation: incarnation, records: records, meta: meta, env: e, clock: e.clock, logger: logger,
		Memory: &replica.DedupBudget{Limit: memplan.ForBroker(0).Dedup, Clock: e}, wakeRestore: make(chan struct{}, 1),
		wakeCorruption: make(chan struct{}, 1), wakeTrims: make(chan struct{}, 1),
		ReadMemory: membudget.New(memplan.ForBroker(0).Reads / 2), TipMemory: membudget.New(memplan.ForBroker(0).Reads / 2),
		shards:    make(shardTable),
		streams:   make(map[stream.StreamID]*hostedStream),
		leftovers: make(map[stream.ReplicaKey]struct{}), wakeLeftovers: make(chan struct{}, 1),
		pending: make(map[stream.ShardID]struct{}), suspected: make(map[stream.ShardID]struct{}),
		partners: newPartners(node),
	}
	records.OnIntact(func() { wait.Wake(h.wakeCorruption) })
	records.OnCorruption(func(d recordlog.Corruption) {
		logger.Error("stored records are corrupt", "shard", d.Key.Shard, "offsets", d.Range.String(), "file", d.File, "position", d.Pos, "reason", d.Reason)
		wait.Wake(h.wakeCorruption)
	})
	return h
}

func (h *Host) shard(id stream.ShardID) *hosted {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.shards.get(id)
}

// serving returns a shard if the metadata says that this node leads it. Otherwise, it
// returns NotFound, NotLeader or Offline. The replica may still be preparing to lead.
func (h *Host) serving(id stream.ShardID) (*hosted, error) {
	const op = "broker.serving"
	state := h.meta.State()
	s := h.shard(id)
	if s != nil && s.servedAt.Load() == state.Index() { // the shard's metadata costs two cache misses
		return s, nil
	}
	switch shard := state.Shard(uint64(id.Stream), id.Number); {
	case shard == nil:
		return nil, stream.Errorf(stream.NotFound, op, "shard %s does not exist", id)
	case shard.Leader == 0:
		return nil, stream.Errorf(stream.Offline, op, "shard %s is offline: no in-sync replica may serve it", id)
	case s == nil || s.Key().Replica != stream.ReplicaID(shard.Leader):
		return nil, stream.Errorf(stream.NotLeader, op, "node %s does not lead shard %s", h.node, id)
	case metadata.HoldsName(state.Stream(shard.StreamId)): // the same answer as for a stream that is not kept
		return nil, stream.Errorf(stream.NotLeader, op, "the stream of shard %s is being deleted", id)
	}
	s.servedAt.Store(state.Index())
	return s, nil
}

// reading returns a shard if this node may answer reads. The node must lead the shard. Unless it is
// a lone node, it also needs proof from the last 400 ms (link.ReadLease) that it still leads: the
// raft leader's answer to a beat, or confirmations from all replicas that could be elected.
func (h *Host) reading(id stream.ShardID) (*hosted, error) {
	s, err := h.serving(id)
	if err != nil || h.answered == nil || h.answered() < link.ReadLease {
		return s, err
	}
	if !s.LeadershipConfirmed(func(node stream.NodeID) bool { return h.env.peers.confirmed(node, link.ReadLease) }) {
		return nil, stream.Errorf(stream.Unavailable, "broker.reading", "node %s can't tell whether it still leads shard %s", h.node, id)
	}
	return s, nil
}

// awaitLeading waits until no replica is still preparing to lead.
func (h *Host) awaitLeading(ctx context.Context) error {
	preparing := func() (any bool) {
		h.each(func(s *hosted) { any = any || s.Preparing() })
		return any
	}
	for preparing() {
		if wait.For(ctx, time.Millisecond) != nil {
			return ctx.Err()
		}
	}
	return nil
}

// AwaitServed waits until this node serves all shards of a stream that it leads. The host learns of
// a new leadership a moment after the metadata records it.
func (h *Host) AwaitServed(ctx context.Context, id uint64) error {
	unserved := func(shard *pb.Shard) bool {
		mine, s := metadata.ReplicaOn(shard, h.node), h.shard(stream.ShardID{Stream: stream.StreamID(id), Number: shard.Number})
		return mine != nil && mine.Id == shard.Leader && (s == nil || !s.Leading())
	}
	for slices.ContainsFunc(h.meta.State().Shards(id), unserved) {
		if wait.For(ctx, time.Millisecond) != nil {
			return ctx.Err()
		}
	}
	return nil
}

// peerUp tells the replicas that the streams to a node are open again.
func (h *Host) peerUp(node stream.NodeID) {
	h.each(func(s *hosted) { s.PeerUp(node) })
}

// each calls f for each shard that this node hosts. It holds no lock while f runs.
func (h *Host) each(f func(*hosted)) {
	h.mu.RLock()
	all := h.shards.all()
	h.mu.RUnlock()
	for _, s := range all {
		f(s)
	}
}

// count returns the number of hosted shards that match.
func (h *Host) count(matches func(*hosted) bool) (n int) {
	h.each(func(s *hosted) {
		if matches(s) {
			n++
		}
	})
	return n
}

// Leading returns the number of shards that this node leads.
func (h *Host) Leading() int { return h.count((*hosted).Leading) }

// Remaining returns about how many bytes the followers of this node's shards are behind.
func (h *Host) Remaining() (bytes uint64) {
	h.each(func(s *hosted) {
		if !s.Behind() {
			return
		}
		for _, f := range replicaStatus(h.records, s).Followers {
			bytes += f.RemainingBytes
		}
	})
	return bytes
}

// CrossZoneBytes returns the bytes of batches that this node has sent to followers in other zones.
func (h *Host) CrossZoneBytes() int64 { return h.env.peers.crossZone.Load() }
