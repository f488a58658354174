package bucket

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"time"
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
	if attempt > quickAttempts || (wasSlow && time.Now().Before(until.(time.Time))) {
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
	return context.WithValue(ctx, attemptsKey{}, earlier)
}

// attemptOf returns the number of the attempt that a request makes, including the attempts of earlier calls.
func attemptOf(r *http.Request) int {
	attempt := 1
	_, _ = fmt.Sscanf(r.Header.Get("Amz-Sdk-Request"), "attempt=%d", &attempt) // the SDK sets it for each attempt
	earlier, _ := r.Context().Value(attemptsKey{}).(int)
	return earlier + attempt
}
