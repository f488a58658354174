package controller

import (
	"cmp"
	"maps"
	"slices"

	"shardstream/metadata"
	"shardstream/placement"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// chooseGroups sets p.groups, the sets of brokers that hold the replicas of the same shards. It considers
// the brokers that stay in the cluster, and stores the groups if they have changed. Up to three brokers
// are one group, which needs no record.
func (p *planner) chooseGroups() {
	p.chooseWeights()
	var brokers []placement.Broker
	for _, b := range p.state.Brokers() {
		if p.brokerStays(b.NodeId) {
			weight := placement.WeightOf(p.weights, b.NodeId)
			brokers = append(brokers, placement.Broker{Node: stream.NodeID(b.NodeId), Zone: b.Zone, Weight: weight})
		}
	}
	stored := metadata.Groups(p.state.Cluster())
	stores := len(brokers) > placement.GroupSize || (len(stored) > 0 && len(brokers) > 0)
	previous := stored
	if stores && len(stored) == 0 {
		previous = p.groupsInUse()
	}
	p.groups = placement.Groups(previous, brokers)
	if !stores {
		return
	}
	reweighed := !maps.Equal(p.weights, p.state.Cluster().GetGrouping().GetWeights())
	regrouped := !slices.EqualFunc(p.groups, stored, slices.Equal)
	resumes := p.halted() && p.rebalancing()
	if reweighed || regrouped || resumes {
		p.storeGroups("")
	}
}

// chooseWeights sets p.weights. Only a rebalance changes them, because other files can take a disk's capacity for a while,
// and new groups make shards move.
func (p *planner) chooseWeights() {
	p.weights = p.state.Cluster().GetGrouping().GetWeights()
	if !p.rebalancing() || p.view.awaitsDisks || p.awaitsBroker() || p.isCopying() {
		return
	}
	if capacities := p.capacities(); placement.SizesMatter(p.storedBytes, capacities) {
		p.weights = placement.Weights(p.weights, capacities)
	}
}

// groupsInUse returns the sets of brokers that hold shards together, those with the most shards first.
func (p *planner) groupsInUse() []placement.Group {
	groups, shards := make(map[string]placement.Group), make(map[string]int)
	for _, s := range p.state.Streams() {
		for _, shard := range p.state.Shards(s.Id) {
			g := metadata.GroupOf(shard)
			key := keyOf(g)
			groups[key] = g
			shards[key]++
		}
	}
	var all []placement.Group
	mostShardsFirst := func(x, y string) int { return cmp.Or(cmp.Compare(shards[y], shards[x]), cmp.Compare(x, y)) }
	for _, key := range slices.SortedFunc(maps.Keys(groups), mostShardsFirst) {
		all = append(all, groups[key])
	}
	return all
}

func (p *planner) storeGroups(haltedBy string) {
	p.grouping = &pb.Grouping{HaltedBy: haltedBy, Weights: p.weights}
	for _, g := range p.groups {
		p.grouping.Groups = append(p.grouping.Groups, &pb.BrokerGroup{NodeIds: metadata.NodeIDs(g)})
	}
}

// halted reports whether a full disk has stopped the moves into groups that no operator has asked for (see finishMove). The
// stop is stored with the groups. Otherwise the moves would fill that disk again as soon as it has some room. A rebalance or
// a change of the groups ends it.
func (p *planner) halted() bool { return p.state.Cluster().GetGrouping().GetHaltedBy() != "" }
