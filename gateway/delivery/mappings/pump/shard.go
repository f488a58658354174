package pump

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"shardstream/gateway/cluster/reader"
	"shardstream/gateway/delivery/outcall"
	"shardstream/internal/foreign"
	"shardstream/internal/text"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const maxProblem = 500 // bytes

// retryBackoff has the pauses after a failed read, checkpoint or failure record.
var retryBackoff = wait.Backoff{First: 10 * time.Millisecond, Max: 5 * time.Second}

// loadingFailures is where the backoff stays while the leader downloads from the archive.
const loadingFailures = 4

// shard advances a mapping in one shard, in cycles.
type shard struct {
	cfg    *Config
	pump   *pump   // shared by all mappings of the gateway
	worker *worker // shared by the mapping's shards while the gateway holds the assignment
	job    *job    // shared by the mapping's shards until its settings change

	number   uint32
	created  int64 // for sequence numbers
	hashKeys stream.HashRange
	parents  []*shard
	done     chan struct{} // closed when this shard and all its ancestors are finished
	route    atomic.Pointer[route]
	caller   *caller

	recoveries  uint32              // of the shard when the current cycle began
	window      *window             // the open tumbling window, or nil
	limits      *pb.MappingSettings // with the limits of age and retries for the cycle's records
	cache       readCache
	tail        tail
	recordBytes int // the mean of the last batch that was scanned

	lock       chan struct{} // capacity 1; guards the fields below
	checkpoint *pb.MappingCheckpoint
	progress   *progress // nil while the shard waits to begin
	saved      position  // how far the progress was at the last save
	failing    []*pb.FailingBatch
}

// route ends the calls to a shard's leader when the shard's metadata changes.
type route struct {
	shard  *pb.Shard
	ctx    context.Context
	cancel context.CancelFunc
}

func (w *worker) newShard(ctx context.Context, j *job, sh *pb.Shard, others map[uint32]*shard) *shard {
	s := &shard{
		cfg:        w.cfg,
		pump:       w.pump,
		worker:     w,
		job:        j,
		number:     sh.Number,
		created:    metadata.CreatedSecond(sh),
		hashKeys:   metadata.HashRange(sh),
		done:       make(chan struct{}),
		cache:      readCache{budget: &w.pump.cacheBudget},
		lock:       make(chan struct{}, 1),
		checkpoint: &pb.MappingCheckpoint{Shard: sh.Number, Totals: &pb.MappingTotals{}, Generation: j.mapping.Generation},
	}
	for _, p := range sh.Parents {
		if others[p] != nil { // otherwise the cluster has forgotten the parent
			s.parents = append(s.parents, others[p])
		}
	}
	s.follow(ctx, sh)
	return s
}

// follow notes the shard's current metadata.
func (s *shard) follow(ctx context.Context, sh *pb.Shard) {
	old := s.route.Load()
	if old != nil && old.shard == sh {
		return
	}
	next := &route{shard: sh}
	next.ctx, next.cancel = context.WithCancel(ctx)
	s.route.Store(next)
	if old != nil {
		old.cancel()
	}
}

// run waits for the shard's parents (E4), and then delivers its records. It returns nil at the shard's end.
func (s *shard) run(ctx context.Context) error {
	leaveSlots := s.joinSlots()
	defer leaveSlots()
	for _, p := range s.parents {
		select {
		case <-p.done:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	s.parents = nil // otherwise each shard would keep all its ancestors in memory
	err := s.advance(ctx)
	for errors.Is(err, reader.ErrRecovered) {
		err = s.advance(ctx)
	}
	// The shard's children, and whoever works on it next, must find all its progress stored (E4, E12).
	if err := cmp.Or(err, s.flush()); err != nil {
		return err
	}
	close(s.done)
	return nil
}

// advance makes cycles from the checkpoint to the shard's end.
func (s *shard) advance(ctx context.Context) error {
	_, _, sh, err := s.locate()
	if err != nil {
		return err
	}
	defer s.cache.clear()
	s.tail = tail{}
	defer s.tail.close()
	s.recoveries = uint32(len(sh.Recoveries))
	resumed := s.job.resume(s.checkpoint, sh)
	if metadata.MappingStartsAtOldest(s.job.mapping, s.checkpoint, sh) {
		if resumed.at.offset, err = s.oldestFrom(ctx, resumed.at.offset); err != nil {
			return err
		}
	}
	s.progress = resumed
	next := s.progress.at
	s.window = nil
	s.failing = nil
	s.saved = next
	s.checkpoint.Cursor = &pb.ChannelCursor{Offset: next.offset, Recoveries: s.recoveries}
	s.checkpoint.ShardCreatedMs = sh.CreatedMs
	s.progress.store(s.checkpoint, s.job.digest)
	for ended := metadata.EndsAt(sh, next.offset); !ended; {
		st, err := s.scan(ctx, next)
		if err == nil {
			err = s.runCycle(ctx, st)
		}
		if err != nil {
			return err
		}
		next, ended = st.end, st.endsShard
	}
	if s.checkpoint.Error.GetFailures() > 0 { // a finished shard has no cycle that would end the problem of a wait
		s.change(clearFailures)
		return s.save()
	}
	return nil
}

// runCycle settles the records of a cycle, and then moves the checkpoint.
func (s *shard) runCycle(ctx context.Context, st cycle) error {
	if err := s.job.cycles.Acquire(ctx, 1); err != nil {
		return err
	}
	defer s.job.cycles.Release(1)
	if len(st.entries) > 0 {
		s.limits = s.progress.replay.limits(s.job.settings, st.entries[0].position)
		if s.job.settings.TumblingWindowS > 0 {
			s.window = s.window.with(st.entries, s.job.windowOf(st.entries[0].arrivalMs))
		}
	}
	s.progress.begin(st, s.window != nil)
	if err := s.processLanes(ctx, st); err != nil {
		return err
	}
	crowded := s.progress.replay.edgesBefore(st.end) >= maxEdges
	if w := s.window; w != nil && (st.endsWindow || st.endsShard || len(w.state) > maxState || crowded) {
		w.early = !st.endsWindow && !st.endsShard
		if err := s.endWindow(ctx); err != nil {
			return err
		}
	}
	s.change(clearFailures) // the records that failed may have expired, or new filters may drop them
	return s.saveSoon()
}

// processLanes runs the lanes of a cycle at once.
func (s *shard) processLanes(ctx context.Context, st cycle) error {
	lanes := make([][]entry, s.job.settings.Lanes)
	for i := range lanes {
		lanes[i] = make([]entry, 0, len(st.entries)/len(lanes))
	}
	for i, e := range st.entries {
		if st.outcomes[i] == outcomeWaiting {
			lanes[e.lane] = append(lanes[e.lane], e)
		}
	}
	if len(lanes) == 1 {
		return s.process(ctx, s.job.splitBatches(lanes[0]))
	}
	running, ctx := errgroup.WithContext(ctx)
	for _, entries := range lanes {
		running.Go(func() error { return s.process(ctx, s.job.splitBatches(entries)) })
	}
	return running.Wait()
}

// endWindow makes the last call of the open window. It saves first, so that a successor would repeat that call with the same state.
func (s *shard) endWindow(ctx context.Context) error {
	err := s.save()
	if err == nil {
		err = s.process(ctx, []batch{{final: true}})
	}
	if err == nil {
		s.window = nil
	}
	return err
}

// change changes the checkpoint in memory.
func (s *shard) change(f func(*pb.MappingCheckpoint)) {
	s.lock <- struct{}{}
	defer func() { <-s.lock }()
	f(s.checkpoint)
}

// save returns when the checkpoint is stored.
func (s *shard) save() error {
	s.queueCheckpoint()
	return s.flush()
}

// saveSoon is like save, but waits only if the lease store is late.
func (s *shard) saveSoon() error {
	s.queueCheckpoint()
	return s.worker.saver.keepUp(s.job.finishing)
}

// flush returns when the queued checkpoints are stored.
func (s *shard) flush() error { return s.worker.saver.flush(s.job.finishing) }

// queueCheckpoint gives the checkpoint to the saver. Its cursor moves to the first unfinished record, unless a window is open: a
// successor has no state, so it must repeat the window.
func (s *shard) queueCheckpoint() {
	s.change(func(c *pb.MappingCheckpoint) {
		c.Version++
		if s.progress != nil {
			s.saved = s.progress.at
			if s.window == nil {
				s.progress.commit(c, s.cfg.NowMs())
			}
			s.progress.store(c, s.job.digest)
		} else if c.Replay != nil {
			c.Replay.Version++ // it stays as valid as it was
		}
		s.storeFailing(c)
		s.worker.saver.add(proto.CloneOf(c))
	})
}

// report is reportError for a problem in the gateway's own words.
func (s *shard) report(cause, problem string) error { return s.reportError(cause, errors.New(problem)) }

// reportError stores a failure, and logs the first one in a row. The stream's readers see failure, and other users see cause.
func (s *shard) reportError(cause string, failure error) error {
	problem := outcall.StoredError(s.cfg.Metadata.Load().Stream(s.worker.streamID), failure)
	log := s.cfg.Log.With("mapping", s.worker.id, "function", s.job.settings.Function, "shard", stream.ShardName(s.number))
	log.Debug("the whole error of an event source mapping", "error", foreign.ForOperator(failure))
	problem = text.Printable([]byte(problem[:min(len(problem), maxProblem)]))
	s.change(func(c *pb.MappingCheckpoint) {
		c.Error = &pb.ChannelError{AtMs: s.cfg.NowMs(), Text: problem, Cause: cause, Failures: c.Error.GetFailures() + 1}
		if c.Error.Failures == 1 {
			log.Warn("an event source mapping has failed; see 'shardstream mapping describe'", "error", failure)
		}
	})
	return s.save()
}

// clearFailures ends the failures in a row.
func clearFailures(c *pb.MappingCheckpoint) {
	if c.Error.GetFailures() > 0 {
		c.Error = &pb.ChannelError{AtMs: c.Error.AtMs, Text: c.Error.Text, Cause: c.Error.Cause}
	}
}

// retry calls f until it succeeds, ctx ends, or the shard is recovered or gone. It reports a failure to users once the backoff
// has reached its maximum, so that a short failover stays invisible. It reports a blocked read (reader.IsBlocked) at once,
// because no failover ends that. what completes the sentence "can't ...".
func (s *shard) retry(ctx context.Context, what string, f func() error) error {
	for failures, reported := 0, false; ; failures++ {
		route := s.route.Load()
		err := f()
		switch {
		case ctx.Err() != nil && err != nil:
			return context.Cause(ctx)
		case err == nil && reported:
			s.change(clearFailures)
			return s.save()
		case err == nil, errors.Is(err, reader.ErrRecovered), errors.Is(err, errMoved):
			return err
		case reader.IsLoading(err):
			failures = min(failures, loadingFailures)
		}
		pause := retryBackoff.Pause(failures)
		_ = wait.For(route.ctx, pause) // new metadata ends the pause early
		if pause == retryBackoff.Max || (reader.IsBlocked(err) && !reported) {
			if err := s.reportError(explain(what, err)); err != nil {
				return err
			}
			reported = true
		}
	}
}

// explain returns the cause and the failure that reportError needs for a failed step.
func explain(what string, err error) (cause string, failure error) {
	if f, ok := errors.AsType[*reader.Failure](err); ok {
		return string(f.Why), f
	}
	return "can't " + what, fmt.Errorf("can't %s: %w", what, err)
}
