package pump

import (
	"context"
	"math"
	"time"

	"shardstream/metadata"
)

// An operator fences a stream before a failover, and another site then continues from the mapping's checkpoints. Within a
// cycle, a checkpoint covers only the slowest lane, so that site would repeat what the other lanes have finished. The shards
// therefore finish their cycles before they stop.

const (
	drainTimeout = 30 * time.Second // the cycle of a failing function never ends
	allCycles    = math.MaxInt64
)

// drain lets no more cycles begin, and waits for the running ones. After drainTimeout it calls stop, which must end ctx.
func (j *job) drain(ctx context.Context, stop context.CancelFunc) {
	timeout := time.AfterFunc(drainTimeout, stop)
	defer timeout.Stop()
	_ = j.cycles.Acquire(ctx, allCycles) // later cycles queue behind this call
}

// isStopped reports whether a fence has stopped the mapping.
func (w *worker) isStopped() bool {
	v := w.cfg.Metadata.Load().Stream(w.streamID)
	return v != nil && metadata.ConsumersStopped(v.Stream)
}
