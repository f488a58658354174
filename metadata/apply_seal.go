package metadata

import (
	"slices"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file has the end of a shard's life. A reshard first stops the puts to its parents (SEALING). Each
// parent's leader then seals it, which fixes its final offset. The last seal closes the parents and opens
// the children. A closed shard expires with its last record.
//
// Intermediate (passing) shards are only steps between parents and children, and never have records.

// resharding returns a stream that is being resharded, or a refusal.
func (d *draft) resharding(id uint64) (*entry, *pb.CommandResult) {
	e := d.entry(id)
	switch {
	case e == nil:
		return nil, refuse(stream.NotFound, "no stream %d", id)
	case e.stream.GetStatus() != pb.StreamStatus_STREAM_STATUS_UPDATING || e.stream.GetReshard() == nil:
		return nil, wrongState(e.stream)
	}
	return e, nil
}

// sealParents stops writes to the parents of a reshard. Puts then wait until
// the last parent is sealed and the children open. To keep that wait short,
// sealParents refuses until every parent and every child has a leader.
func (d *draft) sealParents(c *pb.SealParents) *pb.CommandResult {
	e, res := d.resharding(c.GetStreamId())
	if res != nil {
		return res
	}
	if d.now < e.stream.GetTransitionAfterMs() {
		return wrongState(e.stream)
	}
	if why := sealWaitsFor(e); why != "" {
		res := wrongState(e.stream)
		res.Detail += ": " + why
		return res
	}
	for _, n := range e.stream.GetReshard().GetParents() {
		if e.shard(n).GetState() == pb.ShardState_SHARD_STATE_OPEN {
			d.editShard(c.GetStreamId(), n).State = pb.ShardState_SHARD_STATE_SEALING
			e = d.entry(c.GetStreamId())
		}
	}
	return &pb.CommandResult{StreamId: c.GetStreamId()}
}

// SealWaitsFor returns a message that explains why the parents of the stream's reshard cannot be
// sealed yet. It returns "" if they can, or if no reshard is in progress.
func (s *State) SealWaitsFor(id uint64) string {
	if e := s.entry(id); e != nil {
		return sealWaitsFor(e)
	}
	return ""
}

func sealWaitsFor(e *entry) string {
	for _, n := range e.stream.GetReshard().GetChildren() {
		if node, waits := awaits(e.shard(n)); waits {
			return stream.ShardName(n) + " waits for a replica on " + node
		}
		if e.shard(n).GetLeader() == 0 {
			return stream.ShardName(n) + " has no leader"
		}
	}
	for _, n := range e.stream.GetReshard().GetParents() {
		if sh := e.shard(n); sh.GetLeader() == 0 && sh.GetState() == pb.ShardState_SHARD_STATE_OPEN {
			return stream.ShardName(n) + " has no leader"
		}
	}
	return ""
}

// sealShards sets the final offsets that the shards' leaders report (I21). A
// refused item does not fail the command.
func (d *draft) sealShards(c *pb.SealShards) *pb.CommandResult {
	if res := d.checkIncarnation(c.GetNodeId(), c.GetIncarnation()); res != nil {
		return res
	}
	items := make([]pb.ErrorKind, len(c.GetSeals()))
	var touched []uint64
	for i, seal := range c.GetSeals() {
		items[i] = pb.ErrorKind(d.seal(c.GetNodeId(), seal))
		if id := seal.GetStreamId(); items[i] == 0 && !slices.Contains(touched, id) {
			touched = append(touched, id)
		}
	}
	for _, id := range touched {
		d.endReshard(id)
	}
	return &pb.CommandResult{Items: items}
}

func (d *draft) seal(node string, c *pb.Seal) stream.Kind {
	sh := d.Shard(c.GetStreamId(), c.GetShard())
	switch {
	case sh == nil:
		return stream.NotFound
	case sh.GetSealed():
		if sh.GetFinalOffset() != c.GetFinalOffset() {
			return stream.Stale // a final offset never changes
		}
		return 0
	case sh.GetState() != pb.ShardState_SHARD_STATE_SEALING,
		d.Stream(c.GetStreamId()).GetStatus() != pb.StreamStatus_STREAM_STATUS_UPDATING:
		return stream.WrongState
	// The final offset is valid only if the leader and the in-sync set have not
	// changed since the leader determined it.
	case sh.GetEpoch() != c.GetEpoch(), sh.GetVersion() != c.GetVersion(),
		ReplicaByID(sh, sh.GetLeader()).GetNodeId() != node:
		return stream.Stale
	}
	sh = d.editShard(sh.GetStreamId(), sh.GetNumber())
	sh.Sealed, sh.FinalOffset = true, c.GetFinalOffset()
	sh.LastArrivalMs = max(c.GetLastArrivalMs(), ArchivedMs(sh)) // the log may be empty
	return 0
}

// endReshard closes the parents and opens the children once all parents are
// sealed (I21). It does both in one raft entry, so that the open shards cover
// the hash space at every index.
//
// A shard is open from CreatedMs through ClosedMs, and its children start 1 ms
// later. So each hash key has exactly one open shard in every millisecond.
// Intermediate shards get a millisecond of their own.
//
// Children start in a later second than their parents, because sequence numbers begin with that
// second and must increase across the reshard. The children's start can therefore be in the future
// if the parents are young, or were created while the cluster's time was ahead.
func (d *draft) endReshard(id uint64) {
	e, res := d.resharding(id)
	if res != nil {
		return
	}
	re := e.stream.GetReshard()
	opened := d.now
	for _, n := range re.GetParents() {
		parent := e.shard(n)
		if !parent.GetSealed() {
			return
		}
		nextSecond := max(CreatedSecond(parent), parent.GetRenewedS()) + 1
		// Children also start after the parent's last record, because a reader that
		// starts at a timestamp reads only the shards that were open from then on.
		opened = max(opened, nextSecond*1000, parent.GetLastArrivalMs()+1)
	}
	// The shards that this reshard created are last in the list.
	first := len(e.shards) - len(re.GetChildren()) - len(re.GetPassing())
	created := make(map[uint32]int64) // Unix ms, by shard number
	closed := make(map[uint32]int64)
	// Parents precede their children in the list, so created has the time of each intermediate parent when its child needs it.
	for _, sh := range e.shards[first:] {
		at := opened
		for _, p := range sh.GetParents() {
			if before, made := created[p]; made {
				at = max(at, before+1)
			}
		}
		created[sh.GetNumber()] = at
		for _, p := range sh.GetParents() {
			closed[p] = at - 1
		}
		// A command without mayJump never turns cluster time back, so the time can advance to the new shards' start.
		if !d.mayJump {
			d.now = max(d.now, at)
		}
	}
	end := func(n uint32) {
		sh := d.editShard(id, n)
		sh.State, sh.Sealed = pb.ShardState_SHARD_STATE_CLOSED, true
		sh.ClosedMs = closed[n]
	}
	for _, n := range re.GetParents() {
		end(n)
	}
	for _, n := range re.GetPassing() {
		end(n)
		d.Shard(id, n).CreatedMs = created[n]
	}
	for _, n := range re.GetChildren() {
		sh := d.editShard(id, n)
		sh.State = pb.ShardState_SHARD_STATE_OPEN
		if !sh.GetMirrored() {
			sh.CreatedMs = created[n]
		}
	}
	if d.Stream(id).GetMirror().GetPromoting() {
		d.endMirror(id)
	}
	s := d.editStream(id)
	s.Status, s.TransitionAfterMs = pb.StreamStatus_STREAM_STATUS_ACTIVE, 0
	s.Reshard = nil
	d.recount(d.entry(id))
}

// expireShards sets closed shards to EXPIRED once all their records have
// expired. A refused item does not fail the command.
func (d *draft) expireShards(c *pb.ExpireShards) *pb.CommandResult {
	e := d.entry(c.GetStreamId())
	if e == nil {
		return refuse(stream.NotFound, "no stream %d", c.GetStreamId())
	}
	if e.stream.GetStatus() == pb.StreamStatus_STREAM_STATUS_DELETING {
		return wrongState(e.stream)
	}
	items := make([]pb.ErrorKind, len(c.GetShards()))
	var expired []*pb.Shard
	for i, n := range c.GetShards() {
		old := d.Shard(c.GetStreamId(), n)
		items[i] = pb.ErrorKind(d.expireShard(e.stream, n))
		if d.Shard(c.GetStreamId(), n).GetState() != old.GetState() {
			expired = append(expired, old)
		}
	}
	for _, k := range kinds {
		k.store.shardsExpired(d, c.GetStreamId(), expired)
	}
	return &pb.CommandResult{Items: items}
}

func (d *draft) expireShard(s *pb.Stream, number uint32) stream.Kind {
	sh := d.Shard(s.GetId(), number)
	switch {
	case sh == nil:
		return stream.NotFound
	case sh.GetState() == pb.ShardState_SHARD_STATE_EXPIRED:
		return 0
	case !IsExpired(d.cluster, s, sh, d.now):
		return stream.WrongState
	}
	sh = d.editShard(s.GetId(), number)
	sh.State = pb.ShardState_SHARD_STATE_EXPIRED
	clearReplicas(sh)
	sh.Archive = nil
	sh.Epoch++
	return 0
}

// IsExpired reports whether a shard is closed and all of its records have expired at nowMs, in the
// cluster's time.
func IsExpired(c *pb.ClusterInfo, s *pb.Stream, sh *pb.Shard, nowMs int64) bool {
	return sh.GetState() == pb.ShardState_SHARD_STATE_CLOSED && sh.GetClosedMs() < ExpiredBefore(c, s, nowMs)
}
