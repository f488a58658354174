package pump

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"shardstream/internal/checkpoints"
	"shardstream/internal/text"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const (
	// These bound the pause after a failed read, checkpoint or failure record.
	firstRetry, longestRetry = 10 * time.Millisecond, 5 * time.Second
	maxProblem               = 500 // bytes
)

// errRecovered ends a step, because its offsets may now belong to other records.
var errRecovered = errors.New("the shard had a recovery")

// shard advances a mapping in one shard, in steps.
type shard struct {
	*job
	number  uint32
	created int64 // for sequence numbers
	parents []*shard
	done    chan struct{} // closed when this shard and all its ancestors are finished
	route   atomic.Pointer[route]
	caller  *caller

	recoveries uint32  // of the shard when the current step began
	window     *window // the open tumbling window, or nil

	lock       chan struct{} // capacity 1; guards the fields below, also while they are saved
	checkpoint *pb.MappingCheckpoint
	unfinished []uint64 // for each lane of the step, the offset of its first unfinished record
}

// route ends the calls to a shard's leader when the shard's metadata changes.
type route struct {
	shard  *pb.Shard
	ctx    context.Context
	cancel context.CancelFunc
}

func newShard(ctx context.Context, j *job, sh *pb.Shard, stored *pb.MappingCheckpoint, others map[uint32]*shard) *shard {
	s := &shard{
		job: j, number: sh.Number, created: metadata.CreatedSecond(sh), done: make(chan struct{}), lock: make(chan struct{}, 1),
		checkpoint: &pb.MappingCheckpoint{Shard: sh.Number, Totals: &pb.MappingTotals{}},
	}
	proto.Merge(s.checkpoint, stored)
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
	if old := s.route.Load(); old == nil || old.shard != sh {
		next := &route{shard: sh}
		next.ctx, next.cancel = context.WithCancel(ctx)
		if s.route.Store(next); old != nil {
			old.cancel()
		}
	}
}

// run waits for the shard's parents (E4), and then delivers its records. It returns nil at the shard's end.
func (s *shard) run(ctx context.Context) error {
	defer s.joinSlots()()
	for _, p := range s.parents {
		select {
		case <-p.done:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	for {
		if err := s.advance(ctx); !errors.Is(err, errRecovered) {
			if err == nil {
				close(s.done)
			}
			return err
		}
	}
}

// advance makes steps from the checkpoint to the shard's end.
func (s *shard) advance(ctx context.Context) error {
	_, _, sh, err := s.locate()
	if err != nil {
		return err
	}
	next := metadata.MappingPosition(s.mapping, s.checkpoint, sh)
	s.checkpoint.ShardCreatedMs = sh.CreatedMs
	s.recoveries, s.window = uint32(len(sh.Recoveries)), nil
	s.checkpoint.Cursor, s.unfinished = &pb.ChannelCursor{Offset: next, Recoveries: s.recoveries}, nil
	for ended := metadata.EndsAt(sh, next); !ended; {
		st, err := s.scan(ctx, next)
		if err == nil {
			err = s.step(ctx, st)
		}
		if err != nil {
			return err
		}
		next, ended = st.end, st.endsShard
	}
	return nil
}

// step settles the records of a step, and then moves the checkpoint.
func (s *shard) step(ctx context.Context, st step) error {
	s.checkpoint.Totals.Filtered += st.filtered
	s.checkpoint.Totals.Expired += st.expired
	lanes := make([][]entry, s.settings.Lanes)
	s.unfinished = slices.Repeat([]uint64{st.end}, len(lanes))
	for _, e := range st.entries {
		lanes[e.lane] = append(lanes[e.lane], e)
		s.unfinished[e.lane] = min(s.unfinished[e.lane], e.offset)
	}
	if s.settings.TumblingWindowS > 0 && len(st.entries) > 0 {
		s.window = s.window.with(st.entries, s.windowOf(st.entries[0].arrivalMs))
	}
	errs := make([]error, len(lanes))
	laneCtx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var running sync.WaitGroup
	for lane, entries := range lanes {
		running.Go(func() {
			if errs[lane] = s.settle(laneCtx, lane, s.chop(entries), st.end); errs[lane] != nil {
				stop(errs[lane])
			}
		})
	}
	running.Wait()
	if err := errors.Join(errs...); err != nil {
		return err
	}
	if w := s.window; w != nil && (st.endsWindow || st.endsShard || len(w.state) > maxState) {
		w.early = !st.endsWindow && !st.endsShard
		if err := s.settle(ctx, 0, []batch{{final: true}}, st.end); err != nil {
			return err
		}
		s.window = nil
	}
	s.change(mend) // the records that failed may have expired, or new filters may drop them
	return s.save()
}

// change changes the checkpoint in memory.
func (s *shard) change(f func(*pb.MappingCheckpoint)) {
	s.lock <- struct{}{}
	defer func() { <-s.lock }()
	f(s.checkpoint)
}

// save stores the checkpoint. Its cursor moves to the first unfinished record, unless a window is open: a
// successor has no state, so it must repeat the window.
func (s *shard) save() (err error) {
	s.change(func(c *pb.MappingCheckpoint) {
		if c.Version++; s.window == nil && s.unfinished != nil {
			c.Cursor = &pb.ChannelCursor{Offset: slices.Min(s.unfinished), Recoveries: s.recoveries}
		}
		for failures := 0; ; failures++ {
			err = s.Store.Save(s.finishing, s.id, *s.epoch.Load(), c)
			if errors.Is(err, checkpoints.ErrNoTable) { // a recovery has lost it, and maybe the claim
				err = errors.Join(checkpoints.ErrLost, s.Store.Create(s.finishing))
			}
			if err == nil || errors.Is(err, checkpoints.ErrLost) || s.finishing.Err() != nil {
				return
			}
			if pause(s.finishing, failures, firstRetry, longestRetry); failures == 10 {
				s.Log.Warn("can't store a checkpoint of an event source mapping; trying again", "mapping", s.id, "error", err)
			}
		}
	})
	return err
}

// report stores a failure, for the mapping's users. It logs the first one in a row. cause has no text of a function.
func (s *shard) report(cause, problem string) error {
	problem = text.Printable([]byte(problem[:min(len(problem), maxProblem)]))
	s.change(func(c *pb.MappingCheckpoint) {
		c.Error = &pb.ChannelError{AtMs: s.NowMs(), Text: problem, Cause: cause, Failures: c.Error.GetFailures() + 1}
		if c.Error.Failures == 1 {
			s.Log.Warn("an event source mapping has failed", "mapping", s.id, "function", s.settings.Function, "shard", stream.ShardName(s.number), "error", problem)
		}
	})
	return s.save()
}

// mend ends the failures in a row.
func mend(c *pb.MappingCheckpoint) {
	if c.Error.GetFailures() > 0 {
		c.Error = &pb.ChannelError{AtMs: c.Error.AtMs, Text: c.Error.Text, Cause: c.Error.Cause}
	}
}

// persist calls f until it succeeds. A failure that outlasts a failover is reported.
func (s *shard) persist(ctx context.Context, what string, f func() error) error {
	for failures, reported := 0, false; ; failures++ {
		route := s.route.Load()
		switch err := f(); {
		case ctx.Err() != nil && err != nil:
			return context.Cause(ctx)
		case err == nil && reported:
			s.change(mend)
			return s.save()
		case err == nil, errors.Is(err, errRecovered), errors.Is(err, errMoved):
			return err
		case pause(route.ctx, failures, firstRetry, longestRetry) == longestRetry:
			if err := s.report("can't "+what, fmt.Sprintf("can't %s: %v", what, err)); err != nil {
				return err
			}
			reported = true
		}
	}
}
