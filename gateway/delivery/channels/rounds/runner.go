package rounds

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"shardstream/gateway/delivery/channels/delivery"
	"shardstream/gateway/delivery/channels/keys"
	"shardstream/gateway/delivery/channels/objects"
	"shardstream/internal/foreign"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

const (
	// maxJitter spreads the gateways, so that the later ones see the first one's plan and propose none.
	maxJitter = 100 * time.Millisecond
	// maxPause limits a wait for another worker, which may finish or release its round early.
	maxPause     = time.Second
	checkTimeout = time.Minute // for about 15 calls
	// lastResort is how long a gateway that can't serve a channel leaves due work to the others. It then
	// makes an attempt, so that the channel's status shows the reason.
	lastResort = 30 * time.Second
)

// runner does a worker's part for one channel.
type runner struct {
	*worker
	streamID uint64
	id       string
	store    objects.Memory

	// These fields describe the due work that this gateway has left to the others.
	leftWork  [2]uint64 // the channel's rounds and failures
	leftSince time.Time
}

func (r *runner) run(ctx context.Context) {
	for ctx.Err() == nil {
		if d := r.step(ctx); d > 0 {
			_ = wait.For(ctx, d+rand.N(maxJitter))
		}
	}
}

// find returns nil for the channel if it is gone.
func (r *runner) find(m *metadata.View) (*metadata.Stream, *pb.Channel) {
	v := m.Stream(r.streamID)
	if v == nil {
		return nil, nil
	}
	return v, metadata.ChannelByID(v.Stream, r.id)
}

// step does what is due, and returns the time until the next step. It checks the destination of a new channel, takes over a
// planned round whose assignment has lapsed, or polls the shards and plans a round. If no round is due before the next regular
// poll, it leaves the polling to the idle poller, and blocks until that wakes it.
func (r *runner) step(ctx context.Context) time.Duration {
	m := r.Metadata.Load()
	v, c := r.find(m)
	if c == nil {
		return maxPause
	}
	creating := c.Status == pb.ChannelStatus_CHANNEL_STATUS_CREATING
	delivers := metadata.ChannelRuns(v.Stream, c) && !m.DeliveriesWait()
	if !creating && !delivers {
		return maxPause
	}
	if d := pause(c, r.Name, r.NowMs()); d > 0 {
		return min(d, maxPause)
	}
	ranges := c.Round.GetRanges()
	var estimated []*pb.ChannelRange
	if !creating && c.Round == nil {
		var poll time.Duration
		backlogs := r.poll(ctx, m, v, c)
		freshness := metadata.Freshness(v.Stream, c)
		ranges, poll = plan(backlogs, freshness, c.DeliveredMs, r.NowMs())
		if c.Redelivery.GetRunning() && (ranges == nil || c.Rounds%2 == 0) { // under load, the two kinds of rounds alternate
			if again := r.planRedelivery(ctx, m, v, c); again != nil {
				return r.deliver(ctx, c, again, nil, c.Redelivery.Id)
			}
			poll = min(poll, maxPause/2)
		}
		if poll == pollEvery(freshness) {
			r.idlePoller.await(ctx, r, poll)
			return 0
		}
		if ranges == nil {
			return poll
		}
		estimated = estimatedRanges(c, backlogs, ranges)
	}
	switch {
	case r.leavesToOthers(c):
		return maxPollPause
	case creating:
		return r.check(ctx, m, v, c)
	}
	return r.deliver(ctx, c, ranges, estimated, 0)
}

// leavesToOthers reports whether the gateway must leave due work alone, because its configuration
// lacks the channel's role. That is normal during a rolling change.
func (r *runner) leavesToOthers(c *pb.Channel) bool {
	if _, err := r.Destinations().Role(c.Settings); err == nil {
		return false
	}
	if work := [2]uint64{c.Rounds, uint64(c.Error.GetFailures())}; work != r.leftWork || r.leftSince.IsZero() {
		r.leftWork, r.leftSince = work, time.Now()
	}
	return time.Since(r.leftSince) < lastResort
}

// check ends the status CREATING. Only a definite refusal by the destination makes the channel FAILED.
func (r *runner) check(ctx context.Context, m *metadata.View, v *metadata.Stream, c *pb.Channel) time.Duration {
	sink, letters, err := r.sink(m, v, c)
	if err == nil {
		ctx, cancel := context.WithTimeout(ctx, checkTimeout)
		defer cancel()
		if err = sink.Check(ctx); err == nil {
			err = letters.Check(ctx)
		}
		if lacks := errors.Join(r.store.Lacks...); err == nil && lacks != nil {
			r.Log.Warn("a new channel can deliver, but its store has refused calls", "channel", c.Name, "error", foreign.ForOperator(lacks))
		}
		r.store.Lacks = nil
	}
	if fatal, ok := errors.AsType[*delivery.Fatal](err); ok {
		return r.fail(ctx, c, fatal)
	}
	switch {
	case ctx.Err() != nil:
		return 0
	case err != nil:
		r.Log.Warn("can't check a new channel's destination; trying again", "channel", c.Name, "error", err)
		_ = r.recordFailure(ctx, c, err) // the next failure tries again
		return minBackoff
	}
	return retryAfter(r.propose(ctx, &pb.ChangeChannel{Change: &pb.ChangeChannel_EndTransition{EndTransition: &pb.ChannelEndTransition{From: c.Status}}}))
}

// recordFailure shows an error in the status of a channel that has no planned round.
func (r *runner) recordFailure(ctx context.Context, c *pb.Channel, err error) error {
	claim := &pb.ChannelClaim{Number: c.Rounds + 1, Error: r.forReaders(c, err)}
	return r.propose(ctx, &pb.ChangeChannel{Change: &pb.ChangeChannel_Claim{Claim: claim}})
}

func (r *runner) fail(ctx context.Context, c *pb.Channel, fatal *delivery.Fatal) time.Duration {
	fail := &pb.ChannelFail{Reason: r.forReaders(c, fatal), From: c.Status, Rounds: c.Rounds}
	err := r.propose(ctx, &pb.ChangeChannel{Change: &pb.ChangeChannel_Fail{Fail: fail}})
	if err == nil {
		r.Log.Error("a channel is FAILED; delete it and create it again", "channel", c.Name, "reason", fatal.Reason)
	}
	return retryAfter(err)
}

// deliver takes the planned round, or plans one with the ranges, and then runs it. estimated has those of
// the ranges that still need an exact time. redelivery is the id of the redelivery that they belong to, or 0.
func (r *runner) deliver(ctx context.Context, c *pb.Channel, ranges, estimated []*pb.ChannelRange, redelivery uint64) time.Duration {
	want := min(len(ranges), cap(r.slots.all))
	if r.channels.Load() > 1 {
		want = min(want, (cap(r.slots.all)+1)/2) // a slow store must not get all slots
	}
	jobs, release := r.slots.take(ctx, want, c.Error.GetFailures() > 0)
	defer release()
	if jobs > 0 && len(estimated) > 0 {
		unread, err := r.readArrivals(ctx, c, estimated, jobs)
		if err != nil {
			return r.postponePlan(ctx, c, err)
		}
		ranges = slices.DeleteFunc(ranges, func(next *pb.ChannelRange) bool { return slices.Contains(unread, next) })
	}
	_, now := r.find(r.Metadata.Load())
	if jobs == 0 || now == nil || now.Rounds != c.Rounds || now.Round.GetAttempt() != c.Round.GetAttempt() || pause(now, r.Name, r.NowMs()) > 0 {
		return 0 // another gateway was faster
	}
	number, assignedUntil := c.Rounds+1, r.NowMs()+assignmentTime.Milliseconds()
	change := r.assignment(number, c.Round.GetAttempt(), assignedUntil, "")
	if c.Round == nil {
		round := &pb.ChannelRound{Id: rand.Uint64(), Ranges: ranges, Redelivery: redelivery, Worker: r.Name, ClaimedUntilMs: assignedUntil}
		round.KeyVersion = newestKeyVersion(r.Metadata.Load())
		change.Change = &pb.ChangeChannel_Plan{Plan: &pb.ChannelPlan{Number: number, Round: round}}
	}
	if err := r.propose(ctx, change); err != nil {
		return retryAfter(err)
	}
	// The attempt takes its plan from the committed metadata (D2).
	m := r.Metadata.Load()
	v, c := r.find(m)
	if !r.holds(c, number) {
		return maxJitter
	}
	return r.newAttempt(m, v, c).run(ctx, m, jobs)
}

// newestKeyVersion returns the newest rules by which each release that the cluster may still run can repeat a round.
func newestKeyVersion(m *metadata.View) uint32 {
	if metadata.LevelOf(m.Brokers) >= metadata.FeatureDecoding {
		return keys.Version
	}
	return keys.SplittingVersion
}

// holds reports whether this worker has the assignment of a round.
func (r *runner) holds(c *pb.Channel, number uint64) bool {
	return metadata.Delivers(c) && c.Rounds+1 == number && c.Round.GetWorker() == r.Name
}

func (r *runner) assignment(number uint64, attempt uint32, untilMs int64, failure string) *pb.ChangeChannel {
	return &pb.ChangeChannel{Change: &pb.ChangeChannel_Claim{Claim: &pb.ChannelClaim{
		Number: number, Attempt: attempt, Worker: r.Name, ClaimedUntilMs: untilMs, Error: failure,
	}}}
}

// errRefused means that the metadata has changed since the worker looked at it.
var errRefused = errors.New("the cluster refused the change")

// propose changes the channel. After an error other than errRefused, the change may still take effect.
func (r *runner) propose(ctx context.Context, change *pb.ChangeChannel) error {
	ctx, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	change.StreamId, change.ChannelId = r.streamID, r.id
	change.FeatureLevel = metadata.FeatureLevel
	result, err := r.Metadata.Propose(ctx, &pb.Command{Op: &pb.Command_ChangeChannel{ChangeChannel: change}})
	if err == nil && result.Error != pb.ErrorKind_ERROR_KIND_NONE {
		err = fmt.Errorf("%w: %s", errRefused, result.Detail)
	}
	if err != nil {
		r.Log.Debug("a change of a channel failed", "channel", r.id, "error", err)
	}
	return err
}

// retryAfter returns the time from a proposal to the next step.
func retryAfter(err error) time.Duration {
	if err != nil {
		return maxPause / 4
	}
	return 0
}
