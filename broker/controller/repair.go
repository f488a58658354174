package controller

import (
	"shardstream/metadata"
	"shardstream/placement"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// repair adds a replica to each incomplete shard, as far as the brokers have room for more.
func (p *planner) repair() {
	if len(p.incomplete) == 0 {
		return
	}
	var shards []placement.Shard
	for _, shard := range p.incomplete {
		s := placement.Shard{ID: metadata.ShardID(shard), Factor: neededReplicas(shard), Bytes: p.sizeOf(shard), Urgency: p.urgency(shard)}
		for _, r := range shard.Replicas {
			if r.State == pb.ReplicaState_REPLICA_STATE_LOST {
				continue // the broker has lost this replica, and can get a new replica
			}
			lost := !p.staysIn(shard, r)
			if !metadata.IsFormed(shard) {
				lost = lost || p.brokers[r.NodeId].GetState() == pb.BrokerState_BROKER_STATE_FENCED
			}
			s.Replicas = append(s.Replicas, placement.Replica{Node: stream.NodeID(r.NodeId), Zone: p.brokers[r.NodeId].GetZone(), Lost: lost})
		}
		shards = append(shards, s)
	}
	brokers, underway := p.targets()
	limits := placement.Limits{Total: itemsPerCommand, PerBroker: addsPerNode, Space: p.space}
	for _, place := range placement.Repair(shards, p.groups, brokers, underway, limits) {
		p.addReplica(p.shardOf(place.Shard), place.Node)
	}
}

func (p *planner) addReplica(shard *pb.Shard, node stream.NodeID) {
	p.places = append(p.places, &pb.ReplicaPlace{StreamId: shard.StreamId, Shard: shard.Number, Version: shard.Version, NodeId: string(node)})
}

// targets returns the brokers that may get replicas, and how many replicas each of them is
// still copying.
func (p *planner) targets() (brokers []placement.Broker, underway map[stream.NodeID]int) {
	underway = make(map[stream.NodeID]int)
	for _, b := range p.state.Brokers() {
		node, h := stream.NodeID(b.NodeId), p.view.health[b.NodeId]
		isMeasured := p.view.disks[b.NodeId].DiskReport != nil // then p.space refuses a copy, and notes what is missing
		if b.State == pb.BrokerState_BROKER_STATE_LIVE && !h.Stalled && (!h.Full || isMeasured) && !h.Stopping && !p.givenUp[b.NodeId] {
			brokers = append(brokers, placement.Broker{Node: node, Zone: b.Zone, Replicas: p.replicas[b.NodeId], Slow: h.Slow})
			if !h.Full {
				underway[node] = p.catchingUp[b.NodeId]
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
