package search

import (
	"cmp"
	"context"
	"runtime/debug"
	"time"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/cluster/leaders"
	"shardstream/internal/parallel"
	"shardstream/internal/recordfilter"
)

const (
	// A step starts no further work after stepTime. Once it has matches to return, it continues only for
	// lingerTime, so that results appear early, and yet many matches share an answer.
	stepTime   = time.Second
	lingerTime = 100 * time.Millisecond
	// leaderWait is how long after stepTime a step waits for the calls that still run.
	leaderWait = 2 * time.Second
	// pauseMs is the advised pause if the search can only wait for a shard, for memory or for a quota.
	pauseMs = 1000

	// These are the numbers of shards that a step locates or reads at a time.
	placeWidth, readWidth = 16, 4
)

// run works on the shards until all are finished, blocked or unreadable, or the step is stopped.
func (s *step) run() {
	ctx, cancel := context.WithTimeout(s.call.Context(), stepTime+leaderWait)
	defer cancel()
	timer := time.AfterFunc(stepTime, func() { s.stopped.Store(true) })
	defer timer.Stop()
	// A step that has matches does not wait for slow leaders.
	s.linger = time.AfterFunc(time.Hour, func() { s.stopped.Store(true); cancel() })
	defer s.linger.Stop()

	s.dropGone()
	s.placeAll(ctx)
	s.scanAll(ctx)
}

// atLeader makes one call to a shard's leader, which ends with ctx at the latest.
func (s *step) atLeader(ctx context.Context, sh *shard, attempt leaders.Attempt) error {
	return s.call.Leaders.CallOnce(ctx, s.view, s.target(sh.Shard).ID(), attempt)
}

// work calls f, and notes a failure as the shard's problem.
func (s *step) work(ctx context.Context, sh *shard, f func(context.Context, *shard) error) {
	c := s.call
	defer func() {
		if p := recover(); p != nil {
			c.Log.Error("panic in a search", "request", c.RequestID(), "panic", p, "stack", string(debug.Stack()))
			sh.problem = "The search failed in this shard. The gateway's log has the cause."
		}
	}()
	switch err := f(ctx, sh); {
	case err == nil || ctx.Err() == context.Canceled:
	case err == recordfilter.ErrSlowRegexp:
		sh.problem = "The regular expression needs too long for a large record. Use a simpler one, or add a text that the record must contain."
	case err == recordfilter.ErrSlowJSON:
		sh.problem = "The JSON condition or pattern needs too long for a large record. " +
			"Use a shorter one, or add a text that the record must contain."
	case ctx.Err() != nil:
		sh.problem = "The shard leader has not responded in time."
	default:
		sh.problem = cmp.Or(c.Fail(err, operation.SubjectOf(s.target(sh.Shard))).Message, "The read failed. The gateway's log has the cause.")
	}
}

// placeAll asks for the ranges of new shards before any shard is read, so that all ranges end at about
// the same time, and the total is known early.
func (s *step) placeAll(ctx context.Context) {
	parallel.Each(s.shards, placeWidth, func(_ int, sh *shard) {
		if sh.stage == unasked && !s.stopped.Load() {
			s.work(ctx, sh, s.place)
		}
	})
}
