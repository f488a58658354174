package rounds

import (
	"context"
	"slices"
	"sync"
	"time"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// idlePoller polls the shards of all channels that have no work soon, with one call per broker and
// shardsPerPoll shards. It only wakes their runners, which then look and plan for themselves.
type idlePoller struct {
	mu      sync.Mutex
	resting map[*runner]rest
}

// rest is a runner's wait for the idle poller.
type rest struct {
	every time.Duration // between two looks; whole seconds
	over  chan struct{}
}

// await returns when the runner's channel may need a round before the idle poller's next look, or when ctx ends.
func (s *idlePoller) await(ctx context.Context, r *runner, every time.Duration) {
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

func (s *idlePoller) wake(r *runner) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if wait, found := s.resting[r]; found {
		close(wait.over)
		delete(s.resting, r)
	}
}

// due returns the runners whose channels need a poll at this time since the idle poller's start.
func (s *idlePoller) due(elapsed time.Duration) map[*runner]time.Duration {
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

// runIdlePoller looks for the resting runners until ctx ends. A poll does not wait for the previous one, so a
// silent broker delays only its own shards.
func (w *worker) runIdlePoller(ctx context.Context) {
	var polls sync.WaitGroup
	defer polls.Wait()
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	for elapsed := time.Second; ; elapsed += time.Second {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		if due := w.idlePoller.due(elapsed); len(due) > 0 {
			polls.Go(func() { w.pollFor(ctx, due) })
		}
	}
}

// pollFor polls the shards of the due runners, and wakes each runner whose channel has changed or needs a round before the next
// poll. It judges each shard's backlog alone, because one due shard makes a round due.
func (w *worker) pollFor(ctx context.Context, due map[*runner]time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, maxPollPause) // bounds the number of running looks
	defer cancel()
	m, asked := w.Metadata.Load(), make(questions)
	for r, every := range due {
		v, c := r.find(m)
		if !metadata.Delivers(c) || c.Round != nil || c.Redelivery.GetRunning() || pollEvery(metadata.Freshness(v.Stream, c)) != every {
			w.idlePoller.wake(r)
			continue
		}
		asked.add(v, c, func(b backlog) {
			if _, poll := plan([]backlog{b}, metadata.Freshness(v.Stream, c), c.DeliveredMs, w.NowMs()); poll < every {
				w.idlePoller.wake(r)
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
			w.idlePoller.wake(r)
		}
	}
}
