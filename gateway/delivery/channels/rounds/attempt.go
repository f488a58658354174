package rounds

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/cluster/reader"
	"shardstream/gateway/delivery/channels/delivery"
	"shardstream/gateway/delivery/outcall"
	"shardstream/internal/bucket"
	"shardstream/internal/foreign"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

const (
	renewEvery = assignmentTime / 3
	// maxStall is how long an attempt may go without reading records, moving bytes or storing a file.
	maxStall = 5 * time.Minute
	// maxBlockedBackoff is how soon a channel notices that a Deny has ended, or that its stream's key works again.
	maxBlockedBackoff = 5 * time.Second
	// releaseTimeout limits how long a shutdown waits for the raft leader.
	releaseTimeout = time.Second
)

var (
	errLost    = errors.New("the round is finished, or another gateway has claimed it")
	errStalled = fmt.Errorf("the delivery has made no progress for %v", maxStall)
)

// attempt is one run of a planned round. Its stream and channel are as they were at its assignment.
type attempt struct {
	*runner
	cluster string
	stream  *metadata.Stream
	channel *pb.Channel
	reader  reader.Reader
	steps   atomic.Uint64 // grows with each kind of progress
	reads   readSizes
}

func (r *runner) newAttempt(m *metadata.View, v *metadata.Stream, c *pb.Channel) *attempt {
	return &attempt{runner: r, cluster: m.Cluster.GetId(), stream: v, channel: c, reader: r.Reader(v, c)}
}

// run delivers the round and records the outcome. It returns the time until the runner's next step.
func (a *attempt) run(ctx context.Context, m *metadata.View, jobs int) time.Duration {
	c, began := a.channel, time.Now()
	result, err := a.deliverAssigned(ctx, m, jobs)
	fatal, isFatal := errors.AsType[*delivery.Fatal](err)
	switch {
	case err == nil:
		a.reader.Count(a.reads.total()) // only one attempt finishes a round, so retries do not count
		a.report(result, time.Since(began))
		return 0
	case errors.Is(err, errLost):
		return maxJitter
	case ctx.Err() != nil:
		if _, now := a.find(a.Metadata.Load()); a.holds(now, c.Rounds+1) {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTimeout)
			defer cancel()
			_ = a.hold(ctx, 0, "") // otherwise the assignment lapses
		}
		return 0
	case isFatal && c.DeliveredMs == 0:
		// If the channel has delivered before, this gateway's configuration may be the cause.
		return a.fail(ctx, c, fatal)
	}
	failures := c.Error.GetFailures() + 1
	pause := backoff(failures)
	if reader.IsBlocked(err) {
		pause = min(pause, maxBlockedBackoff)
	}
	a.Log.Warn("a channel can't deliver; trying again", "channel", c.Name, "round", c.Rounds+1, "failures", failures, "pause", pause, "error", describe(err))
	_ = a.hold(ctx, pause, a.forReaders(c, err)) // otherwise the assignment lapses
	return maxJitter
}

// deliverAssigned runs the sink while it renews the assignment, and then finishes the round (D3).
func (a *attempt) deliverAssigned(ctx context.Context, m *metadata.View, jobs int) (delivery.Result, error) {
	// A repeated round can publish files of an earlier attempt without any read.
	if err := a.reader.Permit(leaders.Target{Metadata: m, Stream: a.stream}); err != nil {
		return delivery.Result{}, err
	}
	sink, letters, err := a.sink(m, a.stream, a.channel)
	if err != nil {
		return delivery.Result{}, err
	}
	read := a.records
	if a.channel.Round.Redelivery != 0 {
		read = letters.Failed(read)
	}
	a.store.Forked.Store(false)
	var renewing sync.WaitGroup
	defer renewing.Wait()
	progress := func() { a.steps.Add(1) }
	work, stop := context.WithCancelCause(bucket.OnProgress(ctx, progress))
	defer stop(nil)
	renewing.Go(func() { stop(a.renew(work)) })
	result, err := sink.Deliver(work, delivery.Round{
		Cluster: a.cluster, Number: a.channel.Rounds + 1, Plan: a.channel.Round, Jobs: jobs, Read: read, Progress: progress,
		LastMarker: a.channel.Mark, Warn: a.warn,
	})
	if err == nil {
		a.noteLetters(work, result)
		err = a.finish(ctx, work, result)
	}
	if err != nil && work.Err() != nil {
		err = context.Cause(work)
	}
	return result, err
}

// noteLetters stores why records became dead letters. The note goes into the channel's error field, so it counts as a failure
// until the round finishes.
func (a *attempt) noteLetters(ctx context.Context, result delivery.Result) {
	if t := result.Totals; result.Reason != "" && t.GetDeadLetters() > 0 {
		note := delivery.LetterNote{Round: a.channel.Rounds + 1, DeadLetters: t.DeadLetters, Records: t.Records + t.DeadLetters, Reason: result.Reason}
		_ = a.hold(ctx, assignmentTime, describe(errors.New(note.String()))) // the dead letters have their reasons too
	}
}

// finish commits the end of the round, which moves the cursors, and retries until work ends. Its proposals use ctx instead of
// work, because renew cancels work as soon as it sees the finished round, which could be before the proposal returns.
func (a *attempt) finish(ctx, work context.Context, result delivery.Result) error {
	names := a.unknownNames(work, result)
	for {
		finish := &pb.ChannelFinish{Number: a.channel.Rounds + 1, Totals: result.Totals, LastObject: strings.ToValidUTF8(result.LastObject, ""), Mark: result.Marker}
		finish.UnknownNames = names
		err := a.propose(ctx, &pb.ChangeChannel{Change: &pb.ChangeChannel_Finish{Finish: finish}})
		if errors.Is(err, errRefused) {
			return errLost
		}
		if err == nil || wait.For(work, retryAfter(err)) != nil {
			return err
		}
	}
}

// renew keeps the assignment, and returns why the attempt must stop. If a renewal fails, the attempt goes
// on, because a second attempt does no harm.
func (a *attempt) renew(ctx context.Context) error {
	steps, progressed := a.steps.Load(), time.Now()
	for {
		soon, cancel := context.WithTimeout(ctx, renewEvery)
		_, err := a.Metadata.Await(soon, func(m *metadata.View) bool {
			_, c := a.find(m)
			return !a.holds(c, a.channel.Rounds+1)
		})
		cancel()
		if n := a.steps.Load(); n != steps {
			steps, progressed = n, time.Now()
		}
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err == nil:
			return errLost
		case time.Since(progressed) > maxStall:
			return errStalled
		}
		_ = a.hold(ctx, assignmentTime, "")
	}
}

// hold keeps all gateways away from the round for d, and records a failure unless it is empty.
func (a *attempt) hold(ctx context.Context, d time.Duration, failure string) error {
	return a.propose(ctx, a.assignment(a.channel.Rounds+1, a.channel.Round.Attempt, a.NowMs()+d.Milliseconds(), failure))
}

// warn is delivery.Round.Warn. The metadata refuses the assignment of a finished round.
func (a *attempt) warn(ctx context.Context, text string, forked bool) error {
	now := a.NowMs()
	change := a.assignment(a.channel.Rounds+1, a.channel.Round.Attempt, now+assignmentTime.Milliseconds(), "")
	change.GetClaim().Warning = time.UnixMilli(now).UTC().Format(time.RFC3339) + ": " + describe(errors.New(text))
	if err := a.propose(ctx, change); errors.Is(err, errRefused) {
		return errLost
	} else if err != nil {
		return err
	}
	a.store.Forked.CompareAndSwap(false, forked)
	a.Log.Warn("a channel's destination does not match its history", "channel", a.channel.Name, "warning", text)
	return nil
}

func (a *attempt) report(result delivery.Result, took time.Duration) {
	c, t := a.channel, result.Totals
	log := a.Log.With("channel", c.Name, "round", c.Rounds+1)
	if c.Error.GetFailures() > 0 {
		log.Info("a channel delivers again", "failures", c.Error.Failures)
	}
	if t.GetExpired() > 0 {
		log.Error("records expired or were lost before a channel delivered them", "records", t.Expired, "ranges", offsets(c.Round.Ranges))
	}
	if c.Settings.Logging {
		log.Info("a channel has delivered a round", "log_group", c.Settings.LogGroup, "log_stream", c.Settings.LogStream, "records", t.GetRecords(),
			"bytes", t.GetBytesOut(), "dead_letters", t.GetDeadLetters(), "last_object", result.LastObject, "took", took)
	}
}

// offsets describes the first ranges of a round.
func offsets(ranges []*pb.ChannelRange) (list []string) {
	for _, r := range ranges[:min(len(ranges), 20)] {
		list = append(list, fmt.Sprintf("%d:[%d,%d)", r.Shard, r.Start, r.End))
	}
	return list
}

// forReaders returns the text of a failure for the metadata. It logs the destination's own words at the debug level, because
// the metadata can lack them.
func (r *runner) forReaders(c *pb.Channel, err error) string {
	r.Log.Debug("the whole error of a channel", "channel", c.Name, "error", foreign.ForOperator(err))
	if f, ok := errors.AsType[*reader.Failure](err); ok {
		err = f // the status finds the cause in its first words
	}
	v, _ := r.find(r.Metadata.Load())
	return describe(errors.New(outcall.StoredError(v, err)))
}

// describe returns an error as one short line of valid UTF-8, which a command needs. It drops the middle
// of a long text, because the cause comes last.
func describe(err error) string {
	line := []rune(strings.Join(strings.Fields(err.Error()), " ")) // replaces invalid bytes
	if len(line) > 1000 {
		return string(line[:498]) + "..." + string(line[len(line)-498:])
	}
	return string(line)
}
