package metadata

import (
	"slices"

	"shardstream/placement"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A group is a set of brokers that hold the replicas of the same shards. The controller chooses the groups, and stores
// them here, because groups that were only derived from the shards would change whenever a stream is deleted.

// setGrouping stores the groups. They only guide the controller, so they need no check.
func (d *draft) setGrouping(c *pb.SetGrouping) *pb.CommandResult {
	d.editCluster().Grouping = c.GetGrouping()
	return &pb.CommandResult{}
}

// Groups returns the groups of brokers that the controller has stored last.
func Groups(c *pb.ClusterInfo) (groups []placement.Group) {
	for _, stored := range c.GetGrouping().GetGroups() {
		var g placement.Group
		for _, node := range stored.GetNodeIds() {
			g = append(g, stream.NodeID(node))
		}
		groups = append(groups, g)
	}
	return groups
}

// NodeIDs returns nodes in the form that messages have.
func NodeIDs(nodes []stream.NodeID) []string {
	ids := make([]string, len(nodes))
	for i, node := range nodes {
		ids[i] = string(node)
	}
	return ids
}

// GroupOf returns the brokers that have a shard's replicas.
func GroupOf(sh *pb.Shard) placement.Group {
	g := make(placement.Group, len(sh.GetReplicas()))
	for i, r := range sh.GetReplicas() {
		g[i] = stream.NodeID(r.GetNodeId())
	}
	slices.Sort(g)
	return g
}

// Regroups reports whether a shard moves to a group by itself if it is in none. A shard that takes no
// more records costs no messages, so it stays where it is until it expires.
func Regroups(s *pb.Stream, sh *pb.Shard) bool {
	return sh.GetState() == pb.ShardState_SHARD_STATE_OPEN && s.GetStatus() == pb.StreamStatus_STREAM_STATUS_ACTIVE && !IsDeleted(s)
}

// InGroup reports whether a shard's replicas are on exactly the brokers of one of the groups.
func InGroup(sh *pb.Shard, groups []placement.Group) bool {
	for _, g := range groups {
		held := 0
		for held < len(g) && ReplicaOn(sh, g[held]) != nil {
			held++
		}
		if held == len(g) && held == len(sh.GetReplicas()) {
			return true
		}
	}
	return false
}
