package link

import (
	"sync"
	"time"

	"shardstream/metadata"
)

const (
	// clockSlack limits how far a record's arrival time may be from the cluster's time. So
	// a node with a wrong clock cannot push a shard's time further ahead (I20).
	clockSlack = time.Second
	// slowAnswer is the longest round trip from which a node reads the agreed time, unless
	// the time that it knows is older than exactFor.
	slowAnswer = 250 * time.Millisecond
	exactFor   = 30 * time.Second
)

// Clock keeps the cluster's time.
//
// The raft leader reports the agreed time, which is the median of all brokers' clocks. On a lone
// node, the agreed time is the node's own clock. The agreed time can be wrong, and it can jump. So
// a node follows a jump only when the metadata records it: the raft leader stamps commands with the
// agreed time, and the metadata stores a jump as a gap (metadata/time.go). Until then, the node's
// time continues by its monotonic clock (I17). That can last for days, because a node that has lost
// the raft leader may still serve shards, and new records must not look older than they are.
type Clock struct {
	Wall  func() int64         // this node's clock, Unix ms
	Since func() time.Duration // a clock that never jumps
	Lone  bool                 // there is no other broker
	// Metadata returns the time in the metadata, in Unix ms, or 0 if it has none yet.
	Metadata func() int64

	mu       sync.Mutex
	known    bool          // whether the raft leader has reported the agreed time
	agreedMs int64         // the agreed time at agreedAt
	agreedAt time.Duration // a reading of Since
	// ahead is the cluster's time minus Since, in ms, without jumps that the metadata does
	// not have.
	ahead  int64
	seenMs int64 // the metadata's time at the last call of times
}

func NewClock() *Clock {
	start := time.Now()
	return &Clock{
		Wall:     func() int64 { return time.Now().UnixMilli() },
		Since:    func() time.Duration { return time.Since(start) },
		Metadata: func() int64 { return 0 },
	}
}

// observe stores the agreed time from the raft leader's answer to a heartbeat. sent is the reading of
// Since when the heartbeat left. clusterMs is 0 if the raft leader does not know the time.
func (c *Clock) observe(clusterMs int64, sent time.Duration) {
	if clusterMs == 0 {
		return
	}
	now := c.Since()
	c.mu.Lock()
	defer c.mu.Unlock()
	trip := now - sent
	if c.known && trip > slowAnswer && now-c.agreedAt < exactFor {
		return // the stored time is more exact
	}
	c.known = true
	c.agreedMs, c.agreedAt = clusterMs, sent+trip/2
}

// ClusterMs returns the cluster's current time in Unix ms.
func (c *Clock) ClusterMs() int64 { return c.ClusterMsBy(c.Metadata()) }

// ClusterMsBy returns ClusterMs for the time of a particular metadata state.
func (c *Clock) ClusterMsBy(metadataMs int64) int64 {
	_, continued := c.times(metadataMs)
	return continued
}

// ExpiryMs returns the time that decides which records have expired, in Unix ms. The result is at most
// metadata.MaxStep ahead of metadataMs, because the next command may show that the time in between is a gap.
func (c *Clock) ExpiryMs(metadataMs int64) int64 {
	return min(c.ClusterMsBy(metadataMs), metadataMs+metadata.MaxStep.Milliseconds())
}

// AgreedMs returns the agreed time in Unix ms. Only the raft leader may use it, to stamp commands.
func (c *Clock) AgreedMs() int64 {
	agreed, _ := c.times(c.Metadata())
	return agreed
}

// times returns the agreed time, and the same time without forward jumps that the metadata does not have.
//
// The second result is c.ahead plus the monotonic clock. c.ahead follows the agreed time as long as that is at most
// metadata.MaxStep ahead of the metadata's time. Beyond that, c.ahead keeps its value until the metadata has recorded the
// jump. Until the raft leader has reported the agreed time, a node with peers continues from the time in its metadata.
func (c *Clock) times(metadataMs int64) (agreed, continued int64) {
	now := c.Since()
	c.mu.Lock()
	defer c.mu.Unlock()
	if metadataMs != c.seenMs && (!c.known || c.seenMs == 0) {
		c.ahead = metadataMs - now.Milliseconds()
	}
	c.seenMs = metadataMs
	switch {
	case c.known:
		agreed = c.agreedMs + (now - c.agreedAt).Milliseconds()
	case c.Lone || metadataMs == 0:
		agreed = c.Wall()
	default:
		agreed = c.ahead + now.Milliseconds()
	}
	if metadataMs == 0 || agreed-metadataMs <= metadata.MaxStep.Milliseconds() {
		c.ahead = agreed - now.Milliseconds()
	}
	return agreed, c.ahead + now.Milliseconds()
}

// ArrivalMs returns the arrival time for new records: this node's clock, but at most
// clockSlack away from the cluster's time.
//
// After an outage of all nodes, the cluster's time is behind until the nodes agree on the
// time again. New records would look too old, and a reader that asks for records after a
// point in time would miss them. So until then, this node's clock counts if it is
// plausible.
func (c *Clock) ArrivalMs() int64 {
	cluster, wall := c.ClusterMs(), c.Wall()
	c.mu.Lock()
	known := c.known
	c.mu.Unlock()
	if ahead := wall - cluster; !known && ahead > 0 && ahead <= metadata.MaxStep.Milliseconds() {
		return wall
	}
	return max(cluster-clockSlack.Milliseconds(), min(wall, cluster+clockSlack.Milliseconds()))
}

// Skew returns how far this node's clock is ahead of the cluster's. It is 0 until the Raft leader has reported the
// time, because the difference would only be the age of this node's metadata.
func (c *Clock) Skew() time.Duration {
	c.mu.Lock()
	known := c.known || c.Lone
	c.mu.Unlock()
	if !known {
		return 0
	}
	return time.Duration(c.Wall()-c.ClusterMs()) * time.Millisecond
}

// TimeOf returns what Clock.Metadata returns for a state.
func TimeOf(state *metadata.State) int64 { return state.Cluster().GetNowMs() }
