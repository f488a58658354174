package use

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"shardstream/admin/lag"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/values"
	"shardstream/internal/wait"
)

const (
	leasePollInterval = time.Second
	// maxLeaseTime is how long after --idle a rewind waits for a lease that has its own expiry time.
	maxLeaseTime = 5 * time.Minute
)

// isInUse reports whether a plan has failed because the consumer may still run.
func isInUse(err error) bool {
	refusal, _ := errors.AsType[lag.Refusal](err)
	return refusal.InUse || sdk.CallCode(err) == "ResourceInUseException"
}

// awaitLeases waits until a rewind can be planned, because a worker that has stopped leaves its name in its leases.
// It returns the latest refusal as soon as a worker renews a lease.
func (c *consumersRewindCmd) awaitLeases(e *cli.Env, to values.StreamPosition, refusal error) error {
	fmt.Fprintf(e.Stderr, "waiting about %v for the leases of %s to expire\n", c.Idle, c.Name)
	first := c.lastRenewal(e)
	for deadline := time.Now().Add(c.Idle + maxLeaseTime); isInUse(refusal) && time.Now().Before(deadline); {
		if err := wait.For(e.Ctx, leasePollInterval); err != nil {
			return err
		}
		latest := c.lastRenewal(e)
		first = cmp.Or(first, latest)
		_, refusal = c.plan(e, to)
		if latest > first {
			break
		}
	}
	return refusal
}

// lastRenewal returns when a worker last wrote one of the application's leases in Unix milliseconds, or 0 if that is unknown.
func (c *consumersRewindCmd) lastRenewal(e *cli.Env) (ms int64) {
	list, _ := c.measure(e, c.Name) // without it, the wait only takes longer to fail
	for _, n := range list {
		for _, s := range n.Shards {
			ms = max(ms, s.RenewedMs)
		}
	}
	return ms
}
