package sdk

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
)

const (
	// An outage is reported after quietFor or quietAttempts, so that a single failure makes no noise.
	quietFor      = time.Second
	quietAttempts = 2
	warnEvery     = 10 * time.Second
	// silentAfter is how long an attempt may get no response before the user is warned. It exceeds a gateway's default
	// --request-timeout, so that the gateway's own error, which names the cause, comes first.
	silentAfter = 15 * time.Second
)

var errNoAnswer = errors.New("the endpoint has not responded")

// isOutage reports whether a call's error may be temporary. It accepts more errors than the SDK, which would give up on a host
// name that does not resolve, such as that of a stopped container.
func isOutage(r aws.Retryer, err error) bool {
	return IsUnreachable(err) || lacksCredentials(err) || r.IsErrorRetryable(err)
}

// outage follows the attempts of one call, so that the user hears why a command waits or gives up.
type outage struct {
	warn     func(error)
	began    time.Time
	silence  *time.Timer
	failures int
	cause    error // the last failure, or errNoAnswer
}

// watch starts to follow a call. warn may run in another goroutine. The caller must call end.
func watch(warn func(error)) *outage {
	return &outage{warn: warn, began: time.Now(), cause: errNoAnswer, silence: time.AfterFunc(silentAfter, func() { warn(errNoAnswer) })}
}

func (o *outage) end() { o.silence.Stop() }

// failed notes an attempt that will be repeated.
func (o *outage) failed(err error) {
	o.silence.Reset(silentAfter)
	if !errors.Is(err, context.DeadlineExceeded) { // the call's own deadline says nothing new
		o.cause = PlainError(err)
	}
	o.failures++
	if o.isNoticeable() {
		o.warn(o.cause)
	}
}

func (o *outage) isNoticeable() bool {
	return o.failures > quietAttempts || time.Since(o.began) >= quietFor
}

// observe is an option that passes on the failures that the SDK retries by itself.
func (o *outage) observe(options *kinesis.Options) {
	options.Retryer = observedRetryer{options.Retryer, o}
}

type observedRetryer struct {
	aws.Retryer
	outage *outage
}

func (r observedRetryer) RetryDelay(attempt int, err error) (time.Duration, error) {
	r.outage.failed(err)
	return r.Retryer.RetryDelay(attempt, err)
}

// retrying returns the warning for a failure that a command outlasts.
func retrying(err error) string { return strings.TrimSuffix(err.Error(), ".") + "; retrying" }
