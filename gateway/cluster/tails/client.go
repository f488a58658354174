// Package tails follows shards at their leaders, for subscriptions and event source mappings. It uses these terms:
//   - A link is one gRPC stream (Tails) to a broker. All readers of a gateway share a few links.
//   - A lane is a class of links: for small live events, for large live events, or for replays. A reader is live if it has caught
//     up with its shard, and is a replay if it is far behind.
//   - A cursor is a reader's position in its shard, which the leader keeps for one link.
//   - A credit asks the leader for one event of a limited size. The leader sends nothing without a credit, so a slow reader
//     delays no other. If the next batch does not fit, the event has only the batch's size (NeedsBytes), and the cursor ends.
//   - A referral stands in an event in place of batches. It names a follower in the gateway's zone that has them.
package tails

import (
	"sync"
	"time"

	"shardstream/gateway/cluster/leaders"
	"shardstream/internal/membudget"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A Client has the streams of a gateway. It opens them on demand.
type Client struct {
	leaders  *leaders.Client
	memory   *membudget.Budget // for the batches that readers hold
	interval time.Duration     // between the events of a busy reader
	running  sync.WaitGroup    // the goroutines of the links
	bulk     *bulkSlots

	mu     sync.Mutex
	links  map[linkKey]*link
	closed bool
}

type linkKey struct {
	node string
	lane lane
	slot int // 0 outside of bulkLane
}

var (
	errClosed   = stream.Errorf(stream.Unavailable, "tails", "the gateway is stopping")
	errOutdated = stream.Errorf(stream.Unavailable, "tails", "the broker has restarted or was removed")
)

// NewClient returns a client whose busy readers get one event per interval. The caller must call Close.
func NewClient(leaders *leaders.Client, memory *membudget.Budget, interval time.Duration) *Client {
	return &Client{leaders: leaders, memory: memory, interval: interval, bulk: newBulkSlots(), links: make(map[linkKey]*link)}
}

// Close ends all streams. Their readers fail.
func (c *Client) Close() {
	c.mu.Lock()
	c.closed = true
	for _, l := range c.links {
		l.cancel(errClosed)
	}
	c.mu.Unlock()
	c.running.Wait()
}

// chooseLink returns the key of the link for a new cursor, which must call release once when it closes.
func (c *Client) chooseLink(node string, lane lane, id stream.StreamID) (key linkKey, release func()) {
	if lane != bulkLane {
		return linkKey{node: node, lane: lane}, func() {}
	}
	slot, release := c.bulk.acquire(id)
	return linkKey{node: node, lane: lane, slot: slot}, release
}

// link returns the link to a node. A restarted broker gets a new link, because it may run another release.
func (c *Client) link(key linkKey) (*link, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, errClosed
	}
	m := c.leaders.Metacache.Load()
	broker := m.Broker(key.node)
	if l := c.links[key]; l != nil && l.ctx.Err() == nil && isSameProcess(l.broker, broker) {
		return l, nil
	}
	c.endOutdatedLocked(m)
	data, err := c.leaders.Broker(m, key.node)
	if err != nil {
		return nil, err
	}
	l := newLink(c, broker, data, key.lane)
	c.links[key] = l
	c.running.Go(func() {
		l.run()
		c.forget(key, l)
	})
	return l, nil
}

// endOutdatedLocked ends the links to brokers that have restarted or were removed.
func (c *Client) endOutdatedLocked(m *metadata.View) {
	for key, l := range c.links {
		broker := m.Broker(key.node)
		if !isSameProcess(l.broker, broker) || broker.GetState() == pb.BrokerState_BROKER_STATE_GONE {
			l.cancel(errOutdated)
		}
	}
}

func isSameProcess(a, b *pb.Broker) bool {
	return a.GetGrpcAddress() == b.GetGrpcAddress() && a.GetIncarnation() == b.GetIncarnation()
}

func (c *Client) forget(key linkKey, l *link) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.links[key] == l {
		delete(c.links, key)
	}
}
