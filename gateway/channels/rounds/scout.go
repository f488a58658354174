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
// shardsPerLook shards. It only wakes their followers, which then look and plan for themselves.
type scout struct {
	mu      sync.Mutex
	resting map[*follower]rest
}

// rest is a follower's wait for the scout.
type rest struct {
	every time.Duration // between two looks; whole seconds
	over  chan struct{}
}

// await returns when the follower's channel may need a round before the scout's next look, or when ctx ends.
func (s *scout) await(ctx context.Context, f *follower, every time.Duration) {
	r := rest{every, make(chan struct{})}
	s.mu.Lock()
	if s.resting == nil {
		s.resting = make(map[*follower]rest)
	}
	s.resting[f] = r
	s.mu.Unlock()
	select {
	case <-r.over:
	case <-ctx.Done():
		s.wake(f)
	}
}

func (s *scout) wake(f *follower) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r, found := s.resting[f]; found {
		close(r.over)
		delete(s.resting, f)
	}
}

// due returns the followers whose channels need a look at this time since the scout's start.
func (s *scout) due(elapsed time.Duration) map[*follower]time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	due := make(map[*follower]time.Duration)
	for f, r := range s.resting {
		if elapsed%r.every == 0 {
			due[f] = r.every
		}
	}
	return due
}

// runScout looks for the resting followers until ctx ends. A look does not wait for the previous one, so a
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

// lookFor wakes the followers that must not rest any longer. One shard is enough to decide that.
func (w *worker) lookFor(ctx context.Context, due map[*follower]time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, maxLook) // bounds the number of running looks
	defer cancel()
	m, asked := w.Metadata.Load(), make(questions)
	for f, every := range due {
		v, c := f.find(m)
		if !metadata.Delivers(c) || c.Round != nil || lookEvery(freshnessOf(c)) != every {
			w.scout.wake(f)
			continue
		}
		asked.add(v, c, func(b backlog) {
			if _, look := plan([]backlog{b}, freshnessOf(c), c.DeliveredMs, w.NowMs()); look < every {
				w.scout.wake(f)
			}
		})
	}
	silent := w.ask(ctx, m, asked)
	if len(silent) == 0 {
		return
	}
	// A broker that is too slow for the shared call may still answer the call of one channel.
	unanswered := func(sh *pb.Shard) bool { return slices.Contains(silent, metadata.LeaderNode(sh)) }
	for f := range due {
		if v, _ := f.find(m); v != nil && slices.ContainsFunc(v.Shards, unanswered) {
			w.scout.wake(f)
		}
	}
}
