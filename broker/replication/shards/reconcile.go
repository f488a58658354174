package shards

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"shardstream/broker/replication/replica"
	"shardstream/broker/storage/recordlog"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file has the loop that makes this node's replicas match the metadata. It notes which shards have changed
// (findChanges), lists what each of them needs (planShard), and carries that out for all together (execute).

// retryDelay is the pause after a failed step. A change of the metadata ends the pause early.
const retryDelay = 100 * time.Millisecond

// stuckReminder is how often the log repeats why a step keeps failing.
const stuckReminder = 10 * time.Second

func (h *Host) run(ctx context.Context) {
	for {
		state, changed := h.meta.Watch()
		h.findChanges(state)
		next := h.reconcile(ctx, state)
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-time.After(next):
		case <-h.wakeCorruption:
			h.checkCorrupt()
		}
	}
}

// findChanges adds the shards that have changed since the last state to pending.
func (h *Host) findChanges(state *metadata.State) {
	if state == h.seen {
		return
	}
	h.logTimeJump(h.seen, state)
	if h.seen == nil {
		h.records.AllowSharedFiles()
		for _, r := range h.records.Replicas() { // their shards may have expired and been forgotten while this node was down
			if id := r.Key().Shard; state.Shard(uint64(id.Stream), id.Number).GetForgotten() {
				h.pending[id] = struct{}{}
			}
		}
	}
	for _, e := range metadata.Diff(h.seen, state) {
		if len(e.Brokers) > 0 {
			if metadata.LevelOf(state.Brokers()) >= metadata.FeatureBlocks {
				h.records.AllowBlocks()
			}
			h.env.peers.update(state)
			if !sameBrokers(h.seen, state) {
				// A broker's state and incarnation decide which replicas may join an in-sync set.
				h.each(func(s *hosted) { h.pending[s.Key().Shard] = struct{}{} })
				h.checkCorrupt() // the last broker may have been updated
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
		h.logger.Warn("the cluster time was ahead by mistake and has been corrected", "by", -by)
	case by > metadata.MaxStep && !slices.Equal(gaps, old.Cluster().GetGapsMs()):
		h.logger.Warn("the cluster time jumped ahead: the cluster was down, or clocks are wrong; retention does not count this time", "by", by)
	}
}

// sameBrokers reports whether old and now have the same brokers, with the same incarnations, states, levels and maintenance.
func sameBrokers(old, now *metadata.State) bool {
	return old != nil && slices.EqualFunc(old.Brokers(), now.Brokers(), func(a, b *pb.Broker) bool {
		return a.NodeId == b.NodeId && a.State == b.State && a.Incarnation == b.Incarnation && a.FeatureLevel == b.FeatureLevel &&
			a.Maintenance == b.Maintenance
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
	h.followLimits(state, s, shared)
	if rules := h.storageOf(s); rules != shared.storage {
		shared.storage = rules
		for _, shard := range state.Shards(s.Id) {
			if served := h.shard(stream.ShardID{Stream: id, Number: shard.Number}); served != nil {
				rules.applyTo(served.log)
			}
		}
	}
	if s.Status == pb.StreamStatus_STREAM_STATUS_DELETING {
		for _, shard := range state.Shards(s.Id) { // their replicas must go, although the shards have not changed
			h.pending[stream.ShardID{Stream: id, Number: shard.Number}] = struct{}{}
		}
	}
}

// checkCorrupt adds the shards whose damage may have begun or ended to pending.
func (h *Host) checkCorrupt() {
	maps.Copy(h.pending, h.suspected)
	for _, d := range h.records.Corruption() {
		h.pending[d.Key.Shard] = struct{}{}
	}
}

// plan lists the steps that the pending shards need. The host executes each list as one batch, so a
// thousand shards cost one sync and one raft entry.
type plan struct {
	create  []stream.ReplicaKey
	report  []*pb.ReplicaRef // replicas to report to the metadata as created or verified
	drop    []stream.ReplicaKey
	purge   []stream.ReplicaKey // replicas of deleted streams
	aside   []stream.ReplicaKey // copies that must be set aside before they are dropped
	suspect []*pb.ReplicaRef    // to report to the metadata as damaged
	giveUp  []recordlog.Corruption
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
	corrupt := make(map[stream.ReplicaKey][]recordlog.Corruption)
	for _, d := range h.records.Corruption() {
		corrupt[d.Key] = append(corrupt[d.Key], d)
	}
	var p plan
	for id := range h.pending {
		if ctx.Err() != nil {
			return ctx.Err() // because 100,000 shards take seconds, which would delay a stop
		}
		h.planShard(&p, state, id, corrupt)
	}
	if err := h.execute(ctx, &p); err != nil {
		return err // all shards stay pending, because each step can be repeated
	}
	clear(h.pending)
	return nil
}

// planShard adds the steps that one shard needs to the plan. It stops serving a shard that is deleted or expired, or has no
// replica on this node, and removes the replicas that a command has ended. It creates a replica that the metadata lists as
// new. A replica that is missing from the disk or corrupt is reported as suspect and not served, unless an operator has
// accepted the loss of the corrupt range. Any other replica is served with the shard's current view.
func (h *Host) planShard(p *plan, state *metadata.State, id stream.ShardID, corrupt map[stream.ReplicaKey][]recordlog.Corruption) {
	delete(h.suspected, id)
	shard := state.Shard(uint64(id.Stream), id.Number)
	if shard == nil {
		p.stop = append(p.stop, id)
		// An earlier state had the shard, so it was deleted (I16).
		if deletedStream(state, uint64(id.Stream)) {
			p.purge = append(p.purge, h.records.KeysOf(id)...)
		}
		return
	}
	if shard.State == pb.ShardState_SHARD_STATE_EXPIRED { // a command expired the shard, so the data may go (I16)
		p.stop = append(p.stop, id)
		p.drop = append(p.drop, h.records.KeysOf(id)...)
		return
	}
	gone := superseded(state, shard, h.records.KeysOf(id), corrupt)
	h.planSuperseded(p, shard, gone)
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
			p.purge = append(p.purge, key)
		}
		return
	case mine.State == pb.ReplicaState_REPLICA_STATE_NEW:
		if onDisk == nil {
			p.create = append(p.create, key)
		}
		p.report = append(p.report, ref)
	case onDisk == nil:
		h.logger.Error("a replica is missing from this node's disk", "shard", id, "replica", mine.Id)
		if len(state.Brokers()) == 1 { // nobody has a copy, so the operator must be able to accept the loss
			corrupt[key] = append(corrupt[key], h.records.AddLost(key))
			onDisk = h.records.Replica(key)
			break
		}
		if mine.State != pb.ReplicaState_REPLICA_STATE_SUSPECT {
			p.suspect = append(p.suspect, ref)
		}
		p.stop = append(p.stop, id)
		return
	}
	for _, d := range corrupt[key] {
		if accepted(shard, d) {
			p.giveUp = append(p.giveUp, d)
		} else {
			h.suspected[id] = struct{}{}
			if mine.State != pb.ReplicaState_REPLICA_STATE_SUSPECT {
				p.suspect = append(p.suspect, ref)
			}
			p.stop = append(p.stop, id)
			return
		}
	}
	if mine.State == pb.ReplicaState_REPLICA_STATE_SUSPECT {
		// A suspect replica that proves intact is reported as verified, so that an offline shard can elect it (I27). If the
		// shard has a leader, a new replica replaces this one instead.
		if shard.Leader == 0 && onDisk.Intact() {
			ref.Verified = true
			p.report = append(p.report, ref)
		}
		h.suspected[id] = struct{}{}
		p.stop = append(p.stop, id)
		return
	}
	serve := hosting{key: key, view: ViewOf(state, shard, h.acknowledgeTwo)}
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
func superseded(state *metadata.State, shard *pb.Shard, onDisk []stream.ReplicaKey, corrupt map[stream.ReplicaKey][]recordlog.Corruption) (gone []stream.ReplicaKey) {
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
		if len(corrupt[key]) > 0 && len(shard.InSync) < int(shard.ReplicationFactor) {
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
func ViewOf(state *metadata.State, shard *pb.Shard, acknowledgeTwo bool) replica.View {
	v := replica.View{
		Version: shard.Version, Epoch: stream.Epoch(shard.Epoch), Leader: stream.ReplicaID(shard.Leader), MinInSync: int(shard.MinInSync),
		CreatedMs: max(shard.CreatedMs, metadata.ArchivedMs(shard)), // an empty log does not know the last arrival time (I20)
		Open:      shard.State == pb.ShardState_SHARD_STATE_OPEN || metadata.IsRestoring(state.Stream(shard.StreamId)),
		Mirrored:  metadata.TakesCopies(shard),
		Renewed:   metadata.PromotedSecond(shard),
		// A sealed shard only waits for the other parents of its reshard.
		Sealing: shard.State == pb.ShardState_SHARD_STATE_SEALING && !shard.Sealed,
		InSync:  make([]stream.ReplicaID, len(shard.InSync)), Members: make([]replica.Member, 0, len(shard.Replicas)),
		Spare: int(shard.Spare), Alone: shard.Spare > 0 && !state.CanElect(shard),
		MaySpare:    acknowledgeTwo && state.MaySpare(shard),
		Final:       stream.Offset(shard.FinalOffset),
		MoveTargets: moveTargets(state, shard),
	}
	if metadata.Stranded(shard) {
		v.Stranded, v.Open = true, false
		v.MinInSync = len(shard.InSync)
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
			Eligible: state.MayJoin(r), Corrupt: r.State == pb.ReplicaState_REPLICA_STATE_SUSPECT,
			Maintenance: state.Broker(r.NodeId).GetMaintenance(),
		})
	}
	return v
}

// moveTargets returns a shard's replica.View.MoveTargets.
func moveTargets(state *metadata.State, shard *pb.Shard) (targets []stream.ReplicaID) {
	if len(shard.Replicas) <= int(shard.ReplicationFactor) {
		return nil
	}
	for _, r := range shard.Replicas {
		switch {
		case state.Broker(r.NodeId).GetState() != pb.BrokerState_BROKER_STATE_LIVE:
		case r.State == pb.ReplicaState_REPLICA_STATE_NEW: // its copy has not even begun
			return nil
		case r.State == pb.ReplicaState_REPLICA_STATE_CREATED:
			targets = append(targets, stream.ReplicaID(r.Id))
		}
	}
	if len(targets) < int(shard.ReplicationFactor) {
		return nil
	}
	return targets
}

// Holds reports whether this node's disk has a replica of a stream.
func (h *Host) Holds(id uint64) bool { return h.records.Holds(stream.StreamID(id)) }

// execute runs the steps of a plan. Their order keeps the invariants: a replica is on the disk before it
// is reported, and a damaged replica is not served. If a step fails, the other shards' steps still run.
// Nothing here waits for the raft leader, because this node could not follow other changes meanwhile.
func (h *Host) execute(ctx context.Context, p *plan) error {
	h.env.peers.share(h.partners.follow(p)) // first, so that new streams open while the disk works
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
	if len(p.purge) > 0 {
		failed = append(failed, h.records.Purge(p.purge))
	}
	failed = append(failed, h.records.Create(p.create))
	if len(p.giveUp) > 0 {
		failed = append(failed, h.records.AcceptLoss(p.giveUp))
	}
	for _, s := range p.serve {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if r := h.records.Replica(s.key); r == nil || r.Corrupt() {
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
	shard := stream.ShardID{Stream: stream.StreamID(r.StreamId), Number: r.Shard}
	return stream.ReplicaKey{Shard: shard, Replica: stream.ReplicaID(r.ReplicaId)}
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
	s.stream.storage.applyTo(s.log)
	s.log.ExpectSize(s.stream.shardBytes.Load())
	if s.stream.leases { // consumers can't read without their leases
		h.records.Replica(key).UseReserve()
	}
	h.shards.put(key.Shard, s)
	if s.log.End() > 0 { // a new shard must not change the node's health
		h.unrestored = append(h.unrestored, s)
		h.restoring.Add(1)
		wait.Wake(h.wakeRestore)
	}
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
		added := len(h.unrestored)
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
				h.logger.Warn("can't read from a shard's log which requests it has stored; will retry, and refuse possible duplicates until then", "shard", s.Key().Shard, "error", err)
				failed = append(failed, s)
				again.Reset(restoreAgain)
			}
		}
		h.restoring.Add(-int64(added))
	}
}

// Restoring returns the number of replicas that wait for their first round of restoreRequests. Retries do not count, or
// one unreadable replica would block a rolling restart.
func (h *Host) Restoring() int { return int(h.restoring.Load()) }

func (h *Host) stopServing(id stream.ShardID) {
	h.mu.Lock()
	s := h.shards.remove(id)
	h.mu.Unlock()
	if s != nil {
		s.Close()
	}
}

// accepted reports whether an operator has given up the whole damaged range.
func accepted(shard *pb.Shard, d recordlog.Corruption) bool {
	return slices.ContainsFunc(shard.Recoveries, func(r *pb.Recovery) bool {
		return !r.BehindEnd && r.ReplicaId == uint64(d.Key.Replica) && r.Start <= uint64(d.Range.Start) && uint64(d.Range.End) <= r.End
	})
}
