package rounds

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"shardstream/internal/rpc"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// estimatedRanges returns the planned ranges whose object keys would have an estimated time.
func estimatedRanges(c *pb.Channel, backlogs []backlog, planned []*pb.ChannelRange) (ranges []*pb.ChannelRange) {
	if c.Settings.GetObjects() == nil {
		return nil
	}
	estimated := make(map[*pb.ChannelRange]bool)
	for _, b := range backlogs {
		estimated[b.next] = b.estimated
	}
	for _, r := range planned {
		if estimated[r] {
			ranges = append(ranges, r)
		}
	}
	return ranges
}

// readArrivals sets the FirstMs of ranges from their first records. A leader with a slow disk or archive only
// estimates that time, possibly days too early, and a committed plan fixes the object keys (D4).
// The error is errLost if another gateway has planned the round.
func (r *runner) readArrivals(ctx context.Context, c *pb.Channel, ranges []*pb.ChannelRange, jobs int) error {
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(jobs)
	for _, next := range ranges {
		reads.Go(func() error {
			m := r.Metadata.Load()
			v, now := r.find(m)
			if now == nil || now.Rounds != c.Rounds || now.Round != nil {
				return errLost
			}
			reader := &attempt{runner: r, cluster: m.Cluster.GetId(), stream: v, channel: now}
			return reader.readArrival(ctx, next)
		})
	}
	return reads.Wait()
}

// readArrival leaves the estimate if all records of the range are gone, because such a range has no object.
func (a *attempt) readArrival(ctx context.Context, r *pb.ChannelRange) error {
	var loan rpc.Loan
	defer loan.Return()
	for next := r.Start; next < r.End; {
		p, err := a.readPatiently(ctx, r, next, 1, &loan)
		if err != nil {
			return fmt.Errorf("can't read %s: %w", stream.ShardName(r.Shard), err)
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
	r.recordFailure(ctx, c, err)
	return backoff(failures)
}
