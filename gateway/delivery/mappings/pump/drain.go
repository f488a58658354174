package pump

import (
	"context"
	"sync/atomic"
	"time"

	"shardstream/internal/wait"
	"shardstream/metadata"
)

// When a fence stops a mapping, another site continues from its checkpoints. Within a cycle, a checkpoint covers only
// the slowest lane, so the shards first finish their cycles.

const (
	drainTimeout = 30 * time.Second // the cycle of a failing function never ends
	drainPoll    = 50 * time.Millisecond
)

// cycleGate counts the running cycles of a job. The zero value is open.
type cycleGate struct {
	running atomic.Int32
	closed  atomic.Bool
}

// run runs a cycle. If the gate is closed, it waits until ctx ends instead.
func (g *cycleGate) run(ctx context.Context, step func() error) error {
	g.running.Add(1) // before the check, so that drain misses no cycle
	if g.closed.Load() {
		g.running.Add(-1)
		<-ctx.Done()
		return ctx.Err()
	}
	defer g.running.Add(-1)
	return step()
}

// drain closes the gate, and waits for the running cycles, at most for drainTimeout.
func (g *cycleGate) drain(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	g.closed.Store(true)
	for g.running.Load() > 0 && ctx.Err() == nil {
		_ = wait.For(ctx, drainPoll)
	}
}

// isStopped reports whether a fence has stopped the mapping.
func (w *worker) isStopped() bool {
	v := w.cfg.Metadata.Load().Stream(w.streamID)
	return v != nil && metadata.ConsumersStopped(v.Stream)
}
