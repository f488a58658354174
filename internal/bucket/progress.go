package bucket

import (
	"context"
	"errors"
	"time"
)

type progressKey struct{}

// OnProgress returns a context whose transfers call f whenever they move bytes. Calls can be concurrent.
func OnProgress(ctx context.Context, f func()) context.Context {
	outer := progressOf(ctx)
	return context.WithValue(ctx, progressKey{}, func() {
		outer()
		f()
	})
}

func progressOf(ctx context.Context) func() {
	if f, ok := ctx.Value(progressKey{}).(func()); ok {
		return f
	}
	return func() {}
}

// UntilStalled is like context.WithTimeout, but the time starts again whenever a transfer makes progress. Calls to a bucket
// need it, because no limit on their total time suits every link.
func UntilStalled(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(limit, func() { cancel(stallError{limit}) })
	return OnProgress(stallContext{ctx}, func() { timer.Reset(limit) }), func() {
		timer.Stop()
		cancel(nil)
	}
}

// stallContext reports a stall as a timeout, because callers take a cancellation for a shutdown.
type stallContext struct{ context.Context }

func (c stallContext) Err() error {
	err := c.Context.Err()
	if err != nil && errors.As(context.Cause(c.Context), new(stallError)) {
		return context.DeadlineExceeded
	}
	return err
}

// stallError ends a transfer that makes no progress. The SDK retries after it.
type stallError struct{ limit time.Duration }

func (e stallError) Error() string {
	return "the transfer has stalled for " + e.limit.Round(time.Second).String()
}

func (stallError) RetryableError() bool { return true }
