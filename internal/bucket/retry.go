package bucket

import (
	"errors"
	"math/rand/v2"
	"net/http"
	"strconv"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/ratelimit"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"shardstream/internal/awsconfig"
	"shardstream/internal/wait"
)

// maxPause limits the pause before a retry.
const maxPause = 20 * time.Second

// policy has what differs between the users of object stores.
type policy struct {
	use string // the label in metrics
	// attempts limits the attempts of a call, and throttledAttempts does that while the store throttles.
	attempts, throttledAttempts int
}

var (
	archivePolicy = policy{use: "archive", attempts: 6, throttledAttempts: 12} // also for backups and restores
	// Channels and mappings have their own backoff, and show their users each failure.
	deliveryPolicy = policy{use: "delivery", attempts: 3, throttledAttempts: 4}
)

// retryer decides whether and when the SDK retries a call.
type retryer struct {
	aws.RetryerV2
	policy
	keys *awsconfig.Credentials
}

func newRetryer(p policy, keys *awsconfig.Credentials) retryer {
	standard := retry.NewStandard(func(o *retry.StandardOptions) {
		o.MaxAttempts = p.throttledAttempts
		// With a quota, one shard's failures would take the retries of all shards. All callers limit their concurrency.
		o.RateLimiter = ratelimit.None
		o.Retryables = append(o.Retryables, retry.RetryableErrorCode{Codes: map[string]struct{}{"IncompleteBody": {}, "ClientDisconnect": {}}})
	})
	return retryer{standard, p, keys}
}

func (r retryer) IsErrorRetryable(err error) bool {
	if r.RetryerV2.IsErrorRetryable(err) {
		return true
	}
	switch responseOf(err).StatusCode {
	case http.StatusRequestTimeout, http.StatusTooManyRequests:
		return true
	case http.StatusBadRequest, http.StatusUnauthorized, http.StatusForbidden: // a response to HEAD has no error code
		return r.keys.JustRotated()
	}
	return false
}

// RetryDelay returns the pause after a failed attempt, or the attempt's error if it was the last one.
func (r retryer) RetryDelay(attempt int, err error) (time.Duration, error) {
	response := responseOf(err)
	if isThrottling(response.StatusCode) {
		asked, _ := strconv.ParseUint(response.Header.Get("Retry-After"), 10, 16) // 0 if it is missing, or a date
		jitter := wait.Backoff{First: time.Second / 4, Max: maxPause}.Pause(attempt)
		pause := time.Second + rand.N(jitter) // R2 allows one write to a key in a second
		return min(max(pause, time.Duration(asked)*time.Second), maxPause), nil
	}
	if attempt >= r.attempts {
		return 0, err
	}
	return r.RetryerV2.RetryDelay(attempt, err)
}

func isThrottling(status int) bool {
	return status == http.StatusServiceUnavailable || status == http.StatusTooManyRequests
}

// responseOf returns the response behind an error of the SDK, or an empty response.
func responseOf(err error) *http.Response {
	if e, ok := errors.AsType[*smithyhttp.ResponseError](err); ok && e.Response != nil && e.Response.Response != nil {
		return e.Response.Response
	}
	return new(http.Response)
}
