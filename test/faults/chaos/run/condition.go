//go:build linux

package run

import (
	"context"
	"sync"
	"time"

	"shardstream/test/faults/chaos/lab"
	"shardstream/test/faults/chaos/pace"
)

// condition records which faults the cluster has at each time. Any goroutine may call its
// methods.
type condition struct {
	lab  *lab.Lab
	pace *pace.Clock

	mu         sync.Mutex
	impaired   map[string]bool // running brokers whose disk is bad, full or was lost
	idle       bool            // the writers are paused
	writable   [][]time.Time   // by gateway: beats of pace at which all shards should accept writes through it
	clocks     map[string]time.Duration
	clocksLost bool // a majority of the clocks was wrong at some time
}

func newCondition(l *lab.Lab, dir string) (*condition, error) {
	c := &condition{
		lab: l, impaired: make(map[string]bool), clocks: make(map[string]time.Duration),
		writable: make([][]time.Time, len(l.Gateways)),
	}
	var err error
	c.pace, err = pace.Start(dir, c.beat)
	return c, err
}

// beat records the gateways through which all shards should accept writes now: those that reach a
// majority of the brokers, not counting impaired brokers. It records nothing while the writers
// pause.
func (c *condition) beat(now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for g := range c.writable {
		if !c.idle && c.lab.Majority(g, func(node string) bool { return c.impaired[node] }) {
			c.writable[g] = append(c.writable[g], now)
		}
	}
}

// impair records that a broker can't serve until the fault is healed.
func (c *condition) impair(b *lab.Broker) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.impaired[b.Name] = true
}

// recovered records that all brokers can serve again.
func (c *condition) recovered() {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.impaired)
}

func (c *condition) setIdle(on bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.idle = on
}

// noteClock records the offset of a broker's clock from real time.
func (c *condition) noteClock(node string, off time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.clocks[node] = off
	wrong := 0
	for _, off := range c.clocks {
		if off.Abs() > time.Second {
			wrong++
		}
	}
	c.clocksLost = c.clocksLost || 2*wrong > len(c.lab.Brokers)
}

// within returns a context that ends when the pace clock has advanced by d. It does not end
// with ctx.
func (c *condition) within(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	return c.pace.WithTimeout(context.WithoutCancel(ctx), d)
}
