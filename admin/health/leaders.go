package health

import (
	"fmt"
	"strings"
	"time"

	"shardstream/internal/text"
	"shardstream/placement"
	pb "shardstream/proto/shardstream/v1"
)

// Leaders explains why the brokers lead equal or unequal shares. A group is the set of brokers that hold a shard.
type Leaders struct {
	// HeldBy is what keeps all leaders spread: "setting", "update" or "rebalance". If it is empty, they follow the load.
	HeldBy           string `json:"heldBy,omitempty"`
	Gathered         int    `json:"gatheredGroups"`
	Spread           int    `json:"spreadGroups"`
	GathersInSeconds int    `json:"gathersInSeconds,omitempty"` // for the next group, if its load stays light
	Summary          string `json:"summary"`
}

// leadersOf returns nil if the raft leader does not report, or if the cluster has no shards.
func leadersOf(v *View, raftLeader string) *Leaders {
	var s *pb.LeadersStatus
	if n := v.Nodes[raftLeader]; n != nil {
		s = n.Status.GetLeadersStatus()
	}
	l := &Leaders{HeldBy: s.GetHeldBy(), Gathered: int(s.GetGathered()), Spread: int(s.GetBusy() + s.GetCalming() + s.GetLarge())}
	if l.Gathered+l.Spread == 0 {
		return nil
	}
	switch placement.SpreadReason(l.HeldBy) {
	case placement.HoldSetting:
		l.Summary = "spread, because the raft leader runs with --leaders spread"
	case placement.HoldRebalance:
		l.Summary = "spread for the rebalance; afterwards they follow the load"
	default:
		var parts []string
		add := func(groups uint32, what string) {
			if groups > 0 {
				parts = append(parts, "in "+text.Plural(int(groups), "group")+" of brokers, "+what)
			}
		}
		if s.Calming > 0 {
			l.GathersInSeconds = int(s.GathersInMs/1000) + 1
		}
		add(s.Gathered, "shard leaders are on one broker (normal at low load)")
		add(s.Busy, "shard leaders are spread, because the load is not low")
		add(s.Calming, fmt.Sprintf("shard leaders stay spread for at least %v more, until the load has been low for long enough", time.Duration(l.GathersInSeconds)*time.Second))
		add(s.Large, fmt.Sprintf("shard leaders are spread, because there are more than %d shards", placement.MaxGathered))
		l.Summary = strings.Join(parts, "; ")
	}
	return l
}
