package pump

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"shardstream/gateway/delivery/outcall/function"
)

// This file gets a call its slot and its memory.

// A wait becomes a problem after longWait, or after longOwnWait if other calls of the mapping run.
const longWait, longOwnWait = 10 * time.Second, time.Minute

func (s *shard) joinSlots() (leave func()) {
	shared, _ := s.pump.slots.LoadOrStore(s.job.settings.Function, newSlots())
	s.caller, leave = shared.(*slots).join(s.worker.id)
	return leave
}

// admit waits until a batch may call the function. The caller must pass the call's result to release, unless admit fails.
func (s *shard) admit(ctx context.Context, f *function.Function, b *batch) (release func(function.Result), err error) {
	var hasSlot atomic.Bool
	if b.attempts == 0 && b.misses <= quietMisses { // otherwise the shard shows a more important problem
		endReport := s.reportLongWait(f, &hasSlot)
		defer endReport()
	}
	if err := s.caller.take(ctx, f, b); err != nil {
		return nil, err
	}
	hasSlot.Store(true)
	releaseMemory, err := s.reserve(ctx, s.eventSize(*b))
	if err != nil {
		s.caller.free(b, function.Result{})
		return nil, err
	}
	return func(r function.Result) {
		releaseMemory()
		s.caller.free(b, r)
	}, nil
}

// reportLongWait reports a problem unless end is called in time. end waits for a report that has begun.
func (s *shard) reportLongWait(f *function.Function, hasSlot *atomic.Bool) (end func()) {
	limit, reported := longWait, make(chan struct{})
	if s.caller.isCalling() {
		limit = longOwnWait
	}
	timer := time.AfterFunc(limit, func() {
		defer close(reported)
		problem := fmt.Sprintf("it waits for other calls of the function: make the function faster, or raise its concurrency (%d)", f.Slots())
		switch {
		case hasSlot.Load():
			problem = "it waits for the memory of running calls: make the functions faster, or lower their concurrency or the batch size"
		case s.caller.slots.isThrottled():
			problem = "it waits because the function throttles calls: raise the concurrency of the function's server"
		}
		_ = s.report(problem, problem) // the shard's next checkpoint gets the same error
	})
	return func() {
		if !timer.Stop() {
			<-reported
		}
	}
}

// reserve waits for memory for an event. The caller must call release, unless reserve fails.
func (s *shard) reserve(ctx context.Context, bytes int) (release func(), err error) {
	own, all, n := s.caller.user.memory, s.pump.events.For(s.job.settings.Function), min(int64(bytes), maxOwnEvents)
	if err := own.Acquire(ctx, n); err != nil {
		return nil, err
	}
	if err := all.Acquire(ctx, n); err != nil {
		own.Release(n)
		return nil, err
	}
	return func() {
		all.Release(n)
		own.Release(n)
	}, nil
}
