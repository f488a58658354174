package pump

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"

	"shardstream/gateway/delivery/outcall/function"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file calls the function with the batches of a lane.

// process works on a lane's batches in order, until each record has succeeded or is discarded (E1).
func (s *shard) process(ctx context.Context, batches []batch) error {
	for len(batches) > 0 {
		if ctx.Err() != nil { // pauses end at once now, and not every attempt notices
			return context.Cause(ctx)
		}
		if err := s.restartLargeWindow(ctx, batches); err != nil {
			return err
		}
		rest, failed, err := s.attempt(ctx, batches[0])
		if err != nil {
			return err
		}
		stoppedFailing := s.trackFailing(batches[0], rest, failed != nil)
		batches = append(rest, batches[1:]...)
		switch {
		case failed != nil:
			err = s.reportError(failed.Cause(), failed.Err())
		case stoppedFailing:
			err = s.save()
		case len(batches) > 0, ctx.Err() != nil: // otherwise the cycle saves
			err = s.saveProgress()
		}
		if err != nil {
			return err
		}
		switch {
		case len(rest) == 0:
		case rest[0].misses > 0:
			s.awaitRetry(ctx, rest[0], missBackoff.Pause(rest[0].misses-1))
		case rest[0].attempts > 0:
			s.awaitRetry(ctx, rest[0], attemptBackoff.Pause(rest[0].attempts-1))
		}
	}
	return nil
}

// restartLargeWindow ends a window whose state leaves no room for the cycle's next batches, and opens another for them.
func (s *shard) restartLargeWindow(ctx context.Context, batches []batch) error {
	w := s.window
	if w == nil || len(w.state) <= maxState || batches[0].final {
		return nil
	}
	var left []entry
	for _, b := range batches {
		left = append(left, b.entries...)
	}
	w.early = true
	w.records -= len(left)
	if err := s.endWindow(ctx); err != nil {
		return err
	}
	err := s.save()
	s.window = s.window.with(left, w.startMs)
	return err
}

// Users see no failure while a function is only busy: for up to quietMisses calls in a row that are throttled, or end within quietMs.
const quietMisses, quietMs = 5, 5000

// lacksConsumer reports whether the mapping's source is a consumer that is no longer registered.
func (s *shard) lacksConsumer() bool {
	if s.job.consumer == nil {
		return false
	}
	v := s.cfg.Metadata.Load().Stream(s.worker.streamID)
	return v == nil || v.Consumer(s.job.consumer) == nil
}

// attempt takes the next step with a batch. It discards the batch on an operator's request, or discards its records that are
// too old or too large. Otherwise it calls the function, and applies Lambda's retry rules (next) to the result.
//
// rest has the batches that replace b, and is empty if b is finished. failed is a call that the caller must report to users. It
// is nil for the first misses of a function that is only busy (see quietMisses).
func (s *shard) attempt(ctx context.Context, b batch) (rest []batch, failed *function.Result, err error) {
	if s.mustSkip(b) {
		return nil, nil, s.skip(ctx, b)
	}
	f, beganMs := s.cfg.Function(s.job.settings.Function), s.cfg.NowMs()
	limits := s.limits
	if b.final {
		limits = s.job.settings
	}
	if n := s.job.tooOld(limits, b.entries, s.agedUntil(b, beganMs)); n > 0 {
		if n < len(b.entries) {
			rest = []batch{{entries: b.entries[n:], attempts: b.attempts}}
		}
		return rest, nil, s.discard(ctx, batch{entries: b.entries[:n]}, "RecordAgeExceeded", max(1, b.attempts), nil)
	}
	if f != nil && !f.Forwards && len(b.entries) == 1 && int(b.entries[0].size) > s.job.maxRecords {
		return nil, nil, s.discard(ctx, b, "MaximumPayloadSizeExceeded", 1, nil)
	}
	var response function.Result
	switch {
	case f == nil:
		response.Problem = "this gateway does not know the function"
	case s.lacksConsumer():
		response.Problem = "the mapping's consumer is deregistered; create a mapping with another event source"
	default:
		err := s.retry(ctx, "read the stream", func() (err error) {
			response, err = s.call(ctx, f, &b)
			return err
		})
		if err != nil {
			return nil, nil, err
		}
		s.repeatIfInjected(ctx, f, b, response)
	}
	if len(b.entries) == 0 && !b.final { // they have expired
		return nil, nil, nil
	}
	r := s.interpret(b, &response)
	r.onlyFirst = f != nil && f.Forwards
	if !r.ok && s.worker.isStopped() { // the function may write to a fenced stream, so the failure must not discard the batch
		r.reached = false
	}
	if !r.ok && s.job.finishing.Err() != nil { // the function is not to blame
		return nil, nil, s.job.finishing.Err()
	}
	s.finish(b.entries[:r.done], outcomeHandled)
	s.change(func(c *pb.MappingCheckpoint) {
		if r.done > 0 {
			c.HandledMs = s.cfg.NowMs()
		}
		if r.ok {
			clearFailures(c)
		}
	})
	rest, discard := next(limits, b, r)
	switch {
	case discard:
		if err := s.reportError(response.Cause(), response.Err()); err != nil {
			return nil, nil, err
		}
		return nil, nil, s.discard(ctx, b, "RetryAttemptsExhausted", b.attempts+1, &response)
	case r.ok, !r.reached && rest[0].misses <= quietMisses && (response.Throttled() || s.cfg.NowMs()-beganMs < quietMs):
		return rest, nil, nil
	}
	return rest, &response, nil
}

// interpret reads the response to a batch, and keeps the window's state. It sets the response's Problem if the
// body reports one.
func (s *shard) interpret(b batch, response *function.Result) result {
	if response.Outcome != function.Responded {
		return result{reached: response.Outcome == function.Failed, done: response.Done, ok: !b.final && response.Done == len(b.entries)}
	}
	done, state, err := readResponse(s.job.settings, response.Body, len(b.entries), func(sequence string) int {
		n, _ := stream.ParseSequence(sequence)
		i, found := slices.BinarySearchFunc(b.entries, n.SequenceNumber, func(e entry, n stream.SequenceNumber) int { return s.sequence(e).Compare(n) })
		if !found || s.sequence(b.entries[i]).String() != sequence {
			return -1
		}
		return i
	})
	if done > 0 && s.window != nil {
		s.window.state = state
		if len(state) > maxState { // the window ends here
			s.window.last = b.entries[done-1]
		}
	}
	if err == nil && done < len(b.entries) {
		err = fmt.Errorf("the function has reported the record %s as failed", s.sequence(b.entries[done]))
	}
	if err != nil {
		response.Problem = err.Error()
	}
	return result{reached: true, ok: err == nil, done: done}
}

// call reads a batch's records, and calls the function with them. It removes the entries whose records
// have expired meanwhile. A call that has begun may outlast ctx.
func (s *shard) call(ctx context.Context, f *function.Function, b *batch) (response function.Result, _ error) {
	release, err := s.admit(ctx, f, b)
	if err != nil {
		return function.Result{}, err
	}
	defer func() { release(response) }()
	c := function.Call{Qualifier: s.job.settings.Qualifier}
	var present []entry
	if f.Forwards {
		present, err = s.load(ctx, b.entries, func(e entry, r stream.Record) {
			record := function.Record{PartitionKey: string(r.PartitionKey), SequenceNumber: s.sequence(e).String(), Data: bytes.Clone(r.Data)}
			c.Records = append(c.Records, record)
		})
	} else {
		c.Event, present, err = s.event(ctx, *b, f.Role)
	}
	if err := cmp.Or(err, ctx.Err()); err != nil {
		return function.Result{}, err
	}
	if len(present) < len(b.entries) {
		s.finish(without(b.entries, present), outcomeExpired)
	}
	b.entries = present
	if len(present) == 0 && !b.final {
		return function.Result{}, nil
	}
	return s.invoke(ctx, f, c)
}

// without returns the entries that are not among some of them.
func without(all, some []entry) (rest []entry) {
	for _, e := range all {
		if len(some) > 0 && some[0] == e {
			some = some[1:]
		} else {
			rest = append(rest, e)
		}
	}
	return rest
}
