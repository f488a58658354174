package source

import (
	"context"
	"errors"
	"time"

	"shardstream/internal/wait"
)

const (
	// transientAttempts is the default of AWS's SDKs.
	transientAttempts = 3
	// A failed attempt that took longer than slowAttempt is the last, so that the checks before a failover soon report an
	// unresponsive source.
	slowAttempt = 5 * time.Second
)

// retryTransient makes a call, and retries it after a server error or a broken connection. All calls to a source only read.
func retryTransient(ctx context.Context, call func() error) error {
	for attempt := 1; ; attempt++ {
		began := time.Now()
		err := call()
		if !isTransient(err) || attempt == transientAttempts || time.Since(began) > slowAttempt {
			return err
		}
		if wait.For(ctx, retryPauses.Pause(attempt-1)) != nil {
			return err
		}
	}
}

func isTransient(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return (ok && e.transient && !e.Throttled) || errors.Is(err, ErrUnreachable)
}
