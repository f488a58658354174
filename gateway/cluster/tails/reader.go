package tails

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"shardstream/internal/membudget"
	"shardstream/internal/shardread"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Grace is how long a leader's event may be overdue.
const Grace = 500 * time.Millisecond

// ErrNotYet means that a reader is still waiting for memory or for its leader. It loses nothing, and the caller may call again.
var ErrNotYet = stream.Errorf(stream.Timeout, "gateway.subscription", "the next event is not ready yet")

// These are the sizes of credits. Memory is ample while half of the budget is free.
const (
	liveBytes   = 64 << 10  // for a live reader while memory is ample; otherwise it gets freeBytes
	bulkBytes   = 1 << 20   // the same, in bulkLane
	replayBytes = 256 << 10 // for a replay while memory is ample
	scarceBytes = 64 << 10  // for a replay otherwise
)

// ReaderConfig describes a reader.
type ReaderConfig struct {
	Shard      stream.ShardID
	Owner      string        // whose share of the memory the events take
	Stream     string        // which part of that share
	Part       string        // which part of the stream's part
	MaxSilence time.Duration // after which the leader sends an empty event; 0 for never
	// OnDemand turns reading ahead off, so that the reader holds no memory between Release and the next call of Next.
	OnDemand bool
	// Subscription identifies the reader each time it connects to a leader. It is nil unless the reader is a consumer.
	Subscription func() *pb.Subscription
	// Stays reports whether the reader may continue with a changed stream. Otherwise Next fails with leaders.ErrMoved.
	Stays func(*metadata.Stream) bool
}

// Position is where a reader's caller is in its shard.
type Position struct {
	Offset stream.Offset // of the next record
	AtTip  bool          // the previous records were recent
}

// A Reader gets the events of one shard, and accounts for their memory. It is not safe for concurrent use.
//
// A live reader reserves nothing while it waits, and pays for an event when that arrives. If the budget then lacks room, the
// event is dropped and read again later. A replay knows that the leader has records, so it reserves their memory first.
type Reader struct {
	client       *Client
	cfg          ReaderConfig
	tip, backlog membudget.Share
	timer        *time.Timer
	pace         pace

	cursor     *cursor        // nil while disconnected
	credited   bool           // the cursor has a credit
	waitBegan  time.Time      // when Next began to wait for the credit's event; zero until then
	delay      time.Duration  // see Delay
	held       membudget.Hold // for the last event
	started    bool           // an event has shown the caller how far behind it is
	endedEarly bool           // the leader had more records than the last event
	lacksRoom  bool           // the next batch did not fit, so the cursor has ended
	batchBytes int            // the least credit with which the next batch is likely to fit
	bulkUntil  time.Time      // the first event after this time ends the stay in bulkLane; zero outside of it
}

// NewReader returns a reader that connects at the first call of Next. The caller must call Close.
func (c *Client) NewReader(cfg ReaderConfig) *Reader {
	return &Reader{
		client: c, cfg: cfg, timer: time.NewTimer(time.Hour), pace: pace{interval: c.interval},
		tip:     c.memory.ForReader(cfg.Owner, true).Part(cfg.Stream).Part(cfg.Part),
		backlog: c.memory.ForReader(cfg.Owner, false).Part(cfg.Stream).Part(cfg.Part),
	}
}

// Close ends the subscription at the leader, and releases the reader's memory.
func (r *Reader) Close() {
	r.disconnect()
	r.held.Release()
	r.timer.Stop()
}

func (r *Reader) disconnect() {
	if r.cursor != nil {
		r.cursor.close()
	}
	r.cursor, r.credited, r.waitBegan = nil, false, time.Time{}
}

// Next returns the next event, which the caller must not change. The caller must have finished with all records of the
// previous event, and must pass the same ctx each time. After an error, the next call continues at its position.
//
// Next returns ErrNotYet if it has no event by Grace after due. It fails with Kind Timeout if nothing has arrived from
// the leader for too long, neither for this reader nor for another.
func (r *Reader) Next(ctx context.Context, at Position, due time.Time) (*pb.TailEvent, error) {
	r.held.Release()
	if !r.credited {
		if err := r.grant(ctx, at, due); err != nil {
			return nil, err
		}
	}
	e, err := r.receive(at, due)
	if err != nil && err != ErrNotYet {
		r.disconnect()
		r.held.Release()
	}
	return e, err
}

func (r *Reader) isReplay(at Position) bool { return r.started && !at.AtTip }

func (r *Reader) lane(at Position) lane {
	switch {
	case r.isReplay(at):
		return replayLane
	case !r.bulkUntil.IsZero():
		return bulkLane
	}
	return liveLane
}

// nextCredit returns the credit for the next event, and whether its memory must be reserved before it is sent.
func (r *Reader) nextCredit(at Position) (c credit, reserves bool) {
	c.share = r.backlog
	if at.AtTip {
		c.share = r.tip
	}
	reserves = r.lacksRoom || r.isReplay(at)
	switch isAmple := r.hasAmple(c.share); {
	case reserves && !r.started: // the first batch did not fit; its age will show whether the reader is a replay
		c.maxBytes = r.batchBytes
	case reserves && isAmple:
		c.maxBytes = max(replayBytes, r.batchBytes)
	case reserves:
		c.maxBytes = max(scarceBytes, r.batchBytes)
	case isAmple && r.lane(at) == bulkLane:
		c.maxBytes = bulkBytes
	case isAmple && r.started: // before its first event, the reader may be one of thousands of replays
		c.maxBytes = liveBytes
	default:
		c.maxBytes = freeBytes
	}
	return c, reserves
}

func (r *Reader) hasAmple(share membudget.Share) bool { return share.Has(r.client.memory.Size / 2) }

// grant asks for the next event, with a new cursor if necessary. The old cursor stays open during the wait for memory,
// because it keeps the subscription registered.
func (r *Reader) grant(ctx context.Context, at Position, due time.Time) error {
	c, reserves := r.nextCredit(at)
	if reserves {
		waiting, cancel := context.WithDeadline(ctx, due)
		defer cancel()
		if c.hold.Set(waiting, c.share, r.memoryFor(c)) != nil {
			return ErrNotYet
		}
	}
	if r.canContinue(at) {
		c.paced = r.pace.isBusy() && !r.endedEarly && !reserves
	} else if err := r.connect(ctx, at); err != nil {
		c.hold.Release()
		return err
	}
	r.cursor.grant(c)
	r.credited = true
	return nil
}

func (r *Reader) memoryFor(c credit) int64 {
	if r.cursor == nil {
		return int64(c.maxBytes) // the arrival of the event corrects this
	}
	return int64(r.cursor.copies * c.maxBytes)
}

func (r *Reader) canContinue(at Position) bool {
	return r.cursor != nil && !r.lacksRoom && r.cursor.link.lane == r.lane(at)
}

func (r *Reader) connect(ctx context.Context, at Position) (err error) {
	r.disconnect()
	shard := &pb.ShardRef{StreamId: uint64(r.cfg.Shard.Stream), Shard: r.cfg.Shard.Number}
	request := &pb.TailRequest{Shard: shard, Offset: uint64(at.Offset), MaxSilenceMs: uint32(r.cfg.MaxSilence.Milliseconds())}
	if r.cfg.Subscription != nil {
		request.Subscription = r.cfg.Subscription()
	}
	r.cursor, err = r.client.open(ctx, request, r.cfg.Stays, r.lane(at))
	return err
}

func (r *Reader) receive(at Position, due time.Time) (*pb.TailEvent, error) {
	e, err := r.await(due)
	if err != nil {
		return nil, err
	}
	r.held, r.credited = r.cursor.takeHold(), false
	r.noteSize(e)
	if !r.endedEarly && shardread.EventBytes(e) > 0 {
		r.pace.count()
	}
	r.readAhead(at)
	if e.Referral != nil {
		return r.resolve(e, due)
	}
	return e, nil
}

// noteSize records what an event implies for the next credit and its lane.
func (r *Reader) noteSize(e *pb.TailEvent) {
	bytes := shardread.EventBytes(e)
	r.endedEarly, r.lacksRoom = shardread.EndsEarly(e), e.NeedsBytes > 0
	isFull := r.started && r.endedEarly // compressed batches can fill a credit with few stored bytes
	if bytes > 0 || !r.lacksRoom {      // an event with only NeedsBytes does not show the lag
		r.started = true
	}
	// batchBytes rises when a batch has not fitted, and falls again with smaller events.
	if r.lacksRoom {
		r.batchBytes = withMargin(int(e.NeedsBytes))
	} else if bytes > 0 {
		r.batchBytes = min(r.batchBytes, withMargin(bytes))
	}
	if now := time.Now(); r.lacksRoom || isFull || bytes > bulkEventBytes {
		r.bulkUntil = now.Add(bulkPeriod)
	} else if now.After(r.bulkUntil) {
		r.bulkUntil = time.Time{}
	}
}

// await waits for the event of the last credit, until Grace after due. It then returns ErrNotYet, or errSilent if the leader
// counts as unresponsive.
//
// The leader has MaxSilence from waitBegan on, even if the wait for memory has used up the caller's time. After that, the cursor
// still stays as long as the link receives bytes, because a new cursor would start at the back of the leader's queue.
func (r *Reader) await(due time.Time) (*pb.TailEvent, error) {
	if r.waitBegan.IsZero() {
		r.waitBegan, r.delay = time.Now(), 0
	}
	r.timer.Reset(time.Until(due) + Grace)
	e, err := r.cursor.receive(r.timer.C)
	if err != errSilent {
		r.waitBegan = time.Time{}
		return e, err
	}
	overdue := time.Since(r.waitBegan) - r.cfg.MaxSilence
	// The caller's due time is usually MaxSilence after a moment just before waitBegan. So when the timer fires, overdue is a
	// little less than Grace, and a comparison with Grace would miss an unresponsive leader.
	if overdue > Grace/2 {
		if !r.IsQueued() {
			return nil, errSilent
		}
		r.delay = overdue
	}
	return nil, ErrNotYet
}

// IsQueued reports whether the reader waits for an event while other data arrives from its leader.
func (r *Reader) IsQueued() bool {
	if r.waitBegan.IsZero() {
		return false
	}
	received := r.cursor.link.liveness.lastReceived()
	return received.After(r.waitBegan) && time.Since(received) < r.cfg.MaxSilence+Grace
}

// Delay returns the least time for which a full link has delayed the event that Next last returned or waited for. The
// caller is at least that far behind.
func (r *Reader) Delay() time.Duration { return r.delay }

// StarvesOthers reports whether the last event holds memory for which a consumer without any is waiting.
func (r *Reader) StarvesOthers() bool { return r.held.StarvesOthers() }

// withMargin adds a quarter to the size of a batch, so that a slightly larger batch still fits into the credit.
func withMargin(bytes int) int { return bytes + bytes/4 }

// readAhead lets the leader send the next event of a backlog while the caller works on this one.
func (r *Reader) readAhead(at Position) {
	if r.cfg.OnDemand || !r.endedEarly || !r.canContinue(at) {
		return
	}
	c, reserves := r.nextCredit(at)
	if r.hasAmple(c.share) && (!reserves || c.hold.TrySet(c.share, r.memoryFor(c))) {
		r.cursor.grant(c)
		r.credited = true
	}
}

// resolve returns a copy of an event, with the batches of its referral.
func (r *Reader) resolve(e *pb.TailEvent, due time.Time) (*pb.TailEvent, error) {
	ctx, cancel := context.WithTimeout(r.cursor.ctx, max(time.Until(due), 0)+Grace)
	defer cancel()
	l := r.cursor.link
	batches, err := r.client.leaders.ZoneReads.Resolve(ctx, l.data, e.Referral, []grpc.CallOption{l.lane.connection()})
	if err != nil {
		return nil, err
	}
	e = proto.CloneOf(e)
	e.Batches, e.Referral = append(batches, e.Batches...), nil
	return e, nil
}
