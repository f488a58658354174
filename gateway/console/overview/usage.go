package overview

import (
	"cmp"
	"context"
	"slices"
	"time"

	"shardstream/internal/usage"
)

type usageResult struct {
	report usage.Report
	err    error
}

// Usage returns the recent usage of all tenants. The caller must not change its rows.
func (s *Survey) Usage(ctx context.Context) (usage.Report, error) {
	m := s.cfg.Meta()
	result, err := s.usage.Get(ctx, m.Cluster.GetId(), func(ctx context.Context, _ usageResult) (usageResult, time.Duration) {
		report, err := s.cfg.Usage(ctx)
		if err != nil {
			return usageResult{err: err}, minPause
		}
		return usageResult{report: report}, max(minPause, sizesPause(slices.Collect(m.StreamsAfter(""))...))
	})
	return result.report, cmp.Or(err, result.err)
}
