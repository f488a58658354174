package sdk

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"time"

	"shardstream/internal/wait"
)

// retry repeats a call until it succeeds, and warns about the failures. It returns an error if ctx ends, if GiveUpAfter
// has passed, or if a retry would fail too. subject names what the call reads.
func (t *Tail) retry(ctx context.Context, subject string, call func(context.Context) error) error {
	untilGiveUp, cancel := context.WithTimeout(ctx, cmp.Or(t.GiveUpAfter, math.MaxInt64))
	defer cancel()
	outage := watch(func(err error) { t.warn(subject, err) })
	defer outage.end()

	backoff := wait.Backoff{First: max(50*time.Millisecond, t.PollInterval), Max: 5 * time.Second}
	var pause time.Duration
	for untilGiveUp.Err() == nil {
		err := call(untilGiveUp)
		if err == nil {
			return nil
		}
		if Permanent(ErrorCode(err)) {
			return PlainError(err)
		}
		if untilGiveUp.Err() != nil {
			break // err only reports the deadline, and would hide the cause of the outage
		}
		outage.failed(err)
		pause = backoff.Next(pause)
		_ = wait.For(untilGiveUp, pause) // the loop's condition checks the context
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return fmt.Errorf("can't read %s for %v (--give-up-after), so records may be missing: %v", subject, t.GiveUpAfter, outage.cause)
}

// warn reports a temporary error, at most every ten seconds.
func (t *Tail) warn(subject string, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Since(t.warned) > warnEvery {
		t.warned = time.Now()
		fmt.Fprintf(t.Log, "shardstream %s: %s: %s\n", cmp.Or(t.Command, "tail"), subject, retrying(err))
	}
}
