package pump

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"shardstream/internal/checkpoints"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// worker holds the claim of one mapping, and keeps a goroutine for each of its shards.
type worker struct {
	*pump
	streamID uint64
	id       string
	stop     context.CancelFunc
	ended    atomic.Bool
	epoch    atomic.Pointer[string] // of the claim; nil until the worker has asked for it
}

// run takes the claim, if that still has the previous epoch. It then delivers until ctx ends, the claim is
// lost, or the mapping stops. After a failure, the pump starts another worker.
func (w *worker) run(ctx context.Context, previous string) {
	defer w.ended.Store(true)
	defer w.stop()
	epoch, err := w.Store.Take(ctx, w.id, previous, w.Name)
	w.epoch.Store(&epoch)
	for err == nil && ctx.Err() == nil {
		m := w.Metadata.Load()
		v, mapping := w.find(m)
		if mapping == nil {
			break
		}
		var stored map[string]checkpoints.Shards
		if stored, err = w.Store.Load(ctx, w.id); err == nil {
			err = w.deliver(ctx, m, v, mapping, stored[w.id])
		}
	}
	if err != nil {
		w.Log.Debug("leaving an event source mapping", "mapping", w.id, "reason", err)
	}
	if !errors.Is(err, checkpoints.ErrLost) {
		// Others see that the mapping is free, and a rewind knows that no call is running.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		_, _ = w.Store.Take(ctx, w.id, epoch, "")
	}
}

// find returns nil for the mapping unless it should run.
func (w *worker) find(m *metadata.View) (*metadata.Stream, *pb.Mapping) {
	if v := m.Stream(w.streamID); v != nil {
		if mapping := metadata.MappingByID(v.Stream, w.id); metadata.MappingRuns(v.Stream, mapping) {
			return v, mapping
		}
	}
	return nil, nil
}

// deliver runs the shards until ctx ends or the mapping's settings change. It fails if the claim is lost.
func (w *worker) deliver(ctx context.Context, m *metadata.View, v *metadata.Stream, mapping *pb.Mapping, stored checkpoints.Shards) error {
	j, err := newJob(w, m, v, mapping)
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancelCause(ctx)
	var abort context.CancelFunc
	j.finishing, abort = context.WithCancel(context.WithoutCancel(ctx))
	var running sync.WaitGroup
	shards := make(map[uint32]*shard)
	for err == nil {
		for _, sh := range v.Shards { // parents come before their children
			s := shards[sh.Number]
			switch {
			case s != nil:
				s.follow(ctx, sh)
			case sh.State != pb.ShardState_SHARD_STATE_CREATING:
				s = newShard(ctx, j, sh, stored[sh.Number], shards)
				shards[sh.Number] = s
				running.Go(func() {
					if err := s.run(ctx); err != nil {
						stop(err)
					}
				})
			}
		}
		if m, err = w.Metadata.Await(ctx, func(now *metadata.View) bool { return now.Stream(v.Id) != v }); err == nil {
			var now *pb.Mapping
			if v, now = w.find(m); !proto.Equal(now.GetSettings(), j.settings) || m.Cluster.GetId() != j.cluster {
				break
			}
		}
	}
	stop(nil)
	timer := time.AfterFunc(grace, abort)
	running.Wait()
	timer.Stop()
	abort()
	if cause := context.Cause(ctx); errors.Is(cause, checkpoints.ErrLost) || errors.Is(cause, errMoved) {
		return cause
	}
	return nil
}

// errMoved means that the gateway serves another cluster now, or that the stream is gone.
var errMoved = errors.New("the mapping's stream is gone")

// pause waits for a time that doubles with each failure, and returns that time.
func pause(ctx context.Context, failures int, first, longest time.Duration) time.Duration {
	d := min(first<<min(failures, 16), longest)
	_ = wait.For(ctx, d)
	return d
}
