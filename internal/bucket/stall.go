package bucket

import (
	"context"
	"sync"
	"time"

	"github.com/aws/smithy-go/middleware"
)

const (
	// shortStall is how long the first quickAttempts of a call may go without progress. Later attempts get longStall,
	// because the store or the link may just be slow.
	shortStall    = 6 * time.Second
	longStall     = time.Minute
	quickAttempts = 2
	// completionStall applies to the end of a multipart upload, for which stores can need minutes.
	completionStall = 4 * time.Minute
	// slowMemory is how long all attempts of an operation get longStall after one has needed it. Otherwise a slow
	// store would get each request three times.
	slowMemory = time.Minute
)

// stallLimits decides how long the requests to one server may go without progress.
type stallLimits struct {
	slowUntil sync.Map // a time.Time for each operation
}

// of returns the limit of an attempt. Attempts count from 1.
func (l *stallLimits) of(operation string, attempt int) time.Duration {
	if operation == "CompleteMultipartUpload" {
		return completionStall
	}
	until, wasSlow := l.slowUntil.Load(operation)
	if attempt > quickAttempts || wasSlow && time.Now().Before(until.(time.Time)) {
		return longStall
	}
	return shortStall
}

// observe records that a request has made progress after a wait.
func (l *stallLimits) observe(operation string, waited time.Duration) {
	if waited > shortStall {
		l.slowUntil.Store(operation, time.Now().Add(slowMemory))
	}
}

type attemptsKey struct{}

// withAttempts returns the context for a call that follows a number of failed attempts.
func withAttempts(ctx context.Context, earlier int) context.Context {
	return context.WithValue(ctx, attemptsKey{}, &earlier)
}

// nextAttempt counts an attempt of a call, and returns its number.
func nextAttempt(ctx context.Context) int {
	attempts := ctx.Value(attemptsKey{}).(*int)
	*attempts++
	return *attempts
}

// countAttempts gives each call of the SDK a counter for nextAttempt, unless its caller has done that.
var countAttempts = middleware.InitializeMiddlewareFunc("CountAttempts",
	func(ctx context.Context, in middleware.InitializeInput, next middleware.InitializeHandler) (middleware.InitializeOutput, middleware.Metadata, error) {
		if ctx.Value(attemptsKey{}) == nil {
			ctx = withAttempts(ctx, 0)
		}
		return next.HandleInitialize(ctx, in)
	})

// watchdog is a stopwatch that calls a function when it reaches a limit. It is safe for concurrent use.
type watchdog struct {
	limit time.Duration
	timer *time.Timer

	mu      sync.Mutex
	started time.Time     // zero during a pause
	elapsed time.Duration // before started
}

func startWatchdog(limit time.Duration, expire func()) *watchdog {
	return &watchdog{limit: limit, timer: time.AfterFunc(limit, expire), started: time.Now()}
}

func (w *watchdog) pause() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.timer.Stop()
	w.elapsed += time.Since(w.started)
	w.started = time.Time{}
}

func (w *watchdog) resume() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.started = time.Now()
	w.timer.Reset(w.limit - w.elapsed)
}

// reset sets the stopwatch to zero, and returns the time that it showed.
func (w *watchdog) reset() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	elapsed := w.elapsed
	w.elapsed = 0
	if !w.started.IsZero() {
		elapsed += time.Since(w.started)
		w.started = time.Now()
		w.timer.Reset(w.limit)
	}
	return elapsed
}
