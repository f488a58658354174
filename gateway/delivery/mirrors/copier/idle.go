package copier

import (
	"context"
	"time"

	"shardstream/gateway/kinesis"
	"shardstream/internal/wait"
)

// A Shardstream source can tell in one call which of many iterators are idle. So a shard that has caught up rests: it stops
// polling, and takes part in the mirror's idle checks instead. The number of calls then grows with the traffic, and not with
// the number of shards.

// idleTimeout ends a check while its shards still trust their iterators, so that they can poll by themselves.
const idleTimeout = trustMs / 2 * time.Millisecond

// An idleCheck is one question about the iterators of resting shards.
type idleCheck struct {
	iterators []string // needs the mirror's lock until the check begins
	done      chan struct{}

	// These are set before done is closed.
	began   time.Time
	beganMs int64
	isIdle  []bool // for each iterator; nil if the call has failed
}

// keepCheckingIdle makes the checks for which shards wait, once in each poll interval.
func (m *mirror) keepCheckingIdle(ctx context.Context) {
	var began time.Time
	for wait.For(ctx, m.pollInterval()-time.Since(began)) == nil {
		began = time.Now()
		m.mu.Lock()
		checks := m.idleChecks
		m.idleChecks = nil
		m.mu.Unlock()
		checking, cancel := context.WithTimeout(ctx, idleTimeout)
		for _, check := range checks {
			m.checkIdle(checking, check)
		}
		cancel()
	}
}

// checkIdle reports no error, because each shard's own poll then finds it.
func (m *mirror) checkIdle(ctx context.Context, check *idleCheck) {
	defer close(check.done)
	check.began, check.beganMs = time.Now(), m.cfg.NowMs()
	from, err := m.cfg.Source(m.stored)
	if err != nil {
		return
	}
	reserve, release := m.reservation(m.copier.responses)
	defer release()
	if isIdle, err := from.Idle(ctx, check.iterators, reserve); err == nil {
		check.isIdle = isIdle
	}
}

// joinIdleCheck adds an iterator to one of the next checks, and returns its index there.
func (m *mirror) joinIdleCheck(iterator string) (*idleCheck, int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	n := len(m.idleChecks)
	if n == 0 || len(m.idleChecks[n-1].iterators) == kinesis.MaxIdleIterators {
		m.idleChecks = append(m.idleChecks, &idleCheck{done: make(chan struct{})})
	}
	check := m.idleChecks[len(m.idleChecks)-1]
	check.iterators = append(check.iterators, iterator)
	return check, len(check.iterators) - 1
}

// mayRest reports whether idle checks can replace the shard's next polls.
func (s *shard) mayRest() bool {
	return s.reader.caughtUp && s.reader.joined && !s.reader.untrusted && s.mirror.described().AnswersIdle
}

// rest returns when the shard must poll again. Until then, each check counts as a poll with an empty page.
func (s *shard) rest(ctx context.Context) {
	for {
		check, index := s.mirror.joinIdleCheck(s.reader.iterator)
		select {
		case <-check.done:
		case <-ctx.Done():
			return
		}
		s.updateTrust()
		if check.isIdle == nil || !check.isIdle[index] || s.reader.untrusted {
			return
		}
		s.reader.polledMs = check.beganMs
		s.notePage(&polledPage{began: check.began, beganMs: check.beganMs, atTip: true}, false)
	}
}
