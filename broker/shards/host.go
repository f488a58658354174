// Package shards serves the replicas of one node. It creates and deletes them as the
// metadata says, replicates records between brokers, and serves reads, writes and
// subscriptions.
package shards

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"shardstream/broker/archive"
	"shardstream/broker/link"
	"shardstream/broker/recordlog"
	"shardstream/broker/replica"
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
	node        stream.NodeID
	incarnation uint64
	records     *recordlog.Log
	meta        link.Metadata
	env         *env
	loads       *loadReporter
	clock       *link.Clock
	logger      *slog.Logger
	wakeRestore chan struct{}   // capacity 1; has a value if unrestored has replicas
	Memory      *replica.Memory // memory for the requests by which replicas recognise repeats (I22)
	Archive     *archive.Archive
	Limits      *Limits              // nil if shards have no limits
	answered    func() time.Duration // see Config.Answered
	wakeDamage  chan struct{}        // capacity 1; has a value if there is new damage

	mu         sync.RWMutex // guards shards, streams and unrestored
	shards     map[stream.ShardID]*hosted
	streams    map[stream.StreamID]*hostedStream
	unrestored []*hosted // for restoreRequests

	// Owned by run.
	seen          *metadata.State
	pending       map[stream.ShardID]struct{} // shards to compare with the metadata
	stuckLoggedAt time.Duration               // when the last failure was logged; 0 if the last step succeeded
}

// hosted is a shard that has a replica on this node.
type hosted struct {
	*replica.Replica
	log           *recordlog.Replica
	stream        *hostedStream
	written       writeCount
	traffic       traffic
	subscriptions subscriptions // used while this node leads the shard
}

// hostedStream is shared by all shards of a stream.
type hostedStream struct {
	ledger   bool
	leases   bool
	onDemand atomic.Bool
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
	return archive.Shard{Replica: s.Replica, Log: s.log, Cutoff: h.cutoff(s)}
}

// archiveShards archives the shards that this node leads, until ctx ends.
func (h *Host) archiveShards(ctx context.Context) {
	h.Archive.Run(ctx, func() (led []archive.Shard) {
		h.each(func(s *hosted) {
			if s.Leading() {
				led = append(led, h.whole(s))
			}
		})
		return led
	})
}

type Config struct {
	Control     *link.Control
	Incarnation uint64
	Records     *recordlog.Log
	// Answered returns how long ago the raft leader answered a beat; nil on a lone node.
	Answered    func() time.Duration
	ShardLimits bool
	Archive     archive.Config
	CatchUpRate int64         // bytes per second for followers that are behind
	LoadsEvery  time.Duration // time between two reports of the load of on-demand streams
	Logger      *slog.Logger
}

// Open serves the replicas that the metadata assigns to this node. It returns when this node leads
// all shards that it should lead. Replication ends when the context running ends. The caller must
// then call Wait, even if Open returned an error.
func Open(ctx, running context.Context, cfg Config) (*Host, error) {
	ctl, node := cfg.Control, stream.NodeID(cfg.Control.Node)
	e := newEnv(node, cfg.Incarnation, ctl.Clock, ctl, cfg.Logger)
	h := newHost(node, cfg.Incarnation, cfg.Records, ctl.Meta, e, cfg.Logger)
	h.answered, h.Archive = cfg.Answered, archive.New(cfg.Archive, ctl, cfg.Incarnation, cfg.Logger)
	if cfg.ShardLimits {
		h.Limits = NewLimits(ctl.Clock.Since)
	}
	h.loads = &loadReporter{
		host: h, every: cfg.LoadsEvery, since: ctl.Clock.Since, send: ctl.ReportLoads,
		cluster: ctl.ClusterID(), node: ctl.Node, incarnation: cfg.Incarnation,
	}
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
	for _, work := range []func(context.Context){h.env.tick, h.env.propose, h.run, h.restoreRequests, h.expire, h.deleteForgotten, h.loads.run, h.archiveShards} {
		running.Go(func() { work(ctx) })
	}
	running.Wait()
}

// Wait waits until replication has ended.
func (h *Host) Wait() { h.env.peers.wait() }

func newHost(node stream.NodeID, incarnation uint64, records *recordlog.Log, meta link.Metadata, e *env, logger *slog.Logger) *Host {
	h := &Host{
		node: node, incarnation: incarnation, records: records, meta: meta, env: e, clock: e.clock, logger: logger,
		Memory: &replica.Memory{Limit: requestMemory}, wakeRestore: make(chan struct{}, 1),
		wakeDamage: make(chan struct{}, 1),
		shards:     make(map[stream.ShardID]*hosted),
		streams:    make(map[stream.StreamID]*hostedStream),
		pending:    make(map[stream.ShardID]struct{}),
	}
	records.OnDamage(func(d recordlog.Damage) {
		logger.Error("stored records are damaged", "shard", d.Key.Shard, "offsets", d.Range.String(), "file", d.File, "position", d.Pos, "reason", d.Reason)
		wake(h.wakeDamage)
	})
	return h
}

// replicaOf returns the replica of a shard that this node serves, or nil.
func (h *Host) replicaOf(streamID uint64, number uint32) *replica.Replica {
	if s := h.shard(stream.ShardID{Stream: stream.StreamID(streamID), Number: number}); s != nil {
		return s.Replica
	}
	return nil
}

func (h *Host) shard(id stream.ShardID) *hosted {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.shards[id]
}

// serving returns a shard if the metadata says that this node leads it. Otherwise, it
// returns NotFound, NotLeader or Offline. The replica may still be preparing to lead.
func (h *Host) serving(id stream.ShardID) (*hosted, error) {
	const op = "broker.serving"
	state := h.meta.State()
	shard := state.Shard(uint64(id.Stream), id.Number)
	s := h.shard(id)
	switch {
	case shard == nil:
		return nil, stream.Errorf(stream.NotFound, op, "shard %s does not exist", id)
	case shard.Leader == 0:
		return nil, stream.Errorf(stream.Offline, op, "shard %s is offline: no in-sync replica may serve it", id)
	case s == nil || s.Key().Replica != stream.ReplicaID(shard.Leader):
		return nil, stream.Errorf(stream.NotLeader, op, "node %s does not lead shard %s", h.node, id)
	case metadata.HoldsName(state.Stream(shard.StreamId)): // the same answer as for a stream that is not kept
		return nil, stream.Errorf(stream.NotLeader, op, "the stream of shard %s is being deleted", id)
	}
	return s, nil
}

// requestMemory limits the bytes that the node uses to recognise repeats. A metric counts requests
// that were forgotten early.
const requestMemory = 64 << 20

// reading returns a shard if this node may answer reads. The node must lead the shard. Unless it is
// a lone node, it also needs proof from the last 400 ms (link.ReadLease) that it still leads: the
// raft leader's answer to a beat, or confirmations from all replicas that could be elected.
func (h *Host) reading(id stream.ShardID) (*hosted, error) {
	s, err := h.serving(id)
	if err != nil || h.answered == nil || h.answered() < link.ReadLease {
		return s, err
	}
	if !s.Unopposed(func(node stream.NodeID) bool { return h.env.peers.confirmed(node, link.ReadLease) }) {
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
		if !link.Pause(ctx, time.Millisecond) {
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
		if !link.Pause(ctx, time.Millisecond) {
			return ctx.Err()
		}
	}
	return nil
}

// peerUp tells the replicas that the streams to a node are open again.
func (h *Host) peerUp(node stream.NodeID) {
	h.each(func(s *hosted) { s.PeerUp(node) })
}

// retryDelay is the pause after a failed step. A change of the metadata ends the pause early.
const retryDelay = 100 * time.Millisecond

// stuckReminder is how often the log repeats why a step keeps failing.
const stuckReminder = 10 * time.Second

func (h *Host) run(ctx context.Context) {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		state, changed := h.meta.Watch()
		h.findChanges(state)
		next := h.reconcile(ctx, state)
		timer.Reset(next)
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-timer.C:
		case <-h.wakeDamage:
			h.checkDamaged()
		}
	}
}

// findChanges adds the shards that have changed since the last state to pending.
func (h *Host) findChanges(state *metadata.State) {
	if state == h.seen {
		return
	}
	h.logTimeJump(h.seen, state)
	for _, e := range metadata.Diff(h.seen, state) {
		if len(e.Brokers) > 0 {
			h.env.peers.update(state)
			if !sameBrokers(h.seen, state) {
				// A broker's state and incarnation decide which replicas may join an in-sync set.
				h.each(func(s *hosted) { h.pending[s.Key().Shard] = struct{}{} })
			}
		}
		for _, s := range e.Streams {
			h.updateStream(state, s)
		}
		for _, s := range e.Shards {
			h.pending[stream.ShardID{Stream: stream.StreamID(s.StreamId), Number: s.Number}] = struct{}{}
		}
		for _, id := range e.RemovedStreams {
			for _, shard := range h.seen.Shards(id) { // this node may have missed the state DELETING
				h.pending[stream.ShardID{Stream: stream.StreamID(id), Number: shard.Number}] = struct{}{}
			}
			h.mu.Lock()
			delete(h.streams, stream.StreamID(id))
			h.mu.Unlock()
		}
	}
	h.seen = state
}

func (h *Host) logTimeJump(old, now *metadata.State) {
	if old == nil {
		return
	}
	by := time.Duration(now.Cluster().GetNowMs()-old.Cluster().GetNowMs()) * time.Millisecond
	switch gaps := now.Cluster().GetGapsMs(); {
	case by < -metadata.TimeSlack:
		h.logger.Warn("the cluster's time was ahead by mistake and has been corrected", "by", -by)
	case by > metadata.MaxStep && !slices.Equal(gaps, old.Cluster().GetGapsMs()):
		h.logger.Warn("the cluster's time jumped ahead: the cluster was down, or clocks are wrong; retention does not count this time", "by", by)
	}
}

// sameBrokers reports whether old and now have the same brokers, incarnations and broker states.
func sameBrokers(old, now *metadata.State) bool {
	return old != nil && slices.EqualFunc(old.Brokers(), now.Brokers(), func(a, b *pb.Broker) bool {
		return a.NodeId == b.NodeId && a.State == b.State && a.Incarnation == b.Incarnation
	})
}

func (h *Host) updateStream(state *metadata.State, s *pb.Stream) {
	id := stream.StreamID(s.Id)
	h.mu.Lock()
	shared := h.streams[id]
	if shared == nil {
		shared = &hostedStream{ledger: metadata.IsLedger(s), leases: s.LeaseStore}
		h.streams[id] = shared
	}
	h.mu.Unlock()
	shared.onDemand.Store(s.Mode == pb.StreamMode_STREAM_MODE_ON_DEMAND)
	if s.Status == pb.StreamStatus_STREAM_STATUS_DELETING {
		for _, shard := range state.Shards(s.Id) { // their replicas must go, although the shards have not changed
			h.pending[stream.ShardID{Stream: id, Number: shard.Number}] = struct{}{}
		}
	}
}

func (h *Host) checkDamaged() {
	for _, d := range h.records.Damage() {
		h.pending[d.Key.Shard] = struct{}{}
	}
}

// plan lists the steps that the pending shards need. The host executes each list as one batch, so a
// thousand shards cost one sync and one raft entry.
type plan struct {
	create  []stream.ReplicaKey
	report  []*pb.ReplicaRef // replicas to report to the metadata as created
	drop    []stream.ReplicaKey
	aside   []stream.ReplicaKey // copies that must be set aside before they are dropped
	suspect []*pb.ReplicaRef    // to report to the metadata as damaged
	giveUp  []recordlog.Damage
	serve   []hosting
	stop    []stream.ShardID // replicas that must not be served any more
}

// hosting is a replica to serve, with its shard's metadata.
type hosting struct {
	key  stream.ReplicaKey
	view replica.View
	// recovered is the shard if the replica leads, and an operator has given up some of its records.
	// Only such a log can contradict the archive.
	recovered *pb.Shard
}

// reconcile does what the pending shards need. It returns the time until the next call.
func (h *Host) reconcile(ctx context.Context, state *metadata.State) time.Duration {
	if err := h.reconcileShards(ctx, state); err != nil && ctx.Err() == nil {
		if now := h.clock.Since(); h.stuckLoggedAt == 0 || now-h.stuckLoggedAt >= stuckReminder {
			h.stuckLoggedAt = now
			h.logger.Warn("a change of the metadata is not done yet; will retry", "error", err)
		}
		return retryDelay
	}
	h.stuckLoggedAt = 0
	return time.Hour // a change of the metadata ends the wait
}

func (h *Host) reconcileShards(ctx context.Context, state *metadata.State) error {
	if len(h.pending) == 0 {
		return nil
	}
	damaged := make(map[stream.ReplicaKey][]recordlog.Damage)
	for _, d := range h.records.Damage() {
		damaged[d.Key] = append(damaged[d.Key], d)
	}
	var p plan
	for id := range h.pending {
		if ctx.Err() != nil {
			return ctx.Err() // because 100,000 shards take seconds, which would delay a stop
		}
		h.planShard(&p, state, id, damaged)
	}
	if err := h.execute(ctx, &p); err != nil {
		return err // all shards stay pending, because each step can be repeated
	}
	clear(h.pending)
	return nil
}

func (h *Host) planShard(p *plan, state *metadata.State, id stream.ShardID, damaged map[stream.ReplicaKey][]recordlog.Damage) {
	shard := state.Shard(uint64(id.Stream), id.Number)
	if shard == nil {
		p.stop = append(p.stop, id)
		// An earlier state had the shard, so it was deleted (I16).
		if deletedStream(state, uint64(id.Stream)) {
			p.drop = append(p.drop, h.onDisk(id)...)
		}
		return
	}
	if shard.State == pb.ShardState_SHARD_STATE_EXPIRED { // a command expired the shard, so the data may go (I16)
		p.stop = append(p.stop, id)
		p.drop = append(p.drop, h.onDisk(id)...)
		return
	}
	gone := superseded(state, shard, h.onDisk(id), damaged)
	p.aside = append(p.aside, endedByRecovery(shard, gone)...)
	p.drop = append(p.drop, gone...)
	mine := metadata.ReplicaOn(shard, h.node)
	if mine == nil {
		p.stop = append(p.stop, id)
		return
	}
	key := stream.ReplicaKey{Shard: id, Replica: stream.ReplicaID(mine.Id)}
	ref := &pb.ReplicaRef{StreamId: shard.StreamId, Shard: shard.Number, ReplicaId: mine.Id, Recoveries: new(uint64(len(shard.Recoveries)))}
	onDisk := h.records.Replica(key)
	switch {
	case state.Stream(shard.StreamId).Status == pb.StreamStatus_STREAM_STATUS_DELETING:
		p.stop = append(p.stop, id)
		if onDisk != nil {
			p.drop = append(p.drop, key)
		}
		return
	case mine.State == pb.ReplicaState_REPLICA_STATE_NEW:
		if onDisk == nil {
			p.create = append(p.create, key)
		}
		p.report = append(p.report, ref)
	case onDisk == nil:
		h.logger.Error("a replica is missing from this node's disk", "shard", id, "replica", mine.Id)
		if mine.State != pb.ReplicaState_REPLICA_STATE_SUSPECT {
			p.suspect = append(p.suspect, ref)
		}
		p.stop = append(p.stop, id)
		return
	}
	for _, d := range damaged[key] {
		if accepted(shard, d) {
			p.giveUp = append(p.giveUp, d)
		} else {
			if mine.State != pb.ReplicaState_REPLICA_STATE_SUSPECT {
				p.suspect = append(p.suspect, ref)
			}
			p.stop = append(p.stop, id)
			return
		}
	}
	if mine.State == pb.ReplicaState_REPLICA_STATE_SUSPECT {
		p.stop = append(p.stop, id)
		return
	}
	serve := hosting{key: key, view: ViewOf(state, shard)}
	if shard.Leader == mine.Id && slices.ContainsFunc(shard.Recoveries, func(r *pb.Recovery) bool { return r.ReplicaId == mine.Id }) {
		serve.recovered = shard
	}
	p.serve = append(p.serve, serve)
}

// superseded returns the copies on this disk that a command has removed from the shard:
// their ids were assigned, and the shard no longer lists them (I16). It returns none if the
// shard has no leader or too few healthy in-sync replicas, because an operator may still
// recover the shard from a copy.
//
// A damaged copy stays until the shard has all its replicas again. The other in-sync replicas may
// be on dead brokers that the controller has not fenced yet.
func superseded(state *metadata.State, shard *pb.Shard, onDisk []stream.ReplicaKey, damaged map[stream.ReplicaKey][]recordlog.Damage) (gone []stream.ReplicaKey) {
	if shard.Leader == 0 || len(shard.InSync) < int(max(shard.MinInSync, min(2, shard.ReplicationFactor))) {
		return nil
	}
	listed := make(map[uint64]bool, len(shard.Replicas))
	for _, r := range shard.Replicas {
		listed[r.Id] = true
		if slices.Contains(shard.InSync, r.Id) && r.State != pb.ReplicaState_REPLICA_STATE_CREATED {
			return nil
		}
	}
	for _, key := range onDisk {
		if len(damaged[key]) > 0 && len(shard.InSync) < int(shard.ReplicationFactor) {
			continue
		}
		if id := uint64(key.Replica); !listed[id] && id < state.Cluster().GetNextReplicaId() {
			gone = append(gone, key)
		}
	}
	return gone
}

// ViewOf returns a shard's metadata for its replica. A replica whose disk is lost is not a
// member, but it can still be in the in-sync set.
func ViewOf(state *metadata.State, shard *pb.Shard) replica.View {
	v := replica.View{
		Version: shard.Version, Epoch: stream.Epoch(shard.Epoch), Leader: stream.ReplicaID(shard.Leader), MinInSync: int(shard.MinInSync),
		CreatedMs: max(shard.CreatedMs, metadata.ArchivedMs(shard)), // an empty log does not know the last arrival time (I20)
		Open:      shard.State == pb.ShardState_SHARD_STATE_OPEN,
		// A sealed shard only waits for the other parents of its reshard.
		Sealing: shard.State == pb.ShardState_SHARD_STATE_SEALING && !shard.Sealed,
		InSync:  make([]stream.ReplicaID, len(shard.InSync)), Members: make([]replica.Member, 0, len(shard.Replicas)),
	}
	if metadata.Stranded(shard) {
		v.Stranded, v.Open, v.MinInSync = true, false, len(shard.InSync)
	}
	for i, id := range shard.InSync {
		v.InSync[i] = stream.ReplicaID(id)
	}
	for _, r := range shard.Replicas {
		if r.State == pb.ReplicaState_REPLICA_STATE_LOST {
			continue
		}
		v.Members = append(v.Members, replica.Member{
			ID: stream.ReplicaID(r.Id), Node: stream.NodeID(r.NodeId), Incarnation: state.Broker(r.NodeId).GetIncarnation(),
			Eligible: state.MayJoin(r),
		})
	}
	return v
}

// onDisk returns the shard's replicas on this node's disk.
func (h *Host) onDisk(id stream.ShardID) (keys []stream.ReplicaKey) {
	for _, r := range h.replicasFrom(id) {
		if r.Key().Shard != id {
			break
		}
		keys = append(keys, r.Key())
	}
	return keys
}

// Holds reports whether this node's disk has a replica of a stream.
func (h *Host) Holds(id uint64) bool {
	rest := h.replicasFrom(stream.ShardID{Stream: stream.StreamID(id)})
	return len(rest) > 0 && rest[0].Key().Shard.Stream == stream.StreamID(id)
}

// replicasFrom returns the replicas on this node's disk whose shard is not before id.
func (h *Host) replicasFrom(id stream.ShardID) []*recordlog.Replica {
	all := h.records.Replicas()
	i, _ := slices.BinarySearchFunc(all, id, func(r *recordlog.Replica, id stream.ShardID) int {
		k := r.Key().Shard
		return cmp.Or(cmp.Compare(k.Stream, id.Stream), cmp.Compare(k.Number, id.Number))
	})
	return all[i:]
}

// execute runs the steps of a plan. Their order keeps the invariants: a replica is on the disk before it
// is reported, and a damaged replica is not served. If a step fails, the other shards' steps still run.
// Nothing here waits for the raft leader, because this node could not follow other changes meanwhile.
func (h *Host) execute(ctx context.Context, p *plan) error {
	var failed []error
	for _, id := range p.stop {
		h.stopServing(id)
	}
	if len(p.aside) > 0 {
		if err := h.records.SetAside(p.aside); err != nil {
			failed = append(failed, err)
			p.drop = slices.DeleteFunc(p.drop, func(key stream.ReplicaKey) bool { return slices.Contains(p.aside, key) })
		}
	}
	if len(p.drop) > 0 {
		failed = append(failed, h.records.Drop(p.drop))
	}
	if len(p.create) > 0 {
		failed = append(failed, h.records.Create(p.create))
	}
	if len(p.giveUp) > 0 {
		failed = append(failed, h.records.GiveUp(p.giveUp))
	}
	for _, s := range p.serve {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if r := h.records.Replica(s.key); r == nil || r.Damaged() {
			failed = append(failed, stream.Errorf(stream.Unavailable, "shards.execute", "replica %s can't be served yet", s.key))
			continue
		}
		if err := h.alignWithArchive(s); err != nil {
			failed = append(failed, err)
			continue
		}
		h.serve(s.key).SetView(s.view)
	}
	p.report = slices.DeleteFunc(p.report, func(r *pb.ReplicaRef) bool {
		return h.records.Replica(KeyOf(r)) == nil
	})
	h.env.reportReplicas(p.suspect, p.report)
	return errors.Join(failed...)
}

func KeyOf(r *pb.ReplicaRef) stream.ReplicaKey {
	return stream.ReplicaKey{Shard: stream.ShardID{Stream: stream.StreamID(r.StreamId), Number: r.Shard}, Replica: stream.ReplicaID(r.ReplicaId)}
}

// serve returns the hosted replica for key, and starts to host it if necessary.
func (h *Host) serve(key stream.ReplicaKey) *hosted {
	if s := h.shard(key.Shard); s != nil {
		if s.Key() == key {
			return s
		}
		h.stopServing(key.Shard) // the metadata has replaced the hosted replica
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	s := &hosted{
		Replica: replica.New(key, h.node, h.incarnation, h.records.Replica(key), h.env, h.Memory),
		log:     h.records.Replica(key),
		stream:  h.streams[key.Shard.Stream],
	}
	if s.stream.leases { // consumers can't read without their leases
		h.records.Replica(key).UseReserve()
	}
	h.shards[key.Shard] = s
	h.unrestored = append(h.unrestored, s)
	wake(h.wakeRestore)
	return s
}

// restoreAgain is the pause before a replica is restored again after an error.
const restoreAgain = 10 * time.Second

// restoreRequests lets new replicas read from their logs which requests they have stored
// (I22), one after the other, until ctx ends.
func (h *Host) restoreRequests(ctx context.Context) {
	again := time.NewTimer(time.Hour)
	defer again.Stop()
	var failed []*hosted
	for {
		select {
		case <-ctx.Done():
			return
		case <-h.wakeRestore:
		case <-again.C:
		}
		h.mu.Lock()
		unread := append(failed, h.unrestored...)
		h.unrestored, failed = nil, nil
		h.mu.Unlock()
		for _, s := range unread {
			if ctx.Err() != nil {
				return
			}
			if h.shard(s.Key().Shard) != s {
				continue // the host no longer serves this replica
			}
			if err := s.Restore(); err != nil {
				h.logger.Warn("can't read from a shard's log which requests it has stored; will retry, and refuse possible repeats until then", "shard", s.Key().Shard, "error", err)
				failed = append(failed, s)
				again.Reset(restoreAgain)
			}
		}
	}
}

func (h *Host) stopServing(id stream.ShardID) {
	h.mu.Lock()
	s := h.shards[id]
	delete(h.shards, id)
	h.mu.Unlock()
	if s != nil {
		s.Close()
	}
}

// accepted reports whether an operator has given up the whole damaged range.
func accepted(shard *pb.Shard, d recordlog.Damage) bool {
	for _, r := range shard.Recoveries {
		if !r.BehindEnd && r.ReplicaId == uint64(d.Key.Replica) && r.Start <= uint64(d.Range.Start) && uint64(d.Range.End) <= r.End {
			return true
		}
	}
	return false
}

// each calls f for each shard that this node hosts. It holds no lock while f runs.
func (h *Host) each(f func(*hosted)) {
	h.mu.RLock()
	all := make([]*hosted, 0, len(h.shards))
	for _, s := range h.shards {
		all = append(all, s)
	}
	h.mu.RUnlock()
	for _, s := range all {
		f(s)
	}
}

// Leading returns the number of shards that this node leads.
func (h *Host) Leading() (n int) {
	h.each(func(s *hosted) {
		if s.Leading() {
			n++
		}
	})
	return n
}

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

// trimEvery is how often leaders trim expired records from their logs. Reads never return expired
// records, even before a trim.
const trimEvery = time.Minute

// expire removes expired records of the shards that this node leads, until ctx ends.
func (h *Host) expire(ctx context.Context) {
	for link.Pause(ctx, trimEvery) {
		h.each(func(s *hosted) { s.Expire(h.cutoff(s)) })
	}
}

// alignWithArchive makes a recovered log continue the archive (T3).
func (h *Host) alignWithArchive(s hosting) error {
	log, end := h.records.Replica(s.key), stream.Offset(metadata.ArchivedEnd(s.recovered))
	if log.End() < end {
		// The journal makes the restart durable before the epoch in which the replica leads.
		h.stopServing(s.key.Shard)
		return log.Restart(end, func(error) {})
	}
	for _, r := range s.recovered.GetRecoveries() {
		if !r.BehindEnd && r.ReplicaId == uint64(s.key.Replica) && stream.Offset(r.Start) < end {
			log.TrimTo(min(stream.Offset(r.End), end)) // the archive may have the records of this hole
		}
	}
	if log.Start() < end {
		// A deposed leader's copy can have uncommitted records at archived offsets. The archive's records
		// were acknowledged, so readers must get those.
		last, _ := log.Read(end-1, end, 1) // damage has its own report
		if len(last) > 0 && (last[0].End() != end || last[0].Arrival() != metadata.ArchivedMs(s.recovered)) {
			log.TrimTo(last[0].End())
		}
	}
	return nil
}

// endedByRecovery returns the copies that an operator's recovery of the shard has ended.
// They may have records that were given up, so they must be set aside and not deleted.
func endedByRecovery(shard *pb.Shard, copies []stream.ReplicaKey) (ended []stream.ReplicaKey) {
	for _, key := range copies {
		if slices.ContainsFunc(shard.Recoveries, func(r *pb.Recovery) bool { return slices.Contains(r.Ended, uint64(key.Replica)) }) {
			ended = append(ended, key)
		}
	}
	return ended
}
