package placement

import (
	"cmp"
	"slices"
	"time"

	"shardstream/stream"
)

// The shards that have their replicas on the same brokers form a group. A group is gathered if one broker leads all its
// shards, and spread if each broker leads a share. A round of replication costs the same messages and syncs however many
// shards it covers, so a gathered group is cheaper until its leader is busy. This file decides when a group changes.

const (
	// firstCalm is how long all brokers of a group must have a light load before its leaders gather. If they
	// must spread again sooner than that, the time doubles, up to longestCalm.
	firstCalm   = 5 * time.Minute
	longestCalm = time.Hour
	// MaxGathered is the most shards that one broker leads for its group. It limits what a failover moves to a
	// single broker, and the memory and the uploads that follow a leader.
	MaxGathered = 1000
)

// SpreadReason is a reason to keep the leaders of all groups spread, whatever the load.
type SpreadReason string

const (
	HoldSetting   SpreadReason = "setting"   // the operator wants it
	HoldRebalance SpreadReason = "rebalance" // the operator has asked for even brokers
)

// Conditions is what decides between gathered and spread leaders.
type Conditions struct {
	Now   time.Time
	Hold  SpreadReason           // "": the leaders follow the load
	Loads map[stream.NodeID]Load // of the brokers that can lead
}

// LeaderGroup is the state of the shards that have their replicas on the same brokers.
type LeaderGroup struct {
	Nodes  []stream.NodeID // sorted
	Shards int
	Spread bool
	Leader stream.NodeID // the one leader, unless Spread is set

	held    bool          // a SpreadReason or the number of shards keeps the leaders spread
	since   time.Time     // when Spread or held last changed; zero if that is unknown
	calm    time.Duration // the calm that the next gathering needs; 0 means firstCalm
	emptyAt time.Time     // since when FollowLoad has got no shard of the group
}

// LeaderGroups is what one call of FollowLoad passes to the next. Nobody changes it, so goroutines can share it.
type LeaderGroups map[string]LeaderGroup

// Due reports whether a group must spread or gather. Its cost does not depend on the number of shards.
func (groups LeaderGroups) Due(c Conditions) bool {
	for _, g := range groups {
		if next := g.next(c); next.Spread != g.Spread || next.held != g.held {
			return true
		}
	}
	return false
}

// next returns the group's state under new conditions. A held group is spread. When the hold ends, the group stays spread, and
// the wait for a light load begins. A spread group gathers after that wait. A gathered group spreads when its leader needs
// another broker's help, and if it had gathered only recently, the next wait doubles.
func (g LeaderGroup) next(c Conditions) LeaderGroup {
	held := c.Hold != "" || g.Shards > MaxGathered
	switch {
	case held != g.held:
		g.Spread, g.held = true, held
		g.since = c.Now
	case held:
	case g.Spread:
		if wait, _ := g.GathersIn(c); wait <= 0 {
			g.Spread, g.since = false, c.Now
		}
	case slices.ContainsFunc(g.Nodes, func(n stream.NodeID) bool { return n != g.Leader && c.Loads[g.Leader].needs(c.Loads[n]) }):
		if calm := cmp.Or(g.calm, firstCalm); c.Now.Sub(g.since) < calm {
			g.calm = min(2*calm, longestCalm)
		} else {
			g.calm = 0
		}
		g.Spread, g.since = true, c.Now
	}
	return g
}

// GathersIn returns how much longer a spread group's load must be light, and whether it is light now.
func (g LeaderGroup) GathersIn(c Conditions) (wait time.Duration, light bool) {
	calm, light := c.Now.Sub(g.since), true
	for _, n := range g.Nodes {
		if load, ok := c.Loads[n]; ok {
			calm, light = min(calm, load.Calm), light && load.Light()
		}
	}
	return cmp.Or(g.calm, firstCalm) - calm, light
}
