package pump

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"shardstream/internal/ownstore"
	"shardstream/internal/ownstore/assignments"
	"shardstream/internal/ownstore/checkpoints"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// worker holds the assignment of one mapping, and keeps a goroutine for each of its shards.
type worker struct {
	*pump
	Store    ownstore.Store // the pump's, but notes refusals
	streamID uint64
	id       string
	began    time.Time
	stop     context.CancelFunc
	ended    atomic.Bool            // it has given up the assignment; calls with a notice may still run
	epoch    atomic.Pointer[string] // of the assignment; nil until the worker has asked for it
	heir     atomic.Value           // the name of the gateway that gets the assignment next
	activity activity

	// Only run's goroutine uses these fields.
	work       string                   // workOf the last job
	exits      map[uint32]chan struct{} // closed when all goroutines that the shard has had so far have returned
	goroutines sync.WaitGroup
}

func (p *pump) startWorker(ctx context.Context, streamID uint64, id, previous string) {
	w := &worker{pump: p, Store: p.storeFor(id), streamID: streamID, id: id, began: time.Now(), exits: make(map[uint32]chan struct{})}
	w.activity.calls = make(map[*runningCall]bool)
	ctx, w.stop = context.WithCancel(ctx)
	p.workers[id] = w
	p.running.Go(func() { w.run(ctx, previous) })
}

// run takes the assignment, if that still has the previous epoch. It then delivers until ctx ends, the assignment is
// lost, or the mapping stops. After a failure, the pump starts another worker.
func (w *worker) run(ctx context.Context, previous string) {
	defer w.goroutines.Wait()
	defer w.stop()
	finishing, abort := context.WithCancel(w.calling)
	defer abort()
	epoch, err := assignments.Store(w.Store).TakeIn(ctx, w.streamID, w.id, previous, w.Name)
	if w.epoch.Store(&epoch); errors.Is(err, ownstore.ErrLost) {
		w.ended.Store(true)
		return
	}
	for err == nil && ctx.Err() == nil {
		m := w.Metadata.Load()
		if v, mapping := w.find(m); mapping != nil {
			err = w.deliver(ctx, finishing, m, v, mapping)
		} else if w.deleted() || !w.awaitResume(ctx, m) {
			break
		}
	}
	if err != nil {
		w.Log.Debug("leaving an event source mapping", "mapping", w.id, "reason", err)
	}
	w.handOver(epoch)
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

func (w *worker) deleted() bool {
	v := w.Metadata.Load().Stream(w.streamID)
	if v == nil {
		return true
	}
	mapping := metadata.MappingByID(v.Stream, w.id)
	return mapping == nil || metadata.IsDeletingMapping(mapping)
}

// awaitResume keeps a paused mapping's assignment while calls run, so that their results count and a rewind waits.
// It reports whether the stream or its mappings have changed meanwhile.
func (w *worker) awaitResume(ctx context.Context, seen *metadata.View) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(w.whenIdle(), cancel)()
	_, err := w.Metadata.Await(ctx, func(m *metadata.View) bool { return m.Stream(w.streamID) != seen.Stream(w.streamID) })
	return err == nil
}

// whenIdle returns a context that ends when the shards' present goroutines have returned.
func (w *worker) whenIdle() context.Context {
	idle, cancel := context.WithCancel(context.Background())
	exits := maps.Clone(w.exits)
	w.goroutines.Go(func() {
		defer cancel()
		for _, exit := range exits {
			<-exit
		}
	})
	return idle
}

func workOf(streamID uint64, s *pb.MappingSettings) string {
	return fmt.Sprintf("%d/%s/%s", streamID, s.Consumer, targetOf(s))
}

// deliver runs the shards until ctx ends or the mapping's settings change. It tells them to stop, but does not wait.
func (w *worker) deliver(ctx, finishing context.Context, m *metadata.View, v *metadata.Stream, mapping *pb.Mapping) error {
	j, err := newJob(w, m, v, mapping)
	if err != nil {
		return err
	}
	stored, err := checkpoints.Store(w.Store).Load(ctx, w.id)
	if err != nil {
		return err
	}
	j.finishing, w.work = finishing, workOf(v.Id, j.settings)
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	shards := make(map[uint32]*shard)
	for {
		w.dropForgotten(v, shards)
		for _, sh := range v.Shards { // parents come before their children
			s := shards[sh.Number]
			switch {
			case s != nil:
				s.follow(ctx, sh)
			case sh.State != pb.ShardState_SHARD_STATE_CREATING:
				s = newShard(ctx, j, sh, nil, shards)
				shards[sh.Number] = s
				w.launch(ctx, s, stored[w.id][sh.Number])
			}
		}
		if m, err = w.Metadata.Await(ctx, func(now *metadata.View) bool { return now.Stream(v.Id) != v }); err != nil {
			return err
		}
		var now *pb.Mapping
		if v, now = w.find(m); !proto.Equal(now.GetSettings(), j.settings) || m.Cluster.GetId() != j.cluster {
			return nil
		}
	}
}

// dropForgotten drops the shards that the cluster has forgotten, once their goroutines have returned.
func (w *worker) dropForgotten(v *metadata.Stream, shards map[uint32]*shard) {
	for number, exit := range w.exits {
		if !v.Shard(number).GetForgotten() {
			continue
		}
		select {
		case <-exit:
			if s := shards[number]; s != nil {
				s.route.Load().cancel()
			}
			delete(shards, number)
			delete(w.exits, number)
		default:
		}
	}
}

// launch runs a shard after its goroutine of the previous job, which may be in a call (E9).
func (w *worker) launch(ctx context.Context, s *shard, stored *pb.MappingCheckpoint) {
	previous, exit := w.exits[s.number], make(chan struct{})
	w.exits[s.number] = exit
	w.goroutines.Go(func() {
		defer close(exit)
		var err error
		if previous != nil {
			<-previous
			stored, err = s.reload(ctx)
		}
		if proto.Merge(s.checkpoint, stored); err == nil {
			err = s.awaitNotices(ctx)
		}
		if err == nil {
			err = s.run(ctx)
		}
		if err != nil && ctx.Err() == nil {
			w.Log.Debug("a shard ends the work on an event source mapping", "mapping", w.id, "reason", err)
			w.stop()
		}
	})
}

// reload returns the shard's stored checkpoint, or nil. It fails only if ctx ends.
func (s *shard) reload(ctx context.Context) (*pb.MappingCheckpoint, error) {
	for failures := 0; ctx.Err() == nil && acquire(ctx, s.ownReads) == nil; failures++ {
		c, err := checkpoints.Store(s.Store).LoadShard(ctx, s.id, s.number)
		if <-s.ownReads; err == nil {
			return c, nil
		}
		_ = wait.For(ctx, retryBackoff.Pause(failures))
	}
	return nil, ctx.Err()
}

// errMoved means that the gateway serves another cluster now, or that the stream is gone.
var errMoved = errors.New("the mapping's stream is gone")
