package health

import (
	"fmt"
	"strings"
	"time"

	"shardstream/internal/text"
	"shardstream/placement"
	pb "shardstream/proto/shardstream/v1"
)

// Leaders explains why the brokers lead equal or unequal numbers of shards.
//
// A group is a set of brokers that hold the replicas of the same shards. A group is gathered if one of its brokers leads
// all those shards, which is cheaper at low load. It is spread if its brokers share the leaderships. The Raft leader
// spreads a group when its load rises, and gathers it again once the load has been low for a while.
type Leaders struct {
	// HeldBy is what keeps all groups spread, whatever the load: "setting" or "rebalance". It is empty if the load decides.
	HeldBy   string `json:"heldBy,omitempty"`
	Gathered int    `json:"gatheredGroups"`
	Spread   int    `json:"spreadGroups"`
	// GathersInSeconds is the time until the next group gathers, if its load stays low.
	GathersInSeconds int    `json:"gathersInSeconds,omitempty"`
	Summary          string `json:"summary"`
}

// leadersOf returns nil if the raft leader does not report, or if the cluster has no shards.
func leadersOf(v *View, raftLeader string) *Leaders {
	var s *pb.LeadersStatus
	if n := v.Nodes[raftLeader]; n != nil {
		s = n.Status.GetLeadersStatus()
	}
	spread := s.GetBusy() + s.GetCalming() + s.GetLarge()
	l := &Leaders{HeldBy: s.GetHeldBy(), Gathered: int(s.GetGathered()), Spread: int(spread)}
	if l.Gathered+l.Spread == 0 {
		return nil
	}
	switch placement.SpreadReason(l.HeldBy) {
	case placement.HoldSetting:
		l.Summary = "spread, because the raft leader runs with --leaders spread"
	case placement.HoldRebalance:
		l.Summary = "spread for the rebalance; afterwards they follow the load"
	default:
		if s.Calming > 0 { // these groups have a low load, but not yet for long enough
			l.GathersInSeconds = int(s.GathersInMs/1000) + 1
		}
		l.Summary = describeGroups(s, time.Duration(l.GathersInSeconds)*time.Second)
	}
	return l
}

// describeGroups says how many groups are gathered, and how many are spread for each reason.
func describeGroups(s *pb.LeadersStatus, gathersIn time.Duration) string {
	var parts []string
	add := func(groups uint32, what string) {
		if groups > 0 {
			parts = append(parts, "in "+text.Plural(int(groups), "group")+" of brokers, "+what)
		}
	}
	add(s.Gathered, "shard leaders are on one broker (normal at low load)")
	add(s.Busy, "shard leaders are spread, because the load is not low")
	add(s.Calming, fmt.Sprintf("shard leaders stay spread for at least %v more, until the load has been low for long enough", gathersIn))
	add(s.Large, fmt.Sprintf("shard leaders are spread, because there are more than %d shards", placement.MaxGathered))
	return strings.Join(parts, "; ")
}
