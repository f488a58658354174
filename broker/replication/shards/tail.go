package shards

import (
	"context"
	"errors"
	"time"

	"shardstream/broker/replication/replica"
	"shardstream/internal/membudget"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A tail pushes a shard's new records to a gateway as events, so that the gateway need not poll. Enhanced fan-out
// subscriptions use tails. A referral names a follower from which the gateway may fetch an event's batches (referral.go).

// These constants limit events. Events are small, because a client that does not read keeps one or
// two of them in memory, here and at its gateway.
const (
	maxTailRecords = 10_000
	maxTailBytes   = 256 << 10
)

// tailReader returns the events of one reader of a shard. It has no goroutine, and works only while
// its caller is in next. It is not safe for concurrent use.
type tailReader struct {
	// Set once.
	host          *Host
	stopped       <-chan struct{} // closed when the broker stops
	shard         stream.ShardID
	zone          string        // of the caller, if it accepts referrals
	maxSilence    time.Duration // time after which an empty event is due; 0 for never
	sub           *pb.Subscription
	subscriptions *subscriptions
	subscription  *subscription // nil if the caller has no subscription
	limit         *fanOutLimit  // nil if the caller has no subscription, or shards have no limits
	watch         *replica.Watch

	from      stream.Offset
	watched   *replica.Replica // the replica that signals watch
	timer     *time.Timer
	lastEvent time.Time // zero before the first event

	credit  tailCredit     // for the event that next is reading
	batches []stream.Batch // of the last event, including those of its referral, until takeEvent
	hold    membudget.Hold // their memory
}

// A tailCredit is the gateway's permission to send one event, with the limits of that event. A reader gets its next credit
// only when the gateway asks for more, so a slow client causes no queue here.
type tailCredit struct {
	maxBytes int      // of stored batches
	avoid    []string // nodes to which the event must not refer
}

// openTail returns a reader of a shard, and starts the caller's subscription if the request
// has one. The caller must call close. Kinds: those of a read and of subscriptions.start.
func (s *Data) openTail(req *pb.TailRequest) (*tailReader, error) {
	shard := shardOf(req.Shard)
	h, err := s.Host.reading(shard)
	if err != nil {
		return nil, err
	}
	if !h.Leading() {
		return nil, stream.Errorf(stream.NotLeader, "broker.Tail", "this node does not lead shard %s", shard)
	}
	t := &tailReader{
		host: s.Host, stopped: s.Stopped, shard: shard, maxSilence: time.Duration(req.MaxSilenceMs) * time.Millisecond,
		sub: req.Subscription, subscriptions: &h.subscriptions, watch: replica.NewWatch(),
		from: stream.Offset(req.Offset), timer: time.NewTimer(time.Hour), zone: req.Zone,
	}
	if t.sub != nil {
		if t.subscription, err = t.subscriptions.start(t.sub, s.Host.clock.Since()); err != nil {
			return nil, err
		}
		t.limit = s.Host.Limits.fanOut(t.subscription.pushed)
	}
	return t, nil
}

func (t *tailReader) close() {
	t.timer.Stop()
	t.hold.Release()
	if t.watched != nil {
		t.watched.Forget(t.watch)
	}
	if t.subscription != nil {
		t.subscriptions.end(t.sub, t.subscription, !t.lastEvent.IsZero())
	}
}

// takeEvent returns the batches of the last event and their memory, which the caller must release.
func (t *tailReader) takeEvent() ([]stream.Batch, membudget.Hold) {
	batches, hold := t.batches, t.hold
	t.batches, t.hold = nil, membudget.Hold{}
	return batches, hold
}

// replaced returns a channel that is closed when another subscription has replaced the reader's
// subscription. Without a subscription, the channel is nil.
func (t *tailReader) replaced() <-chan struct{} {
	if t.subscription == nil {
		return nil
	}
	return t.subscription.replaced
}

// next waits for the next event and returns it. An event has new records, marks the end of the shard, or
// shows that there was nothing new for maxSilence. The first event is immediate and may be empty.
// Kinds: those of a read; WrongState if another subscription of the consumer has replaced this
// subscription; Unavailable if the broker is stopping.
func (t *tailReader) next(ctx context.Context, credit tailCredit) (*pb.TailEvent, error) {
	t.credit = credit
	select {
	case <-t.replaced(): // checked here too, because with many records next never waits below
		return nil, errReplaced
	case <-t.stopped:
		return nil, errStopping
	default:
	}
	if event, err := t.waitForShare(ctx); event != nil || err != nil {
		return event, err
	}
	first := t.lastEvent.IsZero()
	event, err := t.readOnceLoaded(ctx, first)
	if event != nil || err != nil {
		return event, err
	}
	var silent <-chan time.Time
	if t.maxSilence > 0 {
		t.timer.Reset(t.maxSilence - time.Since(t.lastEvent))
		silent = t.timer.C
	}
	for {
		always := false
		select {
		case <-t.watch.C:
		case <-silent:
			always = true
		case <-t.replaced():
			return nil, errReplaced
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-t.stopped:
			return nil, errStopping
		}
		if event, err := t.read(ctx, always, maxTailRecords); event != nil || err != nil {
			return event, err
		}
	}
}

// readOnceLoaded is like read, but waits while the archive's downloads make progress. Meanwhile it returns events without
// records, so that the subscription stays open.
func (t *tailReader) readOnceLoaded(ctx context.Context, always bool) (*pb.TailEvent, error) {
	const pause = 100 * time.Millisecond
	for began := time.Now(); ; {
		event, err := t.read(ctx, always, maxTailRecords)
		if stream.ReasonOf(err) != stream.ArchiveLoading {
			return event, err
		}
		if t.maxSilence > 0 && time.Since(began) >= t.maxSilence/4 {
			return t.read(ctx, true, 0)
		}
		if err := t.sleep(ctx, pause); err != nil {
			return nil, err
		}
	}
}

var errStopping = stream.Errorf(stream.Unavailable, "broker", "this broker is stopping")

func (t *tailReader) sleep(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return nil
	}
	t.timer.Reset(d)
	select {
	case <-t.timer.C:
		return nil
	case <-t.replaced():
		return errReplaced
	case <-ctx.Done():
		return ctx.Err()
	case <-t.stopped:
		return errStopping
	}
}

// waitForShare waits until the subscription may read more records. If that takes longer
// than maxSilence, it returns an event without records.
func (t *tailReader) waitForShare(ctx context.Context) (*pb.TailEvent, error) {
	d := t.limit.delay()
	if d <= 0 {
		return nil, nil
	}
	if left := t.maxSilence - time.Since(t.lastEvent); t.maxSilence > 0 && left < d {
		if err := t.sleep(ctx, left); err != nil {
			return nil, err
		}
		return t.read(ctx, true, 0)
	}
	return nil, t.sleep(ctx, d)
}

// read returns an event with whole batches, and stops once it has the given number of records. If
// there is nothing new, it arms t.watch and returns nil, or an empty event if always is set or the
// shard has ended.
func (t *tailReader) read(ctx context.Context, always bool, records int) (*pb.TailEvent, error) {
	h, err := t.host.reading(t.shard)
	if err != nil {
		return nil, err
	}
	if t.watched != nil && t.watched != h.Replica {
		t.watched.Forget(t.watch)
	}
	t.watched = h.Replica
	available, err := h.Await(t.watch, t.from)
	if err != nil {
		return nil, err
	}
	if !available {
		records = 0
		always = always || t.atEnd()
		if !always {
			return nil, nil
		}
	}
	room := t.credit.maxBytes
	q := boundedRead{from: t.from, maxRecords: records, maxBytes: min(room, maxTailBytes)}
	r, err := t.host.readBounded(ctx, h, q, &t.hold)
	if errors.Is(err, errNoReadMemory) && records > 0 {
		// Events that wait for a full link can hold the memory for long. The reader stays open, and learns that it is behind.
		return t.read(ctx, true, 0)
	}
	if err != nil {
		return nil, err
	}
	e := &pb.TailEvent{LogStart: uint64(r.Start), HighWatermark: uint64(r.HighWatermark), LastArrivalMs: r.LastArrival, Settling: r.Settling}
	if n := len(r.Batches); n > 0 && len(r.Batches[0]) > room {
		e.NeedsBytes = uint32(len(r.Batches[0]))
		t.host.Archive.Retain(t.shard, r.Batches[0].Base())
	} else if n > 0 {
		t.batches = r.Batches
		e.Referral, e.Batches = t.host.refer(r.Batches, t.zone, t.credit.avoid)
		t.limit.add(r.Batches, t.from)
		if t.subscription != nil {
			h.traffic.addEvent(stream.FanOutBytes, r.Batches, t.from)
			h.traffic.addLag(r.Batches, t.host.clock)
		} else {
			h.traffic.addEvent(stream.OtherReadBytes, r.Batches, t.from)
		}
		t.from = r.Batches[n-1].End()
	} else if records > 0 {
		t.from = r.HighWatermark // the skipped records have expired, or an operator has given them up
	}
	e.Ended = t.atEnd()
	t.lastEvent = time.Now()
	if t.subscription != nil {
		epoch := t.host.metadataOf(h).GetEpoch()
		if q.from < r.Start {
			t.subscriptions.countSkipped(t.sub, q.from, r.Start, epoch, t.host.clock.ArrivalMs())
		}
		t.subscription.next.Store(uint64(max(t.from, r.Start)))
		t.subscription.epoch.Store(epoch)
	}
	return e, nil
}

// atEnd reports whether the shard is closed and has no records at or after t.from (I21).
func (t *tailReader) atEnd() bool {
	s := t.host.meta.State().Shard(uint64(t.shard.Stream), t.shard.Number)
	return s.GetState() == pb.ShardState_SHARD_STATE_CLOSED && t.from >= stream.Offset(s.FinalOffset)
}
