package overview

import (
	"context"
	"time"

	"shardstream/admin/lag"
	"shardstream/metadata"
)

// Sizes is one measurement of all streams.
type Sizes struct {
	ByID map[uint64]lag.Size

	cluster        string // ids of streams repeat in another cluster
	began, expires time.Time
}

func (s *Sizes) Began() time.Time { return s.began }

// Sizes returns the recent sizes of the streams. It fails only if ctx ends.
func (s *Survey) Sizes(ctx context.Context) (*Sizes, error) {
	sizes, _, err := s.sizes.Get(ctx, struct{}{}, func(ctx context.Context) (*Sizes, error) {
		began, m := time.Now(), s.cfg.Meta()
		if last := s.lastSizes; last.cluster == m.Cluster.GetId() && began.Before(last.expires) {
			return last, nil
		}
		var streams []*metadata.Stream
		shards := 0
		for _, name := range m.StreamNames() {
			streams = append(streams, m.StreamByName(name))
			shards += len(m.StreamByName(name).Shards)
		}
		byID := s.LagCluster(m).MeasureSizes(ctx, streams...)
		s.lastSizes = &Sizes{byID, m.Cluster.GetId(), began, time.Now().Add(min(time.Duration(shards)*pausePerShard, maxPause))}
		return s.lastSizes, nil
	})
	return sizes, err
}
