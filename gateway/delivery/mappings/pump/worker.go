package pump

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"

	"google.golang.org/protobuf/proto"

	"shardstream/gateway/delivery/assign"
	"shardstream/internal/ownstore"
	"shardstream/internal/ownstore/checkpoints"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// worker is the assign.Worker of one mapping. It keeps a goroutine for each of the mapping's shards.
type worker struct {
	cfg        *Config
	pump       *pump
	assignment *assign.Assignment
	store      ownstore.Store // the assignment's, which notes refusals
	streamID   uint64
	id         string // of the mapping
	activity   activity
	saver      *saver

	// Only Run's goroutine uses these fields.
	work       string                   // workOf the last job
	exits      map[uint32]chan struct{} // closed when all goroutines that the shard has had so far have returned
	goroutines sync.WaitGroup
}

func (p *pump) newWorker(a *assign.Assignment) assign.Worker {
	return &worker{
		cfg:        p.cfg,
		pump:       p,
		assignment: a,
		store:      a.Store(),
		streamID:   a.Task.Stream,
		id:         a.Task.ID,
		activity:   activity{calls: make(map[*runningCall]bool)},
		saver:      newSaver(),
		exits:      make(map[uint32]chan struct{}),
	}
}

// Run delivers until ctx ends, the assignment is lost, or the mapping stops. It then gives up the assignment.
func (w *worker) Run(ctx context.Context) {
	defer w.goroutines.Wait()
	finishing, abort := context.WithCancel(w.assignment.CallContext())
	defer abort()
	w.goroutines.Go(func() { w.runSaver(finishing) })
	if err := w.runJobs(ctx, finishing); err != nil {
		w.logLeaving(err)
	}
	w.handOver()
}

// TakeFailed gives up the assignment, in case the lease store has stored it.
func (w *worker) TakeFailed(err error) {
	w.logLeaving(err)
	w.release()
}

// State reports how the worker's calls fare.
func (w *worker) State() assign.WorkerState { return w.activity.state() }

func (w *worker) logLeaving(reason error) {
	w.cfg.Log.Debug("leaving an event source mapping", "mapping", w.id, "reason", reason)
}

// runJobs runs a job for each version of the mapping's settings.
func (w *worker) runJobs(ctx, finishing context.Context) error {
	for ctx.Err() == nil {
		m := w.cfg.Metadata.Load()
		v, mapping := w.find(m)
		if mapping == nil {
			if w.deleted() || !w.awaitResume(ctx, m) {
				return nil
			}
			continue
		}
		if err := w.deliver(ctx, finishing, m, v, mapping); err != nil {
			return err
		}
	}
	return nil
}

// find returns nil for the mapping unless it should run.
func (w *worker) find(m *metadata.View) (*metadata.Stream, *pb.Mapping) {
	if v := m.Stream(w.streamID); v != nil && !m.DeliveriesWait() {
		if mapping := metadata.MappingByID(v.Stream, w.id); metadata.MappingRuns(v.Stream, mapping) {
			return v, mapping
		}
	}
	return nil, nil
}

func (w *worker) deleted() bool {
	v := w.cfg.Metadata.Load().Stream(w.streamID)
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
	stopWatching := context.AfterFunc(w.whenIdle(), cancel)
	defer stopWatching()
	_, err := w.cfg.Metadata.Await(ctx, func(m *metadata.View) bool { return m.Stream(w.streamID) != seen.Stream(w.streamID) })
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

// workOf identifies a mapping's source and function. It lets a notice apply to a new mapping that replaces a deleted one.
func workOf(streamID uint64, s *pb.MappingSettings) string {
	return fmt.Sprintf("%d/%s/%s", streamID, s.Consumer, targetOf(s))
}

// deliver runs the shards until ctx ends or the mapping's settings change. It tells them to stop, but does not wait.
func (w *worker) deliver(ctx, finishing context.Context, m *metadata.View, v *metadata.Stream, mapping *pb.Mapping) error {
	j, err := newJob(w.cfg, m, v, mapping)
	if err != nil {
		return err
	}
	stored, err := checkpoints.Store(w.store).Load(ctx, w.id)
	if err != nil {
		return err
	}
	j.finishing = finishing
	w.work = workOf(v.Id, j.settings)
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
				s = w.newShard(ctx, j, sh, shards)
				shards[sh.Number] = s
				w.launch(ctx, s, stored[w.id][sh.Number])
			}
		}
		m, err = w.cfg.Metadata.Await(ctx, func(now *metadata.View) bool { return now.Stream(v.Id) != v })
		if err != nil {
			return err
		}
		var now *pb.Mapping
		v, now = w.find(m)
		if !proto.Equal(now.GetSettings(), j.settings) || m.Cluster.GetId() != j.cluster {
			if j.settings.Lanes > 1 && w.isStopped() {
				j.drain(ctx, stop)
			}
			return nil
		}
	}
}

// dropForgotten drops the shards that the cluster has forgotten, once their goroutines have returned.
func (w *worker) dropForgotten(v *metadata.Stream, shards map[uint32]*shard) {
	for number, exit := range w.exits {
		if !v.Shard(number).GetForgotten() || !wait.IsClosed(exit) {
			continue
		}
		if s := shards[number]; s != nil {
			s.route.Load().cancel()
		}
		delete(shards, number)
		delete(w.exits, number)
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
		proto.Merge(s.checkpoint, checkpoints.OfGeneration(stored, s.job.mapping.Generation))
		if err == nil {
			err = s.awaitNotices(ctx)
		}
		if err == nil {
			err = s.run(ctx)
		}
		if err != nil && ctx.Err() == nil {
			w.cfg.Log.Debug("a shard ends the work on an event source mapping", "mapping", w.id, "reason", err)
			w.assignment.Stop()
		}
	})
}

// reload returns the shard's stored checkpoint, or nil. It fails only if ctx ends.
func (s *shard) reload(ctx context.Context) (*pb.MappingCheckpoint, error) {
	for failures := 0; ctx.Err() == nil; failures++ {
		if err := s.job.ownReads.Acquire(ctx, 1); err != nil {
			return nil, err
		}
		c, err := checkpoints.Store(s.worker.store).LoadShard(ctx, s.worker.id, s.number)
		s.job.ownReads.Release(1)
		if err == nil {
			return c, nil
		}
		_ = wait.For(ctx, retryBackoff.Pause(failures))
	}
	return nil, ctx.Err()
}

// errMoved means that the gateway serves another cluster now, or that the stream is gone.
var errMoved = errors.New("the mapping's stream is gone")
