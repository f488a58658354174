package pump

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"shardstream/gateway/delivery/assign"
	"shardstream/gateway/delivery/outcall/function"
	"shardstream/internal/ownstore"
	"shardstream/internal/ownstore/assignments"
	"shardstream/internal/wait"
)

// This file keeps the calls of a shard apart when an assignment changes hands (E9).
//
// A gateway that gives up a mapping while calls still run first posts a notice in the lease store. The notice says for each
// shard how long its calls can still take, and the next owner waits that long before it processes the shard. The previous owner
// shortens the notice as its calls end.

// reportNoticeAfter is how long a shard waits for a previous gateway's call before it reports that.
const reportNoticeAfter = 15 * time.Second

// activity has a worker's running calls, and its calls in a row that have not reached the function.
type activity struct {
	mu                  sync.Mutex
	calls               map[*runningCall]bool
	firstMiss, lastMiss time.Time
	warned              sync.Map // the results' warnings that the log has, as keys
}

type runningCall struct {
	shard    uint32
	began    time.Time
	function *function.Function
}

// invoke calls the function, unless ctx has ended. A call that has begun outlasts ctx.
func (s *shard) invoke(ctx context.Context, f *function.Function, c function.Call) (function.Result, error) {
	a := &s.worker.activity
	call := &runningCall{shard: s.number, began: time.Now(), function: f}
	if err := a.begin(ctx, call); err != nil {
		return function.Result{}, err
	}
	r := f.Invoke(s.job.finishing, c)
	if r.Warning != "" {
		_, repeated := a.warned.LoadOrStore(r.Warning, true)
		if !repeated {
			s.cfg.Log.Warn(r.Warning, "mapping", s.worker.id, "function", f.Name)
		}
	}
	a.end(s.job.finishing, call, r)
	return r, nil
}

// begin notes a call, unless ctx has ended.
func (a *activity) begin(ctx context.Context, call *runningCall) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if ctx.Err() != nil { // under the lock, so that no notice lacks this call
		return ctx.Err()
	}
	a.calls[call] = true
	return nil
}

// end notes the result of a call that has run with the context finishing.
func (a *activity) end(finishing context.Context, call *runningCall, r function.Result) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if finishing.Err() == nil { // otherwise only the connection has ended
		delete(a.calls, call)
	}
	if r.Outcome != function.NotReached || r.Status == http.StatusTooManyRequests || r.Done > 0 {
		a.firstMiss, a.lastMiss = time.Time{}, time.Time{}
		return
	}
	a.lastMiss = time.Now()
	if a.firstMiss.IsZero() {
		a.firstMiss = call.began
	}
}

// left returns, by shard, how long the running calls can still take.
func (a *activity) left() map[uint32]time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	left := make(map[uint32]time.Duration)
	for c := range a.calls {
		d := c.function.Timeout
		if !c.function.Forwards { // a forwarder's timeout may just have restarted
			d -= time.Since(c.began)
		}
		left[c.shard] = max(left[c.shard], d)
	}
	return left
}

// state returns for how long all calls have missed the function, and the age of the oldest running call.
func (a *activity) state() assign.WorkerState {
	a.mu.Lock()
	defer a.mu.Unlock()
	var state assign.WorkerState
	for c := range a.calls {
		state.OldestCall = max(state.OldestCall, time.Since(c.began))
	}
	if time.Since(a.lastMiss) <= assign.RotateAfter { // otherwise the records have expired, and nothing is known since
		state.Unreachable = a.lastMiss.Sub(a.firstMiss)
	}
	return state
}

// handOver gives up the assignment after the shards were told to stop. It posts a notice of the calls that outlast the
// grace period, so that only their shards wait. handOver returns when those calls have ended, or the gateway exits.
func (w *worker) handOver() {
	idle, calling := w.whenIdle(), w.assignment.CallContext()
	awaitIdle := func(limit time.Duration) (busy bool) {
		select {
		case <-idle.Done():
		case <-calling.Done():
		case <-time.After(limit):
		}
		return idle.Err() == nil && calling.Err() == nil
	}
	awaitIdle(assign.Grace)
	if len(w.activity.left()) == 0 {
		w.release()
		return
	}
	epoch := w.assignment.Epoch()
	w.pump.posting.Store(epoch, true)
	defer w.pump.posting.Delete(epoch)
	if !w.postNotice() {
		w.assignment.Keep() // a call may outlast the gateway without a notice
		return
	}
	w.release()
	busy := calling.Err() == nil
	for busy {
		busy = awaitIdle(assign.HeartbeatEvery)
		w.postNotice() // shortens the notice, and deletes it after the last call
	}
}

// postNotice stores the notice of the running calls. It fails only if the gateway must exit first.
func (w *worker) postNotice() bool {
	leaving := w.assignment.Leaving()
	backoff := wait.Backoff{First: retryBackoff.First, Max: time.Second}
	for failures := 0; leaving.Err() == nil; failures++ {
		n := assignments.Notice{Gateway: w.cfg.Name, Mapping: w.id, Work: w.work, Left: w.activity.left()}
		err := assignments.Store(w.store).Post(leaving, w.assignment.Epoch(), n)
		if err == nil || errors.Is(err, ownstore.ErrNoTable) {
			return true
		}
		_ = wait.For(leaving, backoff.Pause(failures))
	}
	return false
}

// release gives up the assignment, and deletes it if the mapping is deleted.
func (w *worker) release() {
	if w.deleted() {
		w.assignment.Drop()
	} else {
		w.assignment.Release()
	}
}

// awaitNotices waits until no previous holder's call can run in the shard. It reports a long wait.
func (s *shard) awaitNotices(ctx context.Context) error {
	for began, reported := time.Now(), false; ; {
		left := s.noticed()
		if left <= 0 && reported {
			s.change(clearFailures)
			return s.save()
		} else if left <= 0 {
			return nil
		}
		if !reported && time.Since(began) >= reportNoticeAfter {
			until := time.UnixMilli(s.cfg.NowMs()).Add(left).UTC().Format(time.RFC3339)
			problem := fmt.Sprintf("a call of the previous gateway may still run, so the shard waits for the function's timeout, until %s; "+
				"if that call has ended, restart with --function-timeout 30s, or lower the timeout in the roles file", until)
			if err := s.report(problem, problem); err != nil {
				return err
			}
			reported = true
		}
		if err := wait.For(ctx, min(left, time.Second)); err != nil {
			return err
		}
	}
}

// noticed returns how much longer the shard must wait for the calls in notices. A notice counts if it is of this mapping, or of
// a mapping with the same source and function (workOf), such as a deleted one that this mapping replaces.
func (s *shard) noticed() (left time.Duration) {
	r, work, f := s.worker.assignment.Roster(), workOf(s.worker.streamID, s.job.settings), s.cfg.Function(s.job.settings.Function)
	for _, n := range r.Notices {
		sameFunction := n.Work == work
		if n.Mapping != s.worker.id && !sameFunction {
			continue
		}
		d := n.Left[s.number]
		if sameFunction && f != nil && f.Slots() == 1 { // the call of any shard occupies the function
			for _, other := range n.Left {
				d = max(d, other)
			}
		}
		if _, alive := r.Gateways[n.Gateway]; sameFunction && f != nil && !alive { // an operator can lower the timeout to end the wait
			d = min(d, f.Timeout-n.Age)
		}
		left = max(left, d-time.Since(r.ReadAt))
	}
	return left
}
