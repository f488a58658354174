package pump

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"shardstream/gateway/mappings/function"
	"shardstream/internal/ownstore"
	"shardstream/internal/ownstore/assignments"
	"shardstream/internal/wait"
)

// This file keeps the calls of a shard apart when an assignment changes hands (E9).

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
	a, call := &s.activity, &runningCall{s.number, time.Now(), f}
	a.mu.Lock()
	defer a.mu.Unlock()
	if ctx.Err() != nil { // under the lock, so that no notice lacks this call
		return function.Result{}, ctx.Err()
	}
	a.calls[call] = true
	a.mu.Unlock()
	r := f.Invoke(s.finishing, c)
	if r.Warning != "" {
		if _, repeated := a.warned.LoadOrStore(r.Warning, true); !repeated {
			s.Log.Warn(r.Warning, "mapping", s.id, "function", f.Name)
		}
	}
	a.mu.Lock()
	if s.finishing.Err() == nil { // otherwise only the connection has ended
		delete(a.calls, call)
	}
	if r.Outcome != function.NotReached || r.Status == http.StatusTooManyRequests || r.Done > 0 {
		a.firstMiss, a.lastMiss = time.Time{}, time.Time{}
	} else if a.lastMiss = time.Now(); a.firstMiss.IsZero() {
		a.firstMiss = call.began
	}
	return r, nil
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

// times returns for how long all calls have missed the function, and the age of the oldest running call.
func (a *activity) times() (missing, oldest time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for c := range a.calls {
		oldest = max(oldest, time.Since(c.began))
	}
	if time.Since(a.lastMiss) > rotateAfter { // the records have expired, and nothing is known since
		return 0, oldest
	}
	return a.lastMiss.Sub(a.firstMiss), oldest
}

// handOver gives up the assignment after the shards were told to stop. It posts a notice of the calls that outlast the grace,
// so that only their shards wait. handOver returns when those calls have ended, or the gateway exits.
func (w *worker) handOver(epoch string) {
	idle := w.whenIdle()
	await := func(ctx context.Context, d time.Duration) (busy bool) {
		select {
		case <-idle.Done():
		case <-ctx.Done():
		case <-time.After(d):
		}
		return idle.Err() == nil && ctx.Err() == nil
	}
	for await(w.calling, grace) && hasOlder(w.roster.Load().Gateways) && !w.deleted() {
		// Release 1.0.0 ignores notices, so only the assignment keeps it away.
	}
	if len(w.activity.left()) == 0 {
		w.release(epoch)
		return
	}
	w.posting.Store(epoch, true)
	defer w.posting.Delete(epoch)
	if !w.post(epoch) {
		w.unannounced.Store(true)
		return
	}
	w.release(epoch)
	for busy := w.calling.Err() == nil; busy; w.post(epoch) {
		busy = await(w.calling, beatEvery)
	}
}

// post stores the notice of the running calls. It fails only if the gateway must exit first.
func (w *worker) post(epoch string) bool {
	backoff := wait.Backoff{First: retryBackoff.First, Max: time.Second}
	for failures := 0; w.leaving.Err() == nil; failures++ {
		n := assignments.Notice{Gateway: w.Name, Mapping: w.id, Work: w.work, Left: w.activity.left()}
		if err := assignments.Store(w.Store).Post(w.leaving, epoch, n); err == nil || errors.Is(err, ownstore.ErrNoTable) {
			return true
		}
		_ = wait.For(w.leaving, backoff.Pause(failures))
	}
	return false
}

// release passes the assignment to the heir, or frees it. After a failure, the pump's next round does that.
func (w *worker) release(epoch string) {
	defer w.ended.Store(true)
	ctx, cancel := context.WithTimeout(w.leaving, time.Second)
	defer cancel()
	if heir, _ := w.heir.Load().(string); w.deleted() {
		_ = assignments.Store(w.Store).Drop(ctx, w.id, epoch)
	} else {
		_, _ = assignments.Store(w.Store).Take(ctx, w.id, epoch, heir)
	}
}

// awaitNotices waits until no previous holder's call can run in the shard. It reports a long wait.
func (s *shard) awaitNotices(ctx context.Context) error {
	for began, reported := time.Now(), false; ; {
		left := s.noticed()
		if left <= 0 && reported {
			s.change(mend)
			return s.save()
		} else if left <= 0 {
			return nil
		}
		if !reported && time.Since(began) >= patience {
			until := time.UnixMilli(s.NowMs()).Add(left).UTC().Format(time.RFC3339)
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

// noticed returns how much longer the shard must wait.
func (s *shard) noticed() (left time.Duration) {
	r, work, f := s.roster.Load(), workOf(s.streamID, s.settings), s.Function(s.settings.Function)
	for _, n := range r.Notices {
		sameFunction := n.Work == work
		if n.Mapping != s.id && !sameFunction {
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
		left = max(left, d-time.Since(r.at))
	}
	return left
}
