package reader

import (
	"context"
	"time"

	"shardstream/gateway/cluster/leaders"
	"shardstream/internal/wait"
)

// DeliveriesOwner is the Owner of the readers of the gateway's own deliveries.
const DeliveriesOwner = "deliveries"

// Account stands for the one who gets the records: a caller, or a delivery of the gateway.
type Account interface {
	// Permit fails unless the consumer may get records of the Target's stream now.
	Permit(leaders.Target) error
	// MeetFaults applies the faults that a user has injected. It may delay the read, and may fail it.
	MeetFaults(context.Context, leaders.Target) error
	// ReadLimit returns bytes, or less if the tenant's quota is small.
	ReadLimit(bytes int) int
	// Charge charges up to bytes to the tenant's quota. If that is used up, it returns a delay or a refusal.
	Charge(bytes int) (charged int, delay time.Duration, refusal error)
	// Count adds bytes to the usage. It also notes the read in the audit log, even if bytes is 0.
	Count(bytes int)
}

// Payment says when a page counts against the tenant's quota, and as usage.
type Payment int

const (
	// PayNow does both before the read returns.
	PayNow Payment = iota
	// CountLater leaves the usage to a call of Count, for a consumer that repeats work which must count once.
	CountLater
	// PayLater leaves both to a call of Pay, for a consumer that reads ahead.
	PayLater
	// Free is for a read that gives the consumer no new record. It does not even count in the stream's read rate.
	Free
)

func (r Reader) payForPage(ctx context.Context, p Payment, bytes int) error {
	switch p {
	case PayNow:
		return r.Pay(ctx, bytes)
	case CountLater:
		_, err := r.charge(ctx, never, bytes)
		r.Count(0)
		return err
	}
	return nil
}

// never is a deadline that does not pass.
var never = time.Unix(1<<40, 0)

// Pay charges bytes to the tenant's quota, and counts them as usage. It waits for the quota, unless the Account refuses.
func (r Reader) Pay(ctx context.Context, bytes int) error {
	_, err := r.PayBy(ctx, never, bytes)
	return err
}

// PayBy is like Pay, but does not wait beyond a deadline. It returns the bytes that it has paid for.
func (r Reader) PayBy(ctx context.Context, deadline time.Time, bytes int) (paid int, err error) {
	paid, err = r.charge(ctx, deadline, bytes)
	if paid > 0 || err == nil {
		r.Count(paid)
	}
	return paid, err
}

func (r Reader) charge(ctx context.Context, deadline time.Time, bytes int) (paid int, _ error) {
	for {
		charged, delay, refusal := r.Charge(bytes - paid)
		paid += charged
		if refusal != nil || paid == bytes {
			return paid, refusal
		}
		if delay == 0 {
			continue
		}
		left := time.Until(deadline)
		if left <= 0 {
			return paid, nil
		}
		if wait.For(ctx, min(delay, left)) != nil {
			return paid, context.Cause(ctx)
		}
	}
}
