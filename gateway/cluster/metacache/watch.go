package metacache

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const (
	// These limits bound the backoff between watches.
	minWatchPause = 10 * time.Millisecond
	maxWatchPause = 250 * time.Millisecond

	// A watch lasts at least minWatch before the metacache leaves its broker for lagging, because each
	// new watch transfers the whole metadata. While no broker has a raft leader, the minimum doubles
	// up to maxWatch.
	minWatch = time.Second
	maxWatch = 16 * time.Second

	// A gateway without a watch stays ready for readyGrace. Its metadata is still mostly
	// right, and it probably finds the next broker soon.
	readyGrace = 5 * time.Second
)

// watching is the part of the watch's state that other goroutines use.
type watching struct {
	mu      sync.Mutex // protects all below
	cancel  context.CancelCauseFunc
	started bool      // the current watch has received a message
	since   time.Time // when the first message arrived
	lost    time.Time // when the previous watch ended
	// leaderless counts the consecutive watches that the metacache left because their brokers
	// had no raft leader.
	leaderless int
}

// watch keeps the metacache up to date until ctx ends. It replaces a watch that breaks or falls silent.
func (r *Cache) watch(ctx context.Context) {
	backoff := wait.Backoff{First: minWatchPause, Max: maxWatchPause}
	pause, broken := backoff.First, false
	r.silence = r.cfg.Silence
	var warned time.Time
	for {
		started := time.Now()
		received, cause := r.watchOnce(ctx, func() {
			if broken {
				r.cfg.Log.Info("metadata watch is back")
				broken = false
			}
		})
		if ctx.Err() != nil {
			return
		}
		switch {
		case time.Since(started) > 10*time.Second: // the watch worked
			r.silence = r.cfg.Silence
		case stream.KindOf(cause) == stream.Timeout:
			// The silence may only mean that this machine is busy, so wait longer next time.
			r.silence = min(2*r.silence, 10*time.Second)
		}
		if received {
			pause = backoff.First
		}
		r.cfg.Metrics.WatchBreaks.Inc()
		if broken && time.Since(warned) < time.Minute { // the cause can change
			r.cfg.Log.Debug("metadata watch did not open", "error", cause)
		} else {
			r.cfg.Log.Warn("metadata watch broke, trying another broker", "error", cause)
			broken, warned = true, time.Now()
		}
		if wait.For(ctx, pause/2+rand.N(pause)) != nil {
			return
		}
		pause = backoff.Next(pause)
	}
}

// watchOnce follows one watch until it ends. At the first message it calls opened, and received
// becomes true.
func (r *Cache) watchOnce(ctx context.Context, opened func()) (received bool, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	r.watching.begin(cancel)
	defer r.watching.end()
	watchdog := time.AfterFunc(r.silence, func() { cancel(errSilent) })
	defer watchdog.Stop()

	w, err := r.cfg.Cluster.WatchMetadata(ctx, &pb.WatchMetadataRequest{WithSessionKeys: true, FeatureLevel: metadata.FeatureLevel})
	if err != nil {
		return false, cmp.Or(context.Cause(ctx), err)
	}
	r.pending = step{} // a new watch starts with the complete metadata
	for {
		e, err := w.Recv()
		if err != nil {
			return received, cmp.Or(context.Cause(ctx), err)
		}
		if err := metadata.CheckMinLevel(e.Brokers); err != nil {
			return false, err
		}
		watchdog.Reset(r.silence)
		if !received {
			received = true
			r.watching.markStarted()
			opened()
		}
		if e.ClusterMs != 0 {
			r.Clock.set(e.ClusterMs, e.Leaderless)
		}
		if keys := e.SessionKeys; len(keys) > 0 {
			r.sessionKeys.Store(&keys)
		}
		before := r.Load()
		if m := r.apply(e); m != nil {
			r.cfg.Changed(m)
			if fencedSince(before, m) { // a broker was really silent, so this machine was not too busy
				r.silence = r.cfg.Silence
			}
		}
		if r.pending.behind != nil {
			r.confirm(ctx)
		}
		r.watching.leaveIfLeaderless(e.Leaderless)
	}
}

var errSilent = stream.Errorf(stream.Timeout, "gateway.watch", "the broker is unresponsive")

// fencedSince reports whether the cluster has fenced a broker between two views.
func fencedSince(before, after *metadata.View) bool {
	const fenced = pb.BrokerState_BROKER_STATE_FENCED
	return slices.ContainsFunc(after.Brokers, func(b *pb.Broker) bool {
		return b.State == fenced && before.Broker(b.NodeId).GetState() != fenced
	})
}

// confirm asks the raft leader for its index if the watched broker's metadata is older than the
// metacache's. Either the broker is behind, or the cluster was restored from an earlier copy. Successful
// puts and gets rarely ask for the index, so they would not detect a restore.
func (r *Cache) confirm(ctx context.Context) {
	if !r.confirming.CompareAndSwap(false, true) {
		return
	}
	r.wg.Go(func() {
		defer r.confirming.Store(false)
		_, _ = r.Linearizable(ctx) // after an error, the next message of the watch asks again
	})
}

func (w *watching) begin(cancel context.CancelCauseFunc) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.cancel, w.since, w.started = cancel, time.Time{}, false
}

func (w *watching) markStarted() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.since, w.started = time.Now(), true
}

func (w *watching) end() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.started {
		w.lost = time.Now()
	}
	w.cancel, w.started = nil, false
}

var errLeaderless = stream.Errorf(stream.Stale, "gateway.watch", "the broker has no raft leader, and may be cut off")

// leaveIfLeaderless ends the watch if its broker has no raft leader. The broker may be cut off from
// the others, and then does not learn who leads the shards. The first such watch ends at once. Each
// further watch lasts longer, because there may be no raft leader at all.
func (w *watching) leaveIfLeaderless(leaderless bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !leaderless {
		w.leaderless = 0
		return
	}
	atLeast := time.Duration(0)
	if w.leaderless > 0 {
		atLeast = wait.Backoff{First: minWatch, Max: maxWatch}.Pause(w.leaderless - 1)
	}
	if w.cancel != nil && time.Since(w.since) >= atLeast {
		w.leaderless = min(w.leaderless+1, 10)
		w.cancel(errLeaderless)
		w.cancel = nil
	}
}

var errBehind = stream.Errorf(stream.Stale, "gateway.watch", "the broker is behind the others")

// watchElsewhere ends the watch, so that the next watch begins at another broker. It does nothing if
// the watch is younger than minWatch.
func (r *Cache) watchElsewhere() {
	w := &r.watching
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.cancel != nil && w.started && time.Since(w.since) >= minWatch {
		w.cancel(errBehind)
	}
}

// Unready returns the reason why the gateway can't serve requests, or nil if it can.
func (r *Cache) Unready() error {
	const op = "gateway.Unready"
	if r.Load().Cluster == nil {
		return stream.Errorf(stream.Unavailable, op, "the gateway has not received the cluster's metadata yet; its log has the reason")
	}
	w := &r.watching
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.started && time.Since(w.lost) > readyGrace {
		return stream.Errorf(stream.Unavailable, op, "no broker has responded for %v", time.Since(w.lost).Round(time.Second))
	}
	return nil
}

// Linearizable returns metadata that shows everything that was committed before the call.
func (r *Cache) Linearizable(ctx context.Context) (*metadata.View, error) {
	shown := r.Load()
	index, err := r.indexes.read(ctx)
	if err != nil {
		return nil, err
	}
	if index < shown.Index {
		// Committed entries are never lost, so the cluster was restored from an earlier copy.
		r.restored.Store(shown)
		return r.reachWhere(ctx, func(m *metadata.View) bool { return m != shown && m.Index >= index })
	}
	return r.Reach(ctx, index)
}

// Propose sends a command to the cluster, and waits until this metacache has its effect. If the
// cluster refuses the command, the result says so, and the error is nil. Propose does not repeat
// a command whose answer was lost, because the cluster may have applied it.
func (r *Cache) Propose(ctx context.Context, c *pb.Command) (*pb.CommandResult, error) {
	answer, err := r.cfg.Cluster.Propose(ctx, &pb.ProposeRequest{Command: c})
	if err != nil {
		return nil, err
	}
	result := answer.GetResult()
	if result == nil {
		return nil, stream.Errorf(stream.Internal, "gateway.propose", "no result")
	}
	if _, err := r.Reach(ctx, result.Index); err != nil {
		return nil, err
	}
	return result, nil
}

// Reach waits for metadata of at least the given index. Some broker must have this index already.
func (r *Cache) Reach(ctx context.Context, index uint64) (*metadata.View, error) {
	return r.reachWhere(ctx, func(m *metadata.View) bool { return m.Index >= index && m.Cluster != nil })
}

// reachWhere waits for metadata that some broker already has. If the watched broker does not send it
// in time, that broker is behind or cut off, and the watch moves to the next broker.
func (r *Cache) reachWhere(ctx context.Context, ok func(*metadata.View) bool) (*metadata.View, error) {
	if m := r.Load(); ok(m) {
		return m, nil
	}
	for wait := r.cfg.Silence; ; wait *= 2 {
		soon, cancel := context.WithTimeout(ctx, wait)
		m, err := r.Await(soon, ok)
		cancel()
		if err == nil || ctx.Err() != nil {
			return m, err
		}
		r.watchElsewhere()
	}
}

// indexReader asks the raft leader for its index, with one call for all waiting requests. A
// request that comes during a call waits for the next call, because the current call may return
// an index from before the request.
type indexReader struct {
	ask   func() (uint64, error)
	owner *sync.WaitGroup

	mu      sync.Mutex // protects both below
	running bool
	next    *indexAnswer // the result of the next call; nil if no request waits for it
}

type indexAnswer struct {
	done  chan struct{} // closed when index and err are set
	index uint64
	err   error
}

func (r *indexReader) read(ctx context.Context) (uint64, error) {
	r.mu.Lock()
	if r.next == nil {
		r.next = &indexAnswer{done: make(chan struct{})}
	}
	a := r.next
	if !r.running {
		r.running = true
		r.owner.Go(r.run)
	}
	r.mu.Unlock()
	select {
	case <-a.done:
		return a.index, a.err
	case <-ctx.Done():
		return 0, stream.Errorf(stream.Timeout, "gateway.index", "waiting for the raft leader: %w", context.Cause(ctx))
	}
}

// run calls ask until no request is waiting.
func (r *indexReader) run() {
	for {
		r.mu.Lock()
		a := r.next
		r.next = nil
		r.running = a != nil
		r.mu.Unlock()
		if a == nil {
			return
		}
		a.index, a.err = r.ask()
		close(a.done)
	}
}
