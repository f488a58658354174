package controller

import (
	"time"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// goneFor is how long the metadata remembers a removed broker. If the name is used again within
// that time, its incarnations continue to increase. So a node that has been down, and that
// remembers the previous disk, does not mistake the new disk for an old copy.
const goneFor = 30 * 24 * time.Hour

// reshard plans the next step of a stream's reshard, or else the expiry of its closed shards. It reports
// whether a command changes the stream's shards; no other command of this plan may then change them.
//
// The controller only starts the sealing of the parents. Their leaders then propose the seals, and
// writes wait until the last seal. So any delay must come before this step: the time that the
// caller of the API has asked for, and the rest of the second in which a parent was created. The
// children need a later second, because their sequence numbers begin with their creation second.
func (p *planner) reshard(s *pb.Stream) bool {
	if !p.awaitSeal(s) {
		return p.expire(s)
	}
	p.urgent = append(p.urgent, &pb.Command{Op: &pb.Command_SealParents{SealParents: &pb.SealParents{StreamId: s.Id}}})
	return true
}

// awaitSeal reports whether the sealing of a reshard's parents can begin now. If it must wait for a
// time, awaitSeal schedules a plan for then.
func (p *planner) awaitSeal(s *pb.Stream) (isReady bool) {
	re := s.Reshard
	if re == nil || p.state.Shard(s.Id, re.Parents[0]).GetState() != pb.ShardState_SHARD_STATE_OPEN {
		return false
	}
	for _, ms := range []int64{s.TransitionAfterMs, p.secondAfter(s.Id, re.Parents)} {
		if !p.isDue(ms) {
			p.planAgainAt(ms)
			return false
		}
	}
	return p.state.SealWaitsFor(s.Id) == "" && p.allCommit(s.Id, re.Parents) && p.allCommit(s.Id, re.Children)
}

// allCommit reports whether all of these shards can commit records now, because no member
// of an in-sync set is dead or damaged. A parent that can't commit can't be sealed, and
// writes to all other parents would wait for it.
func (p *planner) allCommit(id uint64, shards []uint32) bool {
	for _, n := range shards {
		shard := p.state.Shard(id, n)
		for _, r := range shard.Replicas {
			isIntact := r.State == pb.ReplicaState_REPLICA_STATE_CREATED
			isFenced := p.brokers[r.NodeId].GetState() == pb.BrokerState_BROKER_STATE_FENCED
			if inSync(shard, r) && (!isIntact || isFenced) {
				return false
			}
		}
		// A stranded shard takes no puts, but its leader can seal it.
		if len(shard.InSync) < int(shard.MinInSync) && !metadata.Stranded(shard) {
			return false
		}
	}
	return true
}

// secondAfter returns the start of the first second, in Unix ms, after the creation of all
// these shards. If a shard was created while the cluster's time was ahead by mistake,
// secondAfter returns 0: waiting could take years, and the metadata lets children begin
// after their parents in any case.
func (p *planner) secondAfter(id uint64, shards []uint32) int64 {
	second := int64(0)
	for _, n := range shards {
		second = max(second, p.state.Shard(id, n).GetCreatedMs()/1000+1)
	}
	if second*1000-p.view.nowMs > time.Second.Milliseconds() {
		return 0
	}
	return second * 1000
}

// expire plans the expiry of closed shards whose records are all older than the retention.
// It reports whether there are any. Otherwise it lets the metadata forget the shards that expired a while ago.
func (p *planner) expire(s *pb.Stream) bool {
	expired := metadata.RetainedSince(p.state.Cluster(), s, p.view.nowMs)
	var old []uint32
	for _, shard := range p.state.Shards(s.Id) {
		if shard.State != pb.ShardState_SHARD_STATE_CLOSED {
			continue
		}
		expiryMs := p.whenPassed(shard.ClosedMs, expired)
		p.planAgainAt(expiryMs)
		if p.isDue(expiryMs) && len(old) < itemsPerCommand {
			old = append(old, shard.Number)
		}
	}
	if len(old) > 0 {
		expire := &pb.ExpireShards{StreamId: s.Id, Shards: old}
		p.urgent = append(p.urgent, &pb.Command{Op: &pb.Command_ExpireShards{ExpireShards: expire}})
		return true
	}
	if closedMs, ok := p.state.OldestForgettable(s.Id); ok {
		before := expired - metadata.ForgetAfter.Milliseconds()
		forget := &pb.ForgetShards{StreamId: s.Id, ClosedBeforeMs: before}
		p.proposeAt(p.whenPassed(closedMs, before), &pb.Command{Op: &pb.Command_ForgetShards{ForgetShards: forget}})
	}
	return false
}

// whenPassed returns when a cutoff that advances with the cluster's time, and is at cutoffMs now, is past ms.
func (p *planner) whenPassed(ms, cutoffMs int64) int64 { return p.view.nowMs + (ms + 1 - cutoffMs) }

// forgetBrokers deletes brokers from the metadata that left the cluster long ago. It keeps brokers
// that still have a raft server, so that the controller knows which servers to remove.
func (p *planner) forgetBrokers() {
	for _, b := range p.state.Brokers() {
		if b.State == pb.BrokerState_BROKER_STATE_GONE && !p.view.inRaft[b.NodeId] {
			forget := &pb.RemoveBroker{NodeId: b.NodeId, Forget: true}
			p.proposeAt(b.ChangedMs+goneFor.Milliseconds(), &pb.Command{Op: &pb.Command_RemoveBroker{RemoveBroker: forget}})
		}
	}
}
