package controller

import (
	"cmp"
	"slices"

	"shardstream/metadata"
	"shardstream/placement"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file estimates, for a plan, how full each disk will be when the running copies have ended. A copy is a replica
// that is still catching up. The plan aborts the copies that no longer fit.

// An unfinishedCopy is a replica that the plan may abort.
type unfinishedCopy struct {
	id        uint64
	size, has int64
	urgency   placement.Urgency
	limit     float64 // the usage above which the copy is aborted
}

// reported returns the size of a replica on its disk, and the size that it would have without compressed blocks.
func (p *planner) reported(r *pb.Replica) (stored, plain int64) {
	report := p.view.disks[r.NodeId]
	stored = report.GetReplicas()[r.Id]
	return stored, stored + report.GetBlockSavings()[r.Id]
}

// bytesOf returns the size that a replica will have once it is compressed as well as the shard's best replica. Each broker
// compresses its own log in the background, so the stored sizes of equal replicas differ. The estimate makes them comparable,
// and it is safe because a disk that is low on space catches up on compression. The ratio of a replica with less than half as
// many bytes does not count.
func (p *planner) bytesOf(shard *pb.Shard, r *pb.Replica) int64 {
	bytes, plain := p.reported(r)
	for _, other := range shard.Replicas {
		if otherBytes, otherPlain := p.reported(other); otherPlain > otherBytes && otherPlain >= plain/2 {
			bytes = min(bytes, int64(float64(plain)*float64(otherBytes)/float64(otherPlain)))
		}
	}
	return bytes
}

// sizeOf returns the size of a complete replica of a shard. A dead broker's last report counts only if the shard has no
// leader, because the shard may have been trimmed since.
func (p *planner) sizeOf(shard *pb.Shard) (bytes int64) {
	for _, r := range shard.Replicas {
		if inSync(shard, r) && (shard.Leader == 0 || p.brokers[r.NodeId].GetState() != pb.BrokerState_BROKER_STATE_FENCED) {
			bytes = max(bytes, p.bytesOf(shard, r))
		}
	}
	return bytes
}

// urgency returns how much a shard needs a replica that is not in sync yet.
func (p *planner) urgency(shard *pb.Shard) placement.Urgency {
	switch serving := metadata.CountReplicas(shard, func(shard *pb.Shard, r *pb.Replica) bool {
		state := p.brokers[r.NodeId].GetState()
		return metadata.IsIntactMember(shard, r) && (state == pb.BrokerState_BROKER_STATE_LIVE || state == pb.BrokerState_BROKER_STATE_DRAINING)
	}); {
	case serving < int(shard.MinInSync):
		return placement.Blocked
	case serving+metadata.CountReplicas(shard, p.isAvoided) < int(shard.ReplicationFactor):
		return placement.Degraded
	}
	return placement.Planned
}

// measureSpace sets p.space, p.storedBytes and p.aborted. It makes two estimates for each disk. p.space, which admits new
// copies, has the reported usage plus the bytes that replicas still lack (incoming). Aborts use the sum of the complete sizes
// of the replicas that the metadata lists (final), or the reported usage if that is higher.
func (p *planner) measureSpace() {
	if len(p.view.disks) == 0 {
		return
	}
	incoming, final := make(map[string]int64), make(map[string]int64) // final omits replicas that are about to be deleted
	copies := make(map[string][]unfinishedCopy)
	var blocked []*pb.Shard // lack a replica, and accept no writes
	for shard := range p.storedShards {
		size := p.sizeOf(shard)
		if size == 0 {
			continue
		}
		p.storedBytes += size
		if p.stayingReplicas(shard) < int(shard.MinInSync) && p.urgency(shard) == placement.Blocked && canCatchUp(p.state, shard) {
			blocked = append(blocked, shard)
		}
		for _, r := range shard.Replicas {
			if r.State == pb.ReplicaState_REPLICA_STATE_LOST {
				continue
			}
			// A report can be older than the end of a copy, so replicas that are in sync count here too.
			has := p.bytesOf(shard, r)
			incoming[r.NodeId] += max(0, size-has)
			final[r.NodeId] += size
			if limit := p.abortLimit(shard, r, size); limit != 0 {
				copies[r.NodeId] = append(copies[r.NodeId], unfinishedCopy{r.Id, size, has, p.urgency(shard), limit})
			}
		}
	}
	p.space = &placement.Space{Disks: make(map[stream.NodeID]placement.Disk), HighWater: p.view.highWater}
	p.aborted = make(map[uint64]bool)
	for node, report := range p.view.disks {
		d := report.disk()
		d.Used += incoming[node]
		if p.view.health[node].Full { // beats are newer than reports, and cover the journal's disk too
			d.Used = max(d.Used, d.Capacity)
		}
		p.space.Disks[stream.NodeID(node)] = d
		p.chooseAborts(placement.Disk{Capacity: d.Capacity, Used: max(final[node], report.Used)}, copies[node])
	}
	for _, shard := range blocked {
		if len(p.aborted) == 0 { // the next plan sees the freed space
			p.makeRoomFor(shard, final, copies)
		}
	}
}

// makeRoomFor aborts less urgent copies on one broker, if only that lets a blocked shard's copy fit. The maps are by node.
func (p *planner) makeRoomFor(shard *pb.Shard, final map[string]int64, copies map[string][]unfinishedCopy) {
	var fewest []uint64
	brokers, _ := p.targets()
	for _, b := range brokers {
		if metadata.ReplicaOn(shard, b.Node) != nil {
			continue
		}
		d := placement.Disk{Capacity: p.space.Disks[b.Node].Capacity, Used: final[string(b.Node)]}
		fits := func() bool { return d.Fits(p.sizeOf(shard), placement.Blocked.CopyLimit()) }
		if fits() {
			return
		}
		var ids []uint64
		for _, c := range copies[string(b.Node)] { // in the order of chooseAborts
			if c.urgency != placement.Blocked && !fits() {
				ids, d.Used = append(ids, c.id), d.Used-c.size
			}
		}
		if fits() && (fewest == nil || len(ids) < len(fewest)) {
			fewest = ids
		}
	}
	for _, id := range fewest {
		p.aborted[id] = true
	}
}

// storedShards yields the shards that have replicas, except those of streams that are being deleted.
func (p *planner) storedShards(yield func(*pb.Shard) bool) {
	for _, s := range p.state.Streams() {
		if s.Status == pb.StreamStatus_STREAM_STATUS_DELETING {
			continue
		}
		for _, shard := range p.state.Shards(s.Id) {
			if len(shard.Replicas) > 0 && !yield(shard) {
				return
			}
		}
	}
}

// abortLimit returns the disk usage above which the plan aborts the copy to a replica, or 0 if it never does. size is that of
// a complete replica.
//
// An abort suits a new copy. A replica that has only fallen behind should stay, because it still has most of the records. The
// metadata can't always tell the two apart, so the share of the records that the replica has decides:
//   - With at least half, it stays if the shard accepts no puts without it.
//   - A tiny replica with less than half frees almost nothing, so it is aborted only if the disk would overflow.
//   - An added replica (see isAdded), or one with less than half, counts as new, and gets the limit of its urgency.
//   - With less than nine tenths, it gets the highest limit of any urgency. With more, it stays.
//
// On a disk that is full already, only added replicas are aborted.
func (p *planner) abortLimit(shard *pb.Shard, r *pb.Replica, size int64) float64 {
	switch has := p.bytesOf(shard, r); {
	case inSync(shard, r), !canCatchUp(p.state, shard), p.brokers[r.NodeId].GetState() != pb.BrokerState_BROKER_STATE_LIVE:
	case p.urgency(shard) == placement.Blocked && has >= size/2: // it may be the only second copy of most records
	case p.view.disks[r.NodeId].disk().IsNegligible(size) && !p.full(r.NodeId) && has < size/2:
		return 1
	case isAdded(shard, r), !p.full(r.NodeId) && has < size/2:
		return p.urgency(shard).AbortLimit()
	case !p.full(r.NodeId) && has < size/10*9:
		return placement.Blocked.AbortLimit()
	}
	return 0
}

// chooseAborts gives up copies until the others fit on a disk. It begins with the least urgent, and of those with the least advanced.
func (p *planner) chooseAborts(d placement.Disk, copies []unfinishedCopy) {
	slices.SortFunc(copies, func(x, y unfinishedCopy) int {
		return cmp.Or(cmp.Compare(x.limit, y.limit), cmp.Compare(x.urgency, y.urgency), cmp.Compare(x.has, y.has), cmp.Compare(y.id, x.id))
	})
	for _, c := range copies {
		if !d.Fits(0, c.limit) {
			p.aborted[c.id] = true
			d.Used -= c.size
		}
	}
}

// abortCopies drops a shard's copies that no longer fit, and reports whether it had any.
func (p *planner) abortCopies(shard *pb.Shard) (found bool) {
	for _, r := range shard.Replicas {
		if p.aborted[r.Id] {
			p.drops, found = append(p.drops, change(shard, r.Id)), true
		}
	}
	return found
}

// capacities returns the known capacities of the brokers that stay, by node.
func (p *planner) capacities() map[string]int64 {
	all := make(map[string]int64)
	for node, report := range p.view.disks {
		if p.brokerStays(node) {
			all[node] = report.steadyCapacity()
		}
	}
	return all
}
