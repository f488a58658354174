package sdk

import (
	"context"
	"errors"
	"net/http"
	"time"

	"golang.org/x/time/rate"

	"shardstream/internal/wait"
)

// maxUnreachedAttempts limits the attempts at an endpoint that has never responded, which is probably wrong.
const maxUnreachedAttempts = 3

// A Poll repeats a call of the console's API, also through an outage of the gateway.
type Poll struct {
	Interval    time.Duration
	GiveUpAfter time.Duration // how long the call may fail without a break
	Reached     bool          // the gateway has responded to an earlier call
	Warn        func(warning string)
}

// Run calls try until it is done, or the gateway refuses the call.
func (p Poll) Run(ctx context.Context, try func() (done bool, err error)) error {
	warnings, heard := rate.Sometimes{Interval: warnEvery}, time.Now()
	for attempt := 1; ; attempt++ {
		done, err := try()
		failure, responded := errors.AsType[*CallError](err)
		isRefused := responded && failure.Status < http.StatusInternalServerError && failure.Status != http.StatusTooManyRequests
		isUnreachable := !responded && !p.Reached && attempt >= maxUnreachedAttempts
		switch {
		case err == nil && done:
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		case err == nil:
			heard, p.Reached = time.Now(), true
		case isRefused || isUnreachable || time.Since(heard) > p.GiveUpAfter:
			return err
		case responded || p.Reached:
			warnings.Do(func() { p.Warn(retrying(err)) })
		}
		if err := wait.For(ctx, p.Interval); err != nil {
			return err
		}
	}
}
