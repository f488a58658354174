package pump

import (
	"context"
	"math"
	"time"

	"shardstream/metadata"
)

// When a fence stops a mapping, another site continues from its checkpoints. Within a cycle, a checkpoint covers only
// the slowest lane, so the shards first finish their cycles.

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
