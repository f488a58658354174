package metadata

import (
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A promotion ends a mirror, so that the stream takes puts. It keeps the shards open (promote), or on request replaces them in a
// reshard (planPromotion).
//
// Sequence numbers must keep increasing, but the counters of copied records come from the source, and can be far above this
// cluster's offsets. The most significant part of a sequence number is the second of the shard's creation. So in both cases, the
// new records get a later second of creation than all copied records.

// TakesCopies reports whether a shard takes only the records of its mirror's source (M3).
func TakesCopies(sh *pb.Shard) bool { return sh.GetMirrored() && !sh.GetPromoted() }

// PromotedSecond returns the second of creation in the sequence numbers of a promoted shard's own records.
// It returns 0 for any other shard.
func PromotedSecond(sh *pb.Shard) int64 {
	if !sh.GetPromoted() {
		return 0
	}
	return sh.GetRenewedS()
}

// SecondOfPuts returns the second of creation in the sequence numbers of the records that clients put into a shard.
func SecondOfPuts(sh *pb.Shard) int64 {
	if sh.GetPromoted() {
		return sh.GetRenewedS()
	}
	return CreatedSecond(sh)
}

// promote lets the open shards of a mirror take puts. Their numbers get a second that is later than that of each copied
// record (M6). It is also later than now, so the numbers that the source has not sent sort before them too.
func (d *draft) promote(s *pb.Stream) *pb.CommandResult {
	if ClientStatus(s) != pb.StreamStatus_STREAM_STATUS_ACTIVE {
		return wrongState(s)
	}
	for _, sh := range d.Shards(s.GetId()) {
		if sh.GetMirrored() && sh.GetState() == pb.ShardState_SHARD_STATE_OPEN {
			d.promoteShard(d.editShard(s.GetId(), sh.GetNumber()))
		}
	}
	d.endMirror(s.GetId())
	return nil
}

// promoteShard lets a mirrored shard take puts. The shard must come from editShard.
func (d *draft) promoteShard(sh *pb.Shard) {
	sh.Promoted = true
	sh.RenewedS = max(d.now/1000, CreatedSecond(sh), sh.GetRenewedS()) + 1
}

// endMirror makes a mirror an ordinary stream, and starts its standby consumers.
func (d *draft) endMirror(id uint64) {
	d.editStream(id).Mirror = nil
	d.activateStandbys(id)
}

// planPromotion replaces each open mirrored shard. The new shards begin in a later second, so their numbers are
// higher than all copied ones (M6). After NewSuccessorState, no such shard is left.
func planPromotion(e *entry) (*reshardPlan, *pb.CommandResult) {
	if e.stream.GetMirror() == nil {
		return nil, refuse(stream.Invalid, "stream %q is no mirror", e.stream.GetName())
	}
	plan, r := &reshardPlan{}, rescaling{next: NextNumber(e.shards)}
	for _, p := range openPieces(e.shards) {
		if e.shard(p.number).GetMirrored() {
			plan.parents = append(plan.parents, p.number)
			r.renew(p)
		}
	}
	plan.made = r.made
	return plan, nil
}
