package source

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"shardstream/internal/wait"
)

// A control call is any call of AWS's APIs except those for a shard's records. At AWS, control calls use up quotas of the whole
// account, so all users of a role in a gateway share one budget.

const (
	// An account at AWS may make 20 descriptions and 5 listings of streams a second. The budget stays below each quota, because
	// the account's other clients need it too.
	describesPerSecond, streamListsPerSecond = 4, 1
	// It may make 5 calls of GetResourcePolicy a second.
	policiesPerSecond = 3
	// The quotas of the other calls are those of one stream or table.
	othersPerSecond = 100
	// retryFor is how long a throttled control call is retried, unless its context ends earlier.
	retryFor = 15 * time.Second
)

var retryPauses = wait.Backoff{First: 200 * time.Millisecond, Max: 2 * time.Second}

// budget paces the control calls to a server.
type budget struct {
	describes, streamLists, policies, others *rate.Limiter
	// policyQueue admits one policy read without a deadline to the limiter at a time. All mirrors make such reads in the
	// background, and a request's read must not wait behind them.
	policyQueue chan struct{}
	// Calls to a Shardstream cluster are paced only once it has throttled one.
	isShardstream, hasThrottled atomic.Bool
}

func newBudget() *budget {
	return &budget{
		describes:   rate.NewLimiter(describesPerSecond, describesPerSecond),
		streamLists: rate.NewLimiter(streamListsPerSecond, streamListsPerSecond),
		policies:    rate.NewLimiter(policiesPerSecond, policiesPerSecond),
		others:      rate.NewLimiter(othersPerSecond, othersPerSecond),
		policyQueue: make(chan struct{}, 1),
	}
}

func (r request) isControl() bool {
	return r.route == "" && r.op != "GetRecords" && r.op != "GetShardIterator"
}

// run makes a control call in its turn, and retries it while the server throttles it.
func (b *budget) run(ctx context.Context, r request, call func() error) error {
	if err := b.awaitTurn(ctx, r); err != nil {
		return err
	}
	began := time.Now()
	for n := 0; ; n++ {
		err := call()
		if !IsThrottle(err) {
			return err
		}
		b.hasThrottled.Store(true)
		pause := retryPauses.Pause(n)
		pause += rand.N(pause / 2)
		if time.Since(began)+pause > retryFor || wait.For(ctx, pause) != nil || b.awaitTurn(ctx, r) != nil {
			return err
		}
	}
}

// awaitTurn fails at once if the turn would come after the context's deadline.
func (b *budget) awaitTurn(ctx context.Context, r request) error {
	isUnlimited := b.isShardstream.Load() && !b.hasThrottled.Load()
	if r.urgent || isUnlimited {
		return nil
	}
	limiter := b.others
	switch r.op {
	case "DescribeStreamSummary":
		limiter = b.describes
	case "ListStreams":
		limiter = b.streamLists
	case "GetResourcePolicy":
		limiter = b.policies
		if _, hasDeadline := ctx.Deadline(); !hasDeadline {
			select {
			case b.policyQueue <- struct{}{}:
				defer func() { <-b.policyQueue }()
			case <-ctx.Done():
			}
		}
	}
	if limiter.Wait(ctx) != nil {
		return &Error{Text: "too many calls of " + r.op + " are waiting for the role's share of the source's quota: try again", Throttled: true}
	}
	return nil
}
