package streamrestore

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"shardstream/admin/lag"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const (
	// patience is how long a restore waits for the brokers without any progress.
	patience   = time.Minute
	retryPause = 100 * time.Millisecond
)

// passing marks a temporary failure of the brokers, after which persist retries.
type passing struct{ error }

// persist repeats a step while it fails with a passing error, until it has copied nothing for too long.
func (r *Restore) persist(ctx context.Context, step func() error) error {
	best, since := r.Progress.Done.Load(), time.Now()
	for {
		err := step()
		if !errors.As(err, new(passing)) {
			return err
		}
		if done := r.Progress.Done.Load(); done > best {
			best, since = done, time.Now()
		}
		if time.Since(since) > patience {
			return fmt.Errorf("%w; see 'shardstream cluster status'", err)
		}
		if err := wait.For(ctx, retryPause); err != nil {
			return err
		}
	}
}

// copyRest copies each shard from the end of its new log, which is the only checkpoint. A leader accepts a batch only at
// the offset that the batch names (M3), so neither a retry nor a concurrent restore stores a record twice.
func (r *Restore) copyRest(ctx context.Context, begun *pb.CommandResult) error {
	v, err := r.Brokers.FetchView(ctx)
	if err != nil {
		return passing{err}
	}
	target := v.Meta.Stream(begun.StreamId)
	switch {
	case v.Meta.Index < begun.Index:
		return passing{fmt.Errorf("broker %s has old metadata", v.AskedAt)}
	case target == nil || metadata.IsDeleted(target.Stream):
		return errDeleted
	case !metadata.IsRestoring(target.Stream): // a concurrent command has finished the work
		return nil
	}
	cluster, disconnect := v.Connect()
	defer disconnect()
	ends, err := r.logEnds(ctx, cluster, target)
	if err != nil {
		return err
	}
	if err := r.checkRoom(ctx, *v); err != nil { // otherwise each retry would store another roomInterval on full disks
		return err
	}
	out, ctx := r.startSender(ctx, v, target)
	batchers := sync.Pool{New: func() any {
		return &batcher{settings: r.chosen.stream.Stream, openKey: r.openKey, emit: func(b stream.Batch) error { return out.add(ctx, b) }}
	}}
	return out.finish(r.read(ctx, ends, func(s *shard, excerpts []excerpt) error {
		w := batchers.Get().(*batcher)
		defer batchers.Put(w)
		return w.convert(ctx, s, excerpts, stream.StreamID(target.Id))
	}))
}

// filled returns the new shards that get records.
func (r *Restore) filled(target *metadata.Stream) (shards []*pb.Shard) {
	for _, s := range r.shards {
		if s.records() > 0 {
			shards = append(shards, target.Shard(s.meta.Number))
		}
	}
	return shards
}

// logEnds returns how many records of each shard are committed, and resets the progress to their sum.
func (r *Restore) logEnds(ctx context.Context, cluster lag.Cluster, target *metadata.Stream) (map[*shard]uint64, error) {
	responses := cluster.Ask(ctx, r.filled(target), func(*pb.Shard, *pb.ProgressQuery) {})
	ends, done := make(map[*shard]uint64), uint64(0)
	for _, s := range r.shards {
		response := responses[target.Shard(s.meta.Number)]
		if problem := response.GetProblem(); problem != "" {
			return nil, passing{fmt.Errorf("%s: %s", stream.ShardName(s.meta.Number), problem)}
		}
		ends[s] = response.GetHighWatermark()
		done += ends[s]
	}
	r.Progress.Done.Store(int64(done))
	return ends, nil
}
