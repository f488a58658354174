package streamrestore

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"shardstream/admin"
	"shardstream/admin/health"
	"shardstream/admin/lag"
	"shardstream/internal/parallel"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const (
	// shardsAtOnce limits the memory: each shard in progress holds a chunk of the backup, and two calls.
	shardsAtOnce = 8
	callBytes    = 2 << 20
	// patience is how long a restore waits for the brokers without any progress.
	patience   = time.Minute
	retryPause = 100 * time.Millisecond
)

// passing is a failure of the brokers that may end by itself.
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
	return each(ctx, r.shards, func(ctx context.Context, s *shard) error {
		if ends[s] == s.records() {
			return nil
		}
		to := target.Shard(s.meta.Number)
		leader, err := cluster.Data(ctx, metadata.LeaderNode(to))
		if err != nil {
			return passing{fmt.Errorf("broker %s: %w", metadata.LeaderNode(to), err)}
		}
		return r.copyShard(ctx, s, ends[s], destination{v, to, leader})
	})
}

// logEnds returns how many records of each shard are committed, and resets the progress to their sum.
func (r *Restore) logEnds(ctx context.Context, cluster lag.Cluster, target *metadata.Stream) (map[*shard]uint64, error) {
	var asked []*pb.Shard
	for _, s := range r.shards {
		if s.records() > 0 {
			asked = append(asked, target.Shard(s.meta.Number))
		}
	}
	responses := cluster.Ask(ctx, asked, func(*pb.Shard, *pb.ProgressQuery) {})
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

// destination is a new shard with its leader.
type destination struct {
	view   *health.View
	shard  *pb.Shard
	leader pb.DataClient
}

// copyShard reads the next batches from the backup while the leader commits the previous ones.
func (r *Restore) copyShard(ctx context.Context, s *shard, from uint64, to destination) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	calls := make(chan []stream.Batch)
	var sending sync.WaitGroup
	sending.Go(func() {
		for batches := range calls {
			if err := r.send(ctx, to, batches); err != nil {
				cancel(err)
			}
		}
	})
	var call []stream.Batch
	size := 0
	emit := func(b stream.Batch) error {
		call, size = append(call, b), size+len(b)
		if size >= callBytes || uint64(b.End()) == s.records() {
			calls <- call
			call, size = nil, 0
		}
		return ctx.Err()
	}
	w := &batcher{
		shard: metadata.ShardID(to.shard), base: stream.Offset(from), settings: r.chosen.stream.Stream,
		createdS: metadata.CreatedSecond(s.meta), openKey: r.openKey, emit: emit,
	}
	err := s.read(ctx, from, func(b stream.Batch, wanted span) error { return w.add(ctx, b, wanted) })
	if err == nil {
		err = w.flush(ctx)
	}
	if err != nil {
		cancel(err)
	}
	close(calls)
	sending.Wait()
	return context.Cause(ctx)
}

// send returns when consecutive batches are committed. It waits while the leader is busy.
func (r *Restore) send(ctx context.Context, to destination, batches []stream.Batch) error {
	node, name := metadata.LeaderNode(to.shard), stream.ShardName(to.shard.Number)
	for began := time.Now(); len(batches) > 0; {
		results, err := to.appendAll(ctx, batches)
		if err != nil { // even a refusal can pass: a broker that is starting does not know the restore yet
			return passing{admin.BrokerError(node, err)}
		}
		for len(results) > 0 && results[0].Error == pb.ErrorKind_ERROR_KIND_NONE {
			if err := r.noteStored(ctx, to.view, batches[0]); err != nil {
				return err
			}
			batches, results = batches[1:], results[1:]
		}
		switch {
		case len(results) == 0:
		case results[0].Error == pb.ErrorKind_ERROR_KIND_DISK_FULL:
			return fmt.Errorf("broker %s has no disk space for %s: %s", node, name, results[0].Detail)
		case results[0].Error != pb.ErrorKind_ERROR_KIND_THROTTLED || time.Since(began) > patience:
			return passing{fmt.Errorf("%s: %s", name, results[0].Detail)}
		default:
			if err := wait.For(ctx, retryPause); err != nil {
				return err
			}
		}
	}
	return nil
}

func (to destination) appendAll(ctx context.Context, batches []stream.Batch) ([]*pb.AppendResult, error) {
	ctx, cancel := context.WithTimeout(ctx, patience) // the link may be slow, and a silent broker breaks the connection sooner
	defer cancel()
	request, ref := &pb.AppendRequest{}, &pb.ShardRef{StreamId: to.shard.StreamId, Shard: to.shard.Number}
	for _, b := range batches {
		request.Batches = append(request.Batches, &pb.ShardBatch{Shard: ref, Batch: b})
	}
	response, err := to.leader.Append(ctx, request)
	return response.GetResults(), err
}

// each calls f for the items concurrently. It stops at the first error.
func each[T any](ctx context.Context, items []T, f func(context.Context, T) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	parallel.Each(items, shardsAtOnce, func(_ int, item T) {
		if ctx.Err() != nil {
			return
		}
		if err := f(ctx, item); err != nil {
			cancel(err)
		}
	})
	return context.Cause(ctx)
}
