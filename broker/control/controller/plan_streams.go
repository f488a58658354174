package controller

import (
	"slices"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// This file has what a plan decides about whole streams. As in AWS, streams and their consumers pass
// through states such as CREATING. The controller ends such a state, but not before its TransitionAfterMs.

// stream plans the next step of a stream, and decides whether the plan may change its shards.
func (p *planner) stream(s *pb.Stream) {
	if s.Status == pb.StreamStatus_STREAM_STATUS_DELETING {
		p.endDeletion(s)
		return
	}
	if metadata.HoldsName(s) { // a deleted stream that is kept for an undelete only loses its name
		p.proposeAt(s.Deletion.TransitionAfterMs, removeCommand(s.Id))
	}
	awaitsReplicas := s.Status == pb.StreamStatus_STREAM_STATUS_CREATING && !metadata.IsRestoring(s)
	if awaitsReplicas && allFormed(p.state.Shards(s.Id)) {
		activate := &pb.ActivateStream{StreamId: s.Id}
		p.proposeAt(s.TransitionAfterMs, &pb.Command{Op: &pb.Command_ActivateStream{ActivateStream: activate}})
		if p.isDue(s.TransitionAfterMs) {
			p.skipped = append(p.skipped, s.Id)
			return
		}
	}
	p.consumers(s)
	for _, t := range metadata.DeliveryTransitions(s) {
		p.proposeAt(t.AfterMs, t.End)
	}
	if s.Status == pb.StreamStatus_STREAM_STATUS_UPDATING && s.Reshard == nil {
		p.proposeAt(s.TransitionAfterMs, &pb.Command{Op: &pb.Command_EndUpdate{EndUpdate: &pb.EndUpdate{StreamId: s.Id}}})
	}
	changesShards := p.reshard(s)
	if changesShards {
		p.skipped = append(p.skipped, s.Id)
	} else {
		p.changeable = append(p.changeable, s)
	}
}

// endDeletion ends the state DELETING, which tells the brokers to delete their replicas (I16). It
// waits only until this node has deleted its replicas, because clients may need the stream's name
// again. A broker that is down deletes its replicas when it returns.
func (p *planner) endDeletion(s *pb.Stream) {
	switch {
	case !p.isDue(s.TransitionAfterMs):
		p.planAgainAt(s.TransitionAfterMs)
	case p.view.holds(s.Id):
		p.next = min(p.next, retryAfter)
	default:
		p.urgent = append(p.urgent, removeCommand(s.Id))
	}
}

// consumers ends the states CREATING and DELETING of a stream's consumers.
func (p *planner) consumers(s *pb.Stream) {
	due := false
	for _, c := range s.Consumers {
		if c.Status != pb.ConsumerStatus_CONSUMER_STATUS_ACTIVE {
			p.planAgainAt(c.TransitionAfterMs)
			due = due || p.isDue(c.TransitionAfterMs)
		}
	}
	if due {
		advance := &pb.AdvanceConsumers{StreamId: s.Id}
		p.urgent = append(p.urgent, &pb.Command{Op: &pb.Command_AdvanceConsumers{AdvanceConsumers: advance}})
	}
}

// purge ends the deleted streams whose time for an undelete is over. The metadata checks the time
// again, because only a command reveals a jump of the clock as a gap.
func (p *planner) purge() {
	for _, s := range p.changeable {
		if !metadata.IsSoftDeleted(s) {
			continue
		}
		untilMs := metadata.SoftDeletedUntil(p.state.Cluster(), s, p.view.nowMs)
		p.planAgainAt(untilMs)
		if p.isDue(untilMs) {
			p.purges = append(p.purges, purgeCommand(s.Id))
		}
	}
}

// allFormed reports whether the first replicas of all shards are on their disks.
func allFormed(shards []*pb.Shard) bool {
	return !slices.ContainsFunc(shards, func(s *pb.Shard) bool { return !metadata.IsFormed(s) })
}
