package pump

import (
	"context"

	"shardstream/gateway/delivery/outcall/function"
)

// repeatIfInjected may call the function again with a batch that it has processed. The second call gets the same window state,
// and its result is ignored, so the fault neither uses up an attempt nor discards a record.
func (s *shard) repeatIfInjected(ctx context.Context, f *function.Function, b batch, first function.Result) {
	isProcessed := first.Outcome == function.Responded || first.Done == len(b.entries)
	if s.cfg.Redelivers == nil || len(b.entries) == 0 || !isProcessed {
		return
	}
	if ctx.Err() == nil && s.cfg.Redelivers(s.worker.streamID) {
		_, _ = s.call(ctx, f, &b)
	}
}
