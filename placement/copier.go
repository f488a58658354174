package placement

import (
	"maps"

	"shardstream/stream"
)

const (
	// slotBytes is how many bytes of a copy take one slot.
	slotBytes = 256 << 10
	// LargeCopy is the most slots that one copy takes. So a broker always copies several shards at a time, and one busy
	// shard can't hold up the others.
	LargeCopy = 16
)

// Slots returns how much of Limits.PerBroker the copy of a shard with this size takes. A small copy spends its time
// waiting for the metadata, so only many of them at once can use the catch-up rate.
func Slots(bytes int64) int { return int(min(LargeCopy, 1+bytes/slotBytes)) }

// Place is a new replica of a shard on a broker.
type Place struct {
	Shard stream.ShardID
	Node  stream.NodeID
}

// Limits bounds the new replicas that a Copier returns.
type Limits struct {
	Total     int    // new replicas of all calls; the replicas of the last move may exceed it
	PerBroker int    // a broker whose copies take this many slots gets no more
	Step      int    // unless it is 0, a broker that has got this many new replicas gets no more
	Space     *Space // gets the copies that begin, and those that do not fit
}

// A Copier decides which copies begin in one plan. Each call counts the copies of the earlier calls.
type Copier struct {
	groups  groupIndex
	brokers []Broker              // sorted by node; the counts include the replicas of Repair
	slots   map[stream.NodeID]int // taken by each broker's copies; no entry is 0
	limits  Limits
	begun   int                   // new replicas so far
	begunOn map[stream.NodeID]int // the same by broker
}

// NewCopier returns a Copier for the brokers that may get replicas. underway has the slots that each broker's running copies take.
func NewCopier(groups []Group, brokers []Broker, underway map[stream.NodeID]int, limits Limits) *Copier {
	c := &Copier{
		groups: indexGroups(groups), brokers: sortBrokers(brokers), limits: limits,
		slots: make(map[stream.NodeID]int), begunOn: make(map[stream.NodeID]int),
	}
	maps.Copy(c.slots, underway)
	maps.DeleteFunc(c.slots, func(_ stream.NodeID, slots int) bool { return slots == 0 })
	return c
}

func (c *Copier) isBusy(node stream.NodeID) bool {
	hasFullStep := c.limits.Step > 0 && c.begunOn[node] >= c.limits.Step
	return hasFullStep || c.slots[node] >= c.limits.PerBroker
}

func (c *Copier) isExhausted() bool { return c.begun >= c.limits.Total }

// begin counts a new copy.
func (c *Copier) begin(sh Shard, node stream.NodeID) {
	c.begun++
	c.begunOn[node]++
	c.slots[node] += Slots(sh.Bytes)
	c.limits.Space.reserve(sh.Bytes, node)
}
