package overview

import (
	"context"
	"slices"
	"time"

	"shardstream/admin/lag"
)

// Sizes is one measurement of all streams.
type Sizes struct {
	ByID map[uint64]lag.Size

	began time.Time
}

func (s *Sizes) Began() time.Time { return s.began }

// Sizes returns the recent sizes of the streams. It fails only if ctx ends.
func (s *Survey) Sizes(ctx context.Context) (*Sizes, error) {
	return s.sizes.Get(ctx, s.cfg.Meta().Cluster.GetId(), func(ctx context.Context, _ *Sizes) (*Sizes, time.Duration) {
		ctx, cancel := context.WithTimeout(ctx, answerTimeout)
		defer cancel()
		began, m := time.Now(), s.cfg.Meta()
		streams, shards := slices.Collect(m.StreamsAfter("")), 0
		for _, v := range streams {
			shards += len(v.Shards)
		}
		return &Sizes{s.LagCluster(m).MeasureSizes(ctx, streams...), began}, min(time.Duration(max(1, shards))*pausePerShard, maxPause)
	})
}
