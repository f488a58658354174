package shards

import (
	"shardstream/broker/replication/replica"
	"shardstream/stream"
)

// partners tracks the brokers that share a shard with this node. Only those get replication streams and pings. A follower
// is a partner of the other followers too, so that its streams are already open when it is elected.
type partners struct {
	self    stream.NodeID
	byShard map[stream.ShardID]membership // only shards that have other members
	byNode  map[stream.NodeID]sharing
}

// A membership is a shard's replicas, as one of them sees it.
type membership struct {
	members  []replica.Member
	isLeader bool
}

// sharing counts the shards that this node shares with another.
type sharing struct {
	shards int
	led    int // those that this node leads
}

func newPartners(self stream.NodeID) *partners {
	return &partners{self: self, byShard: make(map[stream.ShardID]membership), byNode: make(map[stream.NodeID]sharing)}
}

// follow takes over the members of a plan's shards, and returns the nodes that it has counted anew.
func (p *partners) follow(plan *plan) map[stream.NodeID]sharing {
	touched := make(map[stream.NodeID]sharing)
	for _, id := range plan.stop {
		p.set(id, membership{}, touched)
	}
	for _, s := range plan.serve {
		p.set(s.key.Shard, membership{members: s.view.Members, isLeader: s.view.Leader == s.key.Replica}, touched)
	}
	return touched
}

func (p *partners) set(id stream.ShardID, m membership, touched map[stream.NodeID]sharing) {
	p.count(p.byShard[id], -1, touched)
	p.count(m, +1, touched)
	if len(m.members) > 1 {
		p.byShard[id] = m
	} else {
		delete(p.byShard, id)
	}
}

func (p *partners) count(m membership, n int, touched map[stream.NodeID]sharing) {
	for _, member := range m.members {
		if member.Node == p.self {
			continue
		}
		s := p.byNode[member.Node]
		s.shards += n
		if m.isLeader {
			s.led += n
		}
		p.byNode[member.Node], touched[member.Node] = s, s
	}
}
