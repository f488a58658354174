package consumers

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"time"

	"shardstream/gateway/access/permission"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/api/records"
	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/cluster/reader"
	"shardstream/gateway/cluster/tails"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/kinesis/address"
	"shardstream/gateway/metrics"
	"shardstream/gateway/transport"
	"shardstream/internal/membudget"
	"shardstream/internal/shardread"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Behaviour: SubscribeToShard answers 200 with an event stream, which starts
// with an empty initial response. Records from the starting position follow as
// soon as they are committed. An idle shard sends an empty event at least every
// five seconds.
//   - Every event except a closed shard's last has a ContinuationSequenceNumber, which increases with
//     time. It works with both AT_ and AFTER_SEQUENCE_NUMBER.
//   - The last event of a closed shard has ChildShards and no records.
//   - After five minutes the event stream ends cleanly, and the client
//     subscribes again.
//   - A client may pause until then, unless other subscriptions need its memory.
//   - Only an ACTIVE consumer may subscribe. If the consumer or the stream is
//     deleted, the event stream ends with ResourceNotFound.
//   - If the caller loses its key or its right, the event stream ends cleanly
//     before the next record. SDKs know no such error within an event stream,
//     and a client with a new key can continue.
//   - If a recovery reuses offsets of the shard, the event stream ends cleanly too. The next
//     call fails if the client has read lost records.
//   - A consumer has one subscription per shard. A second call within five
//     seconds gets ResourceInUse as an event, as on AWS. A later call takes
//     over, and the previous subscription ends with ResourceInUse. More than
//     one call per second gets LimitExceeded. The shard's leader enforces these
//     rules, so they hold across gateways.
//   - Starting positions and their errors are those of GetShardIterator. LATEST
//     in a closed shard gives the last event at once.
//   - Other errors before the first event are ordinary HTTP errors. Events are
//     always JSON.
//
// If the leader fails, the subscription continues at the next leader without
// losing or repeating a record.

func subscribeToShard(c *operation.Call) *kinesis.Error {
	in, failure := operation.Decode[kinesis.SubscribeToShardInput](c)
	if failure != nil {
		return failure
	}
	c.DryRun = operation.Deref(in.DryRun)
	a, ref, ok := address.ParseConsumer(*in.ConsumerARN)
	if !ok {
		return kinesis.ForeignARN(*in.ConsumerARN)
	}
	number, ok := stream.ParseShardName(*in.ShardId)
	if !ok {
		return c.ShardNotFound(*in.ShardId, a)
	}
	if failure := activeConsumer(c, *in.ConsumerARN, a, ref); failure != nil {
		return failure
	}
	t, failure := records.ReadShard(c, a, number)
	if failure != nil {
		return failure
	}
	if !c.ReadMemory.Subscriptions.For(c.Owner).Has(1) { // a refusal must cost no call to a broker
		return tooManySubscriptions(c)
	}
	at := in.StartingPosition
	offset, failure := records.StartOfReader(c, t, *at.Type, at.SequenceNumber, at.Timestamp)
	if failure != nil {
		return failure
	}
	if c.DryRun {
		return kinesis.DryRunPassed(c.Op)
	}
	var before string
	if t.Shard.Mirrored && !metadata.IsAtEnd(t.Shard, uint64(offset)) {
		if before, failure = records.NumberBefore(c, t, offset); failure != nil {
			return failure
		}
	}
	if !c.ReadMemory.Subscriptions.For(c.Owner).TryAcquire(1) {
		return tooManySubscriptions(c)
	}
	s := newSubscription(c, t, ref, *in.ConsumerARN, offset)
	s.before = before
	if failure := s.start(); failure != nil {
		s.close()
		return failure
	}
	c.Events = &transport.Events{Run: s.run, CheckStall: s.checkStall, Disconnected: s.reportDisconnect}
	return nil
}

func tooManySubscriptions(c *operation.Call) *kinesis.Error {
	return kinesis.TooManySubscriptions(c.ReadMemory.Subscriptions.Size)
}

// activeConsumer refuses a consumer that is not ACTIVE. It checks up-to-date
// metadata before it refuses, because the consumer may have just become ACTIVE.
func activeConsumer(c *operation.Call, arn string, a address.Stream, ref *pb.ConsumerRef) *kinesis.Error {
	m, failure := c.Cached()
	if failure != nil {
		return failure
	}
	find := func() (*metadata.Stream, *pb.Consumer, string) {
		v, account := a.Find(m)
		if v == nil {
			return nil, nil, account
		}
		return v, v.Consumer(ref), account
	}
	const active = pb.ConsumerStatus_CONSUMER_STATUS_ACTIVE
	v, consumer, account := find()
	if consumer.GetStatus() != active {
		if m, failure = c.Linearizable(); failure != nil {
			return failure
		}
		v, consumer, account = find()
	}
	switch {
	case consumer == nil:
		return kinesis.ConsumerNotFound(arn, account)
	case consumer.Status != active:
		return kinesis.ConsumerNotActive(consumer.Name, consumer.CreatedMs/1000, v.Name, account)
	}
	return nil
}

// subscription is a running SubscribeToShard. It runs in its request's goroutine. It receives from
// the leader only after the client has taken all records of the previous message, so a slow client
// holds at most two messages in memory.
type subscription struct {
	// newSubscription sets these fields, and they never change.
	c        *operation.Call
	consumer *pb.ConsumerRef
	arn      string
	part     string // names this consumer and client address within the stream's share of memory
	era      uint32 // the shard's metadata.Era at the start; see isRecovered
	metrics  *metrics.Consumer
	reader   *tails.Reader   // gets the leader's messages
	records  reader.Reader   // opens them
	ctx      context.Context // ends on disconnect, on shutdown, or after SubscriptionLife
	cancel   context.CancelFunc
	unhook   func() bool // keeps a later shutdown from calling cancel

	t     leaders.Target // the shard; look keeps it up to date
	began time.Time      // when the leader accepted the subscription; zero until then
	next  stream.Offset  // of the next record for the client

	pending *pb.TailEvent  // the leader's message, until the client has all its records
	ended   bool           // the leader has reported the end of the shard
	refusal *kinesis.Error // a conflict that start has found, and that run sends as an event
	hold    membudget.Hold // for the event that the client is reading
	probed  time.Time      // when isReplaced last asked the leader

	prepaid int // bytes for which the tenant has paid, and that no event has had yet

	// mu orders checkStall, which runs during a write, and the steps of an oversized write. Nothing else overlaps with either.
	mu        sync.Mutex
	oversized *oversizedWrite // nil unless one is running
	isSlow    bool            // the client has taken longer than slowWrite for its last event with records

	tip    shardread.Tip // from the leader's latest message
	atTip  bool          // the last event was not far behind
	behind int64         // the last MillisBehindLatest; 1 if the subscription has started without a message

	second int64  // the time in continuation numbers: of the leader's latest message, or of the start; Unix s
	before string // in a mirrored shard, the continuation number of next
	given  bool   // the client has received at least one event
}

func newSubscription(c *operation.Call, t leaders.Target, ref *pb.ConsumerRef, arn string, from stream.Offset) *subscription {
	s := &subscription{c: c, t: t, consumer: ref, arn: arn, next: from, era: metadata.Era(t.Shard), second: c.Clock.NowMs() / 1000}
	s.part = arn + " " + c.From.Addr().String()
	s.metrics = c.Metrics.OfConsumer(t.Stream.Name, ref.Name)
	s.records = c.WaitingReader(t.Stream.Name)
	s.reader = c.Tails.NewReader(tails.ReaderConfig{
		Shard: t.ID(), Owner: c.Owner, Stream: t.Stream.Name, Part: s.part,
		MaxSilence: c.Config.SubscriptionBeat, Subscription: s.identity, Stays: s.stays,
	})
	s.ctx, s.cancel = context.WithTimeout(c.Client, c.Config.SubscriptionLife)
	s.unhook = context.AfterFunc(c.Draining, s.cancel)
	s.metrics.Open.Inc()
	return s
}

func (s *subscription) close() {
	s.reader.Close()
	s.c.ReadMemory.Subscriptions.For(s.c.Owner).Release(1)
	s.c.StopWaiting()
	s.unhook()
	s.cancel()
	s.metrics.Open.Dec()
}

// start opens the subscription at the shard's leader and waits for the first message. A returned error becomes the HTTP response.
// A conflict with another subscription goes to s.refusal instead, and run sends it as an event.
//
// If the first message is queued behind other data on a saturated connection to the leader, the subscription starts without it. A
// retry would only wait in the same queue again.
func (s *subscription) start() *kinesis.Error {
	if failure := s.injectedThrottle(); failure != nil {
		return failure
	}
	if metadata.IsAtEnd(s.t.Shard, uint64(s.next)) {
		return nil // at the end of a closed shard, the metadata alone can answer
	}
	c := s.c
	backoff := c.Leaders.Backoff(s.t.Stream.Id)
	for {
		m := c.Metacache.Load()
		// The reader waits for Grace beyond the time that it gets, and must return by the call's deadline.
		e, err := s.receive(c.Deadline.Add(-tails.Grace))
		if err == nil {
			s.began = time.Now()
			s.heard(e)
			return nil
		}
		if s.reader.IsQueued() {
			s.began, s.behind = time.Now(), 1 // a lag of 0 would claim that the client has caught up
			return nil
		}
		if operation.KindOf(err) == stream.NotFound {
			err = c.Leaders.ConfirmMissing(c.Context(), s.t, err)
			c.NoteIfDeleted(s.t, err)
		}
		switch kind := operation.KindOf(err); kind {
		case stream.AlreadyExists, stream.WrongState:
			s.refusal = s.another()
			return nil
		case stream.LimitExceeded:
			return s.rateExceeded()
		default:
			if !leaders.MayRetry(kind) || !backoff.Wait(c.Context(), m, kind) {
				return c.Fail(err, operation.SubjectOf(s.t))
			}
		}
	}
}

// rateExceeded counts a call that the leader has refused as too frequent, and returns its error.
func (s *subscription) rateExceeded() *kinesis.Error {
	s.metrics.RateExceeded.Inc()
	return kinesis.SubscribeRateExceeded(s.consumer.Name, stream.ShardName(s.t.Shard.Number), s.t.Stream.Name, s.t.Account)
}

// another returns the error for a conflict with another subscription of the
// same consumer and shard.
func (s *subscription) another() *kinesis.Error {
	return kinesis.Errorf(kinesis.CodeResourceInUse,
		"Another active subscription exists for this consumer: %s:%s:%s:%s",
		s.t.Account, s.t.Stream.Name, stream.ShardName(s.t.Shard.Number), s.consumer.Name)
}

// run writes the event stream. Each pass of its loop checks the metadata and the caller's permission, and then takes one step: it
// delivers pending records, finishes a closed shard, or waits for the leader's next message. If the client has had no event for
// SubscriptionBeat, it gets an empty event.
func (s *subscription) run(w *transport.EventWriter) {
	defer s.close()
	failure := s.refusal
	if failure == nil {
		s.metrics.Begun.Inc()
	}
	if !w.Write(transport.InitialFrame()) {
		return
	}
	var outage *leaders.Backoff // nil while the leader responds
	for failure == nil && s.ctx.Err() == nil && !w.Failed {
		var m *metadata.View
		if m, failure = s.look(); failure != nil {
			break
		}
		if !s.isAuthorized() || s.isRecovered() {
			return
		}
		if s.pending != nil {
			failure = s.deliver(w)
			continue
		}
		if metadata.IsAtEnd(s.t.Shard, uint64(s.next)) {
			failure = s.finish(w)
			break
		}
		due := w.Spoke.Add(s.c.Config.SubscriptionBeat)
		if s.ended {
			s.awaitEnd(due.Add(tails.Grace))
		} else {
			e, err := s.receive(due)
			kind := operation.KindOf(err)
			switch {
			case err == nil:
				s.heard(e)
				outage = nil
				continue
			case s.ctx.Err() != nil:
				return
			case errors.Is(err, tails.ErrNotYet): // the client gets an empty event
				if s.reader.IsQueued() {
					outage = nil
				}
			case kind == stream.LimitExceeded:
				failure = s.rateExceeded()
			case kind == stream.WrongState, kind == stream.AlreadyExists:
				failure = s.another()
			case leaders.MayRetry(kind), kind == stream.NotFound:
				// Retry NotFound too, because the broker's or the gateway's metadata
				// may lag. If the shard is really gone, look ends the subscription.
				if outage == nil {
					s.c.WaitAgain(s.ctx) // each outage waits up to RequestTimeout for a leader
					outage = new(s.c.Leaders.Backoff(s.t.Stream.Id))
				}
				if !outage.Wait(s.c.Context(), m, kind) && s.ctx.Err() == nil {
					failure = s.c.Fail(err, operation.SubjectOf(s.t))
				}
			default:
				failure = s.c.Fail(err, operation.SubjectOf(s.t))
			}
		}
		if failure == nil && time.Since(w.Spoke) >= s.c.Config.SubscriptionBeat {
			s.speak(w)
		}
	}
	if failure != nil && s.ctx.Err() == nil {
		w.Write(transport.ExceptionFrame(failure))
	}
}

// isRecovered reports whether a recovery has freed offsets of the shard since the subscription began.
func (s *subscription) isRecovered() bool { return metadata.Era(s.t.Shard) != s.era }

func (s *subscription) isAuthorized() bool {
	consumer := permission.ResourceRef{Stream: address.Stream{Name: s.t.Stream.Name, Account: s.t.Account}, Consumer: s.consumer}
	return s.c.Reauthorize(consumer, s.t.Metadata) == nil
}

// look updates s.t from the current metadata. It returns an error if the
// stream, the consumer or the shard is gone.
func (s *subscription) look() (*metadata.View, *kinesis.Error) {
	m := s.c.Metacache.Load()
	if m == s.t.Metadata {
		return m, nil
	}
	v := m.Stream(s.t.Stream.Id)
	if v == nil || !s.stays(v) {
		return m, s.gone()
	}
	shard := v.Shard(s.t.Shard.Number)
	if !metadata.IsReadable(m.Cluster, v.Stream, shard) {
		return m, s.gone()
	}
	s.t.Metadata, s.t.Stream, s.t.Shard = m, v, shard
	return m, nil
}

// stays reports whether the consumer is still ACTIVE in v, and v is not being
// deleted.
func (s *subscription) stays(v *metadata.Stream) bool {
	return v.Status != pb.StreamStatus_STREAM_STATUS_DELETING &&
		v.Consumer(s.consumer).GetStatus() == pb.ConsumerStatus_CONSUMER_STATUS_ACTIVE
}

// gone returns the error for a stream, consumer or shard that no longer exists.
func (s *subscription) gone() *kinesis.Error {
	v := s.c.Metacache.Load().Stream(s.t.Stream.Id)
	if v == nil || v.Status == pb.StreamStatus_STREAM_STATUS_DELETING {
		return kinesis.StreamNotFound(s.t.Stream.Name, s.t.Account)
	}
	if !s.stays(v) {
		return kinesis.ConsumerNotFound(s.arn, s.t.Account)
	}
	return kinesis.ShardDoesNotExist(stream.ShardName(s.t.Shard.Number), s.t.Stream.Name, s.t.Account)
}

// heard takes a message from the leader.
func (s *subscription) heard(e *pb.TailEvent) {
	s.pending, s.ended = e, e.Ended
	s.tip = shardread.TipOf(e)
	// The time in a continuation number must not precede the arrival of the records before it, even if a clock has stepped back.
	// records.RefuseLost would take such a number for that of a lost record.
	s.second = max(s.second, s.c.Clock.NowMs()/1000, s.tip.LastArrivalMs/1000)
}

// speak writes an empty event, so that the client does not time out. The client has made no progress, so its lag does not fall.
func (s *subscription) speak(w *transport.EventWriter) {
	s.behind = max(s.behind, s.millisBehind(shardread.Page{Tip: s.tip, End: uint64(s.next)}))
	s.writeFrame(w, encodeFrame(0, &kinesis.SubscribeEvent{
		ContinuationSequenceNumber: s.continuation(s.next),
		MillisBehindLatest:         s.behind,
	}))
}

// millisBehind returns the lag after a page. The page's high watermark is outdated if a full link has delayed the leader's message.
func (s *subscription) millisBehind(p shardread.Page) int64 {
	return max(records.MillisBehind(s.c, p), s.reader.Delay().Milliseconds())
}

// awaitEnd waits until the metadata shows the shard as closed. The leader
// reports the end first, but only the metadata names the children.
func (s *subscription) awaitEnd(until time.Time) {
	ctx, cancel := context.WithDeadline(s.ctx, until)
	defer cancel()
	id, number := s.t.Stream.Id, s.t.Shard.Number
	m, err := s.c.Metacache.Await(ctx, func(m *metadata.View) bool {
		v := m.Stream(id)
		if v == nil || !s.stays(v) {
			return true
		}
		shard := v.Shard(number)
		return shard == nil || (shard.State != pb.ShardState_SHARD_STATE_OPEN && shard.State != pb.ShardState_SHARD_STATE_SEALING)
	})
	if err != nil {
		return
	}
	if v := m.Stream(id); v != nil && v.Shard(number) != nil {
		// The leader has reported the end, so any offsets between s.next and the final offset have no records.
		s.next = max(s.next, stream.Offset(v.Shard(number).FinalOffset))
	}
}

// finish writes the last event of a closed shard.
func (s *subscription) finish(w *transport.EventWriter) *kinesis.Error {
	children := records.ChildShards(s.t.Stream, s.t.Shard.Number)
	if children == nil { // the metadata lists no children to continue with
		return s.gone()
	}
	s.writeFrame(w, encodeFrame(0, &kinesis.SubscribeEvent{ChildShards: children}))
	return nil
}

// continuation returns the sequence number at which a client resumes from next.
// The number increases with time, even without new records, unless the shard is mirrored. It stays the same while
// the shard has no leader, so that records.StartOfReader can tell that it precedes a recovery.
func (s *subscription) continuation(next stream.Offset) string {
	if s.t.Shard.Mirrored {
		return s.before
	}
	return stream.ContinuationSequence(s.t.Shard.Number, metadata.CreatedSecond(s.t.Shard), next, s.second).String()
}

// receive returns the leader's next message, which should arrive by the time that the client's next event is due.
func (s *subscription) receive(due time.Time) (*pb.TailEvent, error) {
	return s.reader.Next(s.ctx, tails.Position{Offset: s.next, AtTip: s.atTip}, due)
}

// identity returns what the leader needs to apply the rules for subscriptions.
func (s *subscription) identity() *pb.Subscription {
	id := &pb.Subscription{Consumer: s.consumer.Name, ConsumerCreatedS: s.consumer.CreatedS, Id: bytes.Clone(s.c.ID[:])}
	if !s.began.IsZero() {
		id.Resumed, id.AgeMs = true, uint64(time.Since(s.began).Milliseconds())
	}
	return id
}
