package overview

import (
	"context"
	"slices"
	"time"

	"shardstream/admin/lag"
	"shardstream/metadata"
)

// Sizes is one measurement of all streams, or of one.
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
		streams := slices.Collect(m.StreamsAfter(""))
		return &Sizes{s.LagCluster(m).MeasureSizes(ctx, streams...), began}, sizesPause(streams...)
	})
}

// streamKey tells a stream from those of other clusters, which can have the same id.
type streamKey struct {
	id        uint64
	createdMs int64
}

// SizeOf is like Sizes, but measures only one stream of m.
func (s *Survey) SizeOf(ctx context.Context, m *metadata.View, v *metadata.Stream) (*Sizes, error) {
	return s.oneSize.Get(ctx, streamKey{v.Id, v.CreatedMs}, func(ctx context.Context, _ *Sizes) (*Sizes, time.Duration) {
		ctx, cancel := context.WithTimeout(ctx, answerTimeout)
		defer cancel()
		began := time.Now()
		return &Sizes{map[uint64]lag.Size{v.Id: s.LagCluster(m).MeasureSize(ctx, v)}, began}, sizesPause(v)
	})
}

// sizesPause returns how long a measurement of some streams' sizes stays fresh.
func sizesPause(streams ...*metadata.Stream) time.Duration {
	shards := 0
	for _, v := range streams {
		shards += len(v.Shards)
	}
	return min(time.Duration(max(1, shards))*pausePerShard, maxPause)
}
