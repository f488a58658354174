package rounds

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"shardstream/gateway/cluster/reader"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// A leader with a slow disk or archive only estimates a record's arrival time, possibly days too early. A committed
// plan fixes the object keys (D4), so the gateway reads the exact times before it plans.

const (
	// arrivalsWindow is how long a gateway starts new reads. The remaining ranges wait for a later round.
	arrivalsWindow = 10 * time.Second
	// arrivalsOverdue is how long the reads may take before the channel's status shows the wait. maxPlanBackoff is the longest
	// pause after they have failed. The sum is below the minute after which a channel without news counts as having no gateway.
	arrivalsOverdue = 40 * time.Second
	maxPlanBackoff  = 15 * time.Second
)

var errArrivalsOverdue = errors.New("still waiting for the next records: the archive or a broker is slow")

// estimatedRanges returns the planned ranges whose object keys would have an estimated time. Their order is random,
// so that arrivalsWindow starves no shard.
func estimatedRanges(c *pb.Channel, backlogs []backlog, planned []*pb.ChannelRange) (ranges []*pb.ChannelRange) {
	if c.Settings.GetObjects() == nil {
		return nil
	}
	for _, b := range backlogs {
		if b.estimated && slices.Contains(planned, b.next) {
			ranges = append(ranges, b.next)
		}
	}
	rand.Shuffle(len(ranges), func(i, j int) { ranges[i], ranges[j] = ranges[j], ranges[i] })
	return ranges
}

// readArrivals sets the FirstMs of at least one range from its first record, and returns the ranges that it had no
// time for. The error is errLost if another gateway has planned the round.
func (r *runner) readArrivals(ctx context.Context, c *pb.Channel, ranges []*pb.ChannelRange, jobs int) (unread []*pb.ChannelRange, _ error) {
	m := r.Metadata.Load()
	v, now := r.find(m)
	if now == nil {
		return nil, errLost
	}
	a := r.newAttempt(m, v, now)

	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	watching.Go(func() { stop(r.watchUnplanned(ctx, c)) })

	reads, reading := errgroup.WithContext(ctx)
	reads.SetLimit(jobs)
	began := time.Now()
	for i, next := range ranges {
		reads.Go(func() error { return a.readArrival(reading, next) })
		if time.Since(began) > arrivalsWindow {
			unread = ranges[i+1:]
			break
		}
	}
	err := reads.Wait()
	return unread, cmp.Or(context.Cause(ctx), err)
}

// watchUnplanned returns errLost once the channel's next round has a plan. Until then, it shows a long wait in the channel's status.
func (r *runner) watchUnplanned(ctx context.Context, c *pb.Channel) error {
	for {
		soon, cancel := context.WithTimeout(ctx, arrivalsOverdue)
		_, err := r.Metadata.Await(soon, func(m *metadata.View) bool {
			_, now := r.find(m)
			return now == nil || now.Rounds != c.Rounds || now.Round != nil
		})
		cancel()
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err == nil:
			return errLost
		}
		_ = r.recordFailure(ctx, c, errArrivalsOverdue) // the next wait tries again
	}
}

// readArrival leaves the estimate if all records of the range are gone, because such a range has no object.
func (a *attempt) readArrival(ctx context.Context, r *pb.ChannelRange) error {
	var buffer reader.Buffer
	defer buffer.Release()
	for next := r.Start; next < r.End; {
		p, err := a.read(ctx, r, next, 1, &buffer)
		if err != nil {
			return err
		}
		if len(p.Batches) > 0 {
			r.FirstMs = p.Batches[0].Arrival()
			return nil
		}
		next = p.End
	}
	return nil
}

// postponePlan records a failure of readArrivals in the channel's status, and returns the time until the next step.
func (r *runner) postponePlan(ctx context.Context, c *pb.Channel, err error) time.Duration {
	if errors.Is(err, errLost) || ctx.Err() != nil {
		return maxJitter
	}
	failures := c.Error.GetFailures() + 1
	r.Log.Warn("a channel can't plan a round; trying again", "channel", c.Name, "failures", failures, "error", describe(err))
	_ = r.recordFailure(ctx, c, err) // the next failure tries again
	return min(backoff(failures), maxPlanBackoff)
}
