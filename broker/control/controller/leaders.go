package controller

import (
	"maps"
	"slices"
	"time"

	"shardstream/metadata"
	"shardstream/placement"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// The shards on the same brokers form a group. Its leaders gather on one broker while the load is light, and spread over
// all when that broker is busy. Package placement has the rule, and this file gives it the loads from the heartbeats.

// lookAtLoadsEvery is how often the controller checks whether a group must spread or gather. Brokers
// measure their load once a second.
const lookAtLoadsEvery = time.Second

// leaderGroups returns the groups, and what decides between gathered and spread leaders. A new controller needs
// nothing from the previous one: the metadata shows which groups are spread, and the beats say how long the
// load has been light.
func (c *controller) leaderGroups(now time.Time, state *metadata.State) (placement.LeaderGroups, placement.Conditions) {
	c.mu.Lock()
	defer c.mu.Unlock()
	conditions := placement.Conditions{Now: now, Loads: make(map[stream.NodeID]placement.Load)}
	if state.Cluster().GetRebalancingSinceMs() != 0 {
		conditions.Hold = placement.HoldRebalance
	}
	for _, b := range state.Brokers() {
		if b.State != pb.BrokerState_BROKER_STATE_LIVE || b.Maintenance {
			continue
		}
		report := c.loads[b.NodeId]
		load := placement.Load{Calm: time.Duration(report.GetCalmMs()) * time.Millisecond}
		for _, s := range report.GetSeconds() {
			load.Seconds = append(load.Seconds, placement.LoadSample{Used: s.UsedCores, Free: s.FreeCores, Sent: s.SentBytes})
		}
		conditions.Loads[stream.NodeID(b.NodeId)] = load
	}
	if c.cfg.SpreadLeaders {
		conditions.Hold = placement.HoldSetting
	}
	return c.groups, conditions
}

// lookAtLoads asks for a full plan if a group must spread or gather. It visits no shard.
func (c *controller) lookAtLoads(now time.Time, state *metadata.State) {
	if now.Sub(c.lookedAt) < lookAtLoadsEvery || c.full.planning != nil {
		return
	}
	c.lookedAt = now
	if groups, conditions := c.leaderGroups(now, state); groups.Due(conditions) {
		c.leadersDue, c.full.again = true, true
	}
}

// followLoad returns the function with which one full plan moves leaderships.
func (c *controller) followLoad(now time.Time, state *metadata.State) func([]placement.Shard) []placement.Move {
	before, conditions := c.leaderGroups(now, state)
	return func(shards []placement.Shard) []placement.Move {
		moves, after := placement.FollowLoad(shards, before, conditions)
		c.mu.Lock()
		c.groups = after
		c.mu.Unlock()
		c.logLeaders(before, after, conditions)
		return moves
	}
}

// logLeaders logs one line for the groups that spread because of their load, and one for those that gather.
func (c *controller) logLeaders(before, after placement.LeaderGroups, conditions placement.Conditions) {
	busy, gathered := make(map[stream.NodeID]bool), 0
	for key, g := range after {
		switch old, known := before[key]; {
		case !known || old.Spread == g.Spread || conditions.Hold != "" || g.Shards > placement.MaxGathered:
		case g.Spread:
			busy[old.Leader] = true
		default:
			gathered++
		}
	}
	if len(busy) > 0 {
		c.cfg.Logger.Info("spreading the shard leaders of busy brokers", "nodes", slices.Sorted(maps.Keys(busy)))
	}
	if gathered > 0 {
		c.cfg.Logger.Info("moving shard leaders to one broker, because the load has stayed low", "groups", gathered)
	}
}

// Leaders explains who leads the shards. It returns nil if this node is not the raft leader, or has
// not looked at the shards yet.
func (s *Service) Leaders() *pb.LeadersStatus {
	c := s.current.Load()
	if c == nil {
		return nil
	}
	groups, conditions := c.leaderGroups(time.Now(), s.Control.Meta.State())
	if groups == nil {
		return nil
	}
	status := &pb.LeadersStatus{HeldBy: string(conditions.Hold)}
	for _, g := range groups {
		switch wait, light := g.GathersIn(conditions); {
		case g.Shards == 0:
		case !g.Spread:
			status.Gathered++
		case g.Shards > placement.MaxGathered:
			status.Large++
		case !light:
			status.Busy++
		default:
			status.Calming++
			if conditions.Hold == "" && (status.Calming == 1 || wait.Milliseconds() < status.GathersInMs) {
				status.GathersInMs = max(0, wait.Milliseconds())
			}
		}
	}
	return status
}
