package controller

import (
	"cmp"
	"slices"

	"shardstream/metadata"
	"shardstream/placement"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// An unfinishedCopy is a replica that the plan may abort.
type unfinishedCopy struct {
	id        uint64
	size, has int64
	urgency   placement.Urgency
}

// bytesOf returns the size that a replica's broker has reported.
func (p *planner) bytesOf(r *pb.Replica) int64 { return p.view.disks[r.NodeId].GetReplicas()[r.Id] }

// sizeOf returns the size of a complete replica of a shard.
func (p *planner) sizeOf(shard *pb.Shard) (bytes int64) {
	for _, r := range shard.Replicas {
		if inSync(shard, r) {
			bytes = max(bytes, p.bytesOf(r))
		}
	}
	return bytes
}

// urgency returns how much a shard needs a replica that is not in sync yet.
func (p *planner) urgency(shard *pb.Shard) placement.Urgency {
	switch serving := metadata.CountReplicas(shard, func(shard *pb.Shard, r *pb.Replica) bool {
		state := p.brokers[r.NodeId].GetState()
		return metadata.IsSoundMember(shard, r) && (state == pb.BrokerState_BROKER_STATE_LIVE || state == pb.BrokerState_BROKER_STATE_DRAINING)
	}); {
	case serving < int(shard.MinInSync):
		return placement.Blocked
	case serving < int(shard.ReplicationFactor):
		return placement.Degraded
	}
	return placement.Planned
}

// measureSpace sets p.space, p.storedBytes and p.aborted.
func (p *planner) measureSpace() {
	if len(p.view.disks) == 0 {
		return
	}
	incoming, final := make(map[string]int64), make(map[string]int64) // final omits replicas that are about to be deleted
	copies := make(map[string][]unfinishedCopy)
	for shard := range p.storedShards {
		size := p.sizeOf(shard)
		if size == 0 {
			continue
		}
		p.storedBytes += size
		for _, r := range shard.Replicas {
			if r.State == pb.ReplicaState_REPLICA_STATE_LOST {
				continue
			}
			// A report can be older than the end of a copy, so replicas that are in sync count here too.
			has := p.bytesOf(r)
			incoming[r.NodeId] += max(0, size-has)
			final[r.NodeId] += size
			if p.mayAbort(shard, r, size) {
				copies[r.NodeId] = append(copies[r.NodeId], unfinishedCopy{r.Id, size, has, p.urgency(shard)})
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
		p.chooseAborts(placement.Disk{Capacity: d.Capacity, Used: final[node]}, copies[node])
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

// mayAbort reports whether a replica is an unfinished copy. A replica that has only fallen behind stays, because its
// records are a reserve. That includes each one that a full disk has stopped, unless it was added beside all the others.
func (p *planner) mayAbort(shard *pb.Shard, r *pb.Replica, size int64) bool {
	if inSync(shard, r) || !canCatchUp(p.state, shard) || p.brokers[r.NodeId].GetState() != pb.BrokerState_BROKER_STATE_LIVE {
		return false
	}
	return isAdded(shard, r) || !p.full(r.NodeId) && p.bytesOf(r) < size/2
}

// chooseAborts gives up copies until the others fit on a disk. It begins with the least urgent, and of those with the least advanced.
func (p *planner) chooseAborts(d placement.Disk, copies []unfinishedCopy) {
	slices.SortFunc(copies, func(x, y unfinishedCopy) int {
		return cmp.Or(cmp.Compare(x.urgency, y.urgency), cmp.Compare(x.has, y.has), cmp.Compare(y.id, x.id))
	})
	for _, c := range copies {
		if !d.Fits(0, c.urgency.AbortLimit()) {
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
