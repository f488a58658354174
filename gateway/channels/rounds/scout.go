package rounds

import (
	"context"
	"slices"
	"sync"
	"time"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// scout looks at the shards of all channels that have no work soon, with one call per broker and
// shardsPerLook shards. It only wakes their runners, which then look and plan for themselves.
type scout struct {
	mu      sync.Mutex
	resting map[*runner]rest
}

// rest is a runner's wait for the scout.
type rest struct {
	every time.Duration // between two looks; whole seconds
	over  chan struct{}
}

// await returns when the runner's channel may need a round before the scout's next look, or when ctx ends.
func (s *scout) await(ctx context.Context, r *runner, every time.Duration) {
	wait := rest{every, make(chan struct{})}
	s.mu.Lock()
	if s.resting == nil {
		s.resting = make(map[*runner]rest)
	}
	s.resting[r] = wait
	s.mu.Unlock()
	select {
	case <-wait.over:
	case <-ctx.Done():
		s.wake(r)
	}
}

func (s *scout) wake(r *runner) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if wait, found := s.resting[r]; found {
		close(wait.over)
		delete(s.resting, r)
	}
}

// due returns the runners whose channels need a look at this time since the scout's start.
func (s *scout) due(elapsed time.Duration) map[*runner]time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	due := make(map[*runner]time.Duration)
	for r, wait := range s.resting {
		if elapsed%wait.every == 0 {
			due[r] = wait.every
		}
	}
	return due
}

// runScout looks for the resting runners until ctx ends. A look does not wait for the previous one, so a
// silent broker delays only its own shards.
func (w *worker) runScout(ctx context.Context) {
	var looks sync.WaitGroup
	defer looks.Wait()
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	for elapsed := time.Second; ; elapsed += time.Second {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		if due := w.scout.due(elapsed); len(due) > 0 {
			looks.Go(func() { w.lookFor(ctx, due) })
		}
	}
}

// lookFor wakes the runners that must not rest any longer. One shard is enough to decide that.
func (w *worker) lookFor(ctx context.Context, due map[*runner]time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, maxLook) // bounds the number of running looks
	defer cancel()
	m, asked := w.Metadata.Load(), make(questions)
	for r, every := range due {
		v, c := r.find(m)
		if !metadata.Delivers(c) || c.Round != nil || lookEvery(freshnessOf(c)) != every {
			w.scout.wake(r)
			continue
		}
		asked.add(v, c, func(b backlog) {
			if _, look := plan([]backlog{b}, freshnessOf(c), c.DeliveredMs, w.NowMs()); look < every {
				w.scout.wake(r)
			}
		})
	}
	silent := w.ask(ctx, m, asked)
	if len(silent) == 0 {
		return
	}
	// A broker that is too slow for the shared call may still answer the call of one channel.
	unanswered := func(sh *pb.Shard) bool { return slices.Contains(silent, metadata.LeaderNode(sh)) }
	for r := range due {
		if v, _ := r.find(m); v != nil && slices.ContainsFunc(v.Shards, unanswered) {
			w.scout.wake(r)
		}
	}
}
