package controller

import (
	"shardstream/metadata"
	"shardstream/placement"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// repair adds a replica to each incomplete shard, as far as the brokers have room for more. The others wait in the backlog.
func (p *planner) repair() {
	for _, shard := range p.incomplete {
		p.backlog.addRepair(shard, p.toRepair(shard))
	}
	if len(p.backlog.repairs) == 0 {
		return
	}
	copier := p.copier(slotsPerNode)
	p.backlog.takeRepairs(func(shard *pb.Shard) (waits bool) {
		if !p.isCurrent(shard) {
			return false // the plan that saw the change has examined the shard again
		}
		node, waits := copier.Repair(p.toRepair(shard))
		if node != "" {
			p.addReplica(shard, node)
		}
		return waits
	})
}

// toRepair describes an incomplete shard for placement.
func (p *planner) toRepair(shard *pb.Shard) placement.Shard {
	s := placement.Shard{ID: metadata.ShardID(shard), Factor: neededReplicas(shard), Bytes: p.sizeOf(shard), Urgency: p.urgency(shard)}
	for _, r := range shard.Replicas {
		if r.State == pb.ReplicaState_REPLICA_STATE_LOST {
			continue // the broker has lost this replica, and can get a new replica
		}
		b := p.brokers[r.NodeId]
		blocksForming := !metadata.IsFormed(shard) && b.GetState() == pb.BrokerState_BROKER_STATE_FENCED
		lost := !p.staysIn(shard, r) || blocksForming
		s.Replicas = append(s.Replicas, placement.Replica{Node: stream.NodeID(r.NodeId), Zone: b.GetZone(), Lost: lost})
	}
	return s
}

// copier returns a Copier that gives each broker this many slots. Its copies fit into one command with the plan's others.
func (p *planner) copier(slots int) *placement.Copier {
	brokers, underway := p.targets()
	total := itemsPerCommand - placement.GroupSize - len(p.places)
	limits := placement.Limits{Total: total, PerBroker: slots, Step: copiesPerStep, Space: p.space}
	return placement.NewCopier(p.groups, brokers, underway, limits)
}

// countReplicas adds n to p.replicas for each replica of a shard that stays. The shard may be nil.
func (p *planner) countReplicas(shard *pb.Shard, n int) {
	for _, r := range shard.GetReplicas() {
		if p.stays(r) {
			p.replicas[r.NodeId] += n
		}
	}
}

// countCopies counts the replicas of a shard that are not in sync. If any is catching up, the backlog notes the shard.
func (p *planner) countCopies(shard *pb.Shard) {
	isCopying := false
	for _, r := range shard.Replicas {
		switch {
		case inSync(shard, r):
		case p.isAvoided(shard, r):
			if len(shard.Replicas) > int(shard.ReplicationFactor) {
				p.joining++
			}
		case canCatchUp(p.state, shard) && p.brokers[r.NodeId].GetState() == pb.BrokerState_BROKER_STATE_LIVE:
			p.slots[r.NodeId] += placement.Slots(p.sizeOf(shard))
			isCopying = true
		}
	}
	if isCopying {
		p.backlog.copying = append(p.backlog.copying, shard)
	}
}

func (p *planner) addReplica(shard *pb.Shard, node stream.NodeID) {
	p.places = append(p.places, &pb.ReplicaPlace{StreamId: shard.StreamId, Shard: shard.Number, Version: shard.Version, NodeId: string(node)})
}

// targets returns the brokers that may get replicas, and the slots that their running copies take.
func (p *planner) targets() (brokers []placement.Broker, underway map[stream.NodeID]int) {
	underway = make(map[stream.NodeID]int)
	for _, b := range p.state.Brokers() {
		node, h := stream.NodeID(b.NodeId), p.view.health[b.NodeId]
		isMeasured := p.view.disks[b.NodeId].DiskReport != nil // then p.space refuses a copy, and notes what is missing
		isServing := b.State == pb.BrokerState_BROKER_STATE_LIVE && !h.Stalled && !h.Stopping && !p.givenUp[b.NodeId]
		if isServing && (!h.Full || isMeasured) {
			brokers = append(brokers, placement.Broker{Node: node, Zone: b.Zone, Replicas: p.replicas[b.NodeId], Slow: h.Slow})
			if !h.Full {
				underway[node] = p.slots[b.NodeId]
			}
		}
	}
	return brokers, underway
}

// replaceSuspect drops a damaged follower and reports whether it did. A later plan adds a new
// replica, which copies the records from the leader (I13).
//
// If the in-sync set would become too small, the metadata instead replaces the replica with a new
// replica on the same broker. The damaged replica stays on
// the disk until the shard has enough replicas again.
func (p *planner) replaceSuspect(shard *pb.Shard) bool {
	for _, r := range shard.Replicas {
		if r.State != pb.ReplicaState_REPLICA_STATE_SUSPECT || r.Id == shard.Leader || len(shard.Replicas) == 1 {
			continue
		}
		atMinimum := inSync(shard, r) && !metadata.AboveMinInSync(shard)
		if atMinimum && p.brokers[r.NodeId].GetState() != pb.BrokerState_BROKER_STATE_LIVE {
			continue
		}
		p.drops = append(p.drops, change(shard, r.Id))
		return true
	}
	return false
}
