package overview

import (
	"slices"
	"strings"

	"shardstream/admin/health"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// Placement says where a shard's replicas are.
type Placement struct {
	Stream    string   `json:"stream"`
	Ledger    string   `json:"ledger,omitempty"` // what the stream stores, if it is a ledger
	Shard     uint32   `json:"shard"`
	Condition string   `json:"condition"`
	Leader    string   `json:"leader"`
	InSync    []string `json:"inSync"`
	OutOfSync []string `json:"outOfSync"`
	// Acknowledge is "two" while a put needs any two of InSync, and otherwise "all".
	Acknowledge string `json:"acknowledge"`
}

// The conditions of a shard, the worst first.
const (
	offline = iota
	leaderSilent
	belowMinInSync
	underReplicated
	healthy
)

var conditionNames = [...]string{"offline", "leader-silent", "below-min-in-sync", "under-replicated", "healthy"}

// ShardsByCondition returns the shards, the most troubled first. It selects the streams whose names
// contain search, and the shards that leader leads. An empty argument selects all.
func (c *Cluster) ShardsByCondition(search, leader string) []*pb.Shard {
	m, live := c.view.Meta, c.view.Live()
	var groups [len(conditionNames)][]*pb.Shard
	for _, name := range m.AllNames() {
		s := m.StreamByName(name)
		if s.Status == pb.StreamStatus_STREAM_STATUS_DELETING || !strings.Contains(name, search) {
			continue
		}
		for _, shard := range s.Shards {
			isShown := metadata.IsOffline(shard) || (len(shard.Replicas) > 0 && metadata.IsListed(shard))
			if isShown && (leader == "" || leader == metadata.LeaderNode(shard)) {
				condition := conditionOf(shard, live)
				groups[condition] = append(groups[condition], shard)
			}
		}
	}
	return slices.Concat(groups[:]...)
}

// Placements describes shards that ShardsByCondition has returned.
func (c *Cluster) Placements(shards []*pb.Shard) []Placement {
	list, live := make([]Placement, len(shards)), c.view.Live()
	for i, shard := range shards {
		s := c.view.Meta.Stream(shard.StreamId)
		p := Placement{
			Stream: s.Name, Shard: shard.Number, Condition: conditionNames[conditionOf(shard, live)],
			Leader: metadata.LeaderNode(shard), Acknowledge: Acknowledge(shard),
		}
		p.InSync, p.OutOfSync = NodesOf(shard)
		if s.LeaseStore {
			p.Ledger = "lease store"
		} else if s.Queue != nil {
			p.Ledger = "queue " + s.Queue.Name
		}
		list[i] = p
	}
	return list
}

// NodesOf returns the sorted nodes of a shard's replicas. Neither list is nil.
func NodesOf(shard *pb.Shard) (inSync, outOfSync []string) {
	inSync, outOfSync = []string{}, []string{}
	for _, r := range shard.Replicas {
		if slices.Contains(shard.InSync, r.Id) {
			inSync = append(inSync, r.NodeId)
		} else {
			outOfSync = append(outOfSync, r.NodeId)
		}
	}
	slices.Sort(inSync)
	slices.Sort(outOfSync)
	return inSync, outOfSync
}

// Acknowledge returns the value of --acknowledge that is in force for a shard.
func Acknowledge(shard *pb.Shard) string { return health.Acknowledge(shard.Spare > 0) }

func conditionOf(shard *pb.Shard, live map[string]bool) int {
	switch leader := metadata.LeaderNode(shard); {
	case metadata.IsOffline(shard):
		return offline
	case !live[leader]:
		return leaderSilent
	case metadata.Stranded(shard) || metadata.LiveInSync(shard, live) < int(shard.MinInSync):
		return belowMinInSync
	case metadata.IsUnderReplicated(shard, live):
		return underReplicated
	}
	return healthy
}
