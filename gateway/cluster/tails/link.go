package tails

import (
	"context"
	"runtime"
	"sync"
	"time"

	"google.golang.org/grpc"

	"shardstream/internal/shardread"
	"shardstream/internal/wait"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

type tailsCall = grpc.BidiStreamingClient[pb.TailsRequest, pb.TailsResponse]

// A link is one Tails stream to a broker. It sends the credits of its cursors, and passes the events to them. It never
// waits for a cursor.
type link struct {
	client  *Client
	broker  *pb.Broker
	data    pb.DataClient
	lane    lane
	ctx     context.Context // ends when the stream breaks; the cause says why
	cancel  context.CancelCauseFunc
	wake    chan struct{}  // capacity 1; has a value if a request may be due
	running sync.WaitGroup // the sender, and the calls to followers

	liveness liveness

	mu         sync.Mutex
	cursors    map[uint64]*cursor
	lastID     uint64
	urgent     map[*cursor]struct{} // cursors whose credit is not sent yet
	paced      map[*cursor]struct{} // the same, for credits that wait for the end of the interval
	pacedSince time.Time            // when the oldest of them was queued
	closed     []uint64             // cursors that the broker still has
}

func newLink(c *Client, broker *pb.Broker, data pb.DataClient, lane lane) *link {
	l := &link{
		client: c, broker: broker, data: data, lane: lane, wake: make(chan struct{}, 1),
		cursors: make(map[uint64]*cursor), urgent: make(map[*cursor]struct{}), paced: make(map[*cursor]struct{}),
	}
	l.ctx, l.cancel = context.WithCancelCause(context.Background())
	return l
}

// run serves the stream until it breaks, and then ends all cursors.
func (l *link) run() {
	call, err := l.connect()
	if err == nil {
		l.running.Go(func() { l.send(call) })
		err = l.receive(call)
	}
	l.cancel(err)
	l.mu.Lock()
	for _, u := range l.cursors {
		u.cancel(context.Cause(l.ctx))
	}
	l.mu.Unlock()
	l.running.Wait()
}

func (l *link) connect() (tailsCall, error) {
	call, err := l.data.Tails(l.ctx, l.lane.connection())
	if err == nil {
		l.liveness.watch(call)
		_, err = call.Recv() // the first message confirms that the broker has accepted the stream
	}
	return call, err
}

func (l *link) add(u *cursor) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lastID++
	u.id = l.lastID
	l.cursors[u.id] = u
	if l.ctx.Err() != nil {
		u.cancel(context.Cause(l.ctx))
	}
}

func (l *link) remove(u *cursor) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.cursors, u.id)
	delete(l.urgent, u)
	delete(l.paced, u)
	u.credit.hold.Release()
	if u.request == nil {
		l.closed = append(l.closed, u.id)
		wait.Wake(l.wake)
	}
}

func (l *link) queue(u *cursor, c credit) {
	l.mu.Lock()
	defer l.mu.Unlock()
	u.credit = c
	if !c.paced {
		l.urgent[u] = struct{}{}
		wait.Wake(l.wake)
		return
	}
	if len(l.paced) == 0 {
		l.pacedSince = time.Now()
		wait.Wake(l.wake)
	}
	l.paced[u] = struct{}{}
}

// send sends the credits when they are due. If it fails, receive returns the reason.
func (l *link) send(call tailsCall) {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		select {
		case <-l.ctx.Done():
			return
		case <-l.wake:
			runtime.Gosched() // let other readers add credits that can share this message
		case <-timer.C:
		}
		request, pause := l.take()
		if pause > 0 {
			timer.Reset(pause)
		}
		if len(request.Credits)+len(request.Closed) == 0 {
			continue
		}
		if zoneReads := l.client.leaders.ZoneReads; zoneReads != nil {
			request.Avoid = zoneReads.Avoided()
		}
		if call.Send(request) != nil {
			return
		}
	}
}

// take returns what is due now, and the time until the remaining credits are due.
func (l *link) take() (request *pb.TailsRequest, pause time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	request = &pb.TailsRequest{Closed: l.closed}
	l.closed = nil
	addAll := func(queue map[*cursor]struct{}) {
		for u := range queue {
			request.Credits = append(request.Credits, &pb.TailCredit{Reader: u.id, Open: u.request, MaxBytes: uint32(u.credit.maxBytes)})
			u.request, u.credited = nil, true
		}
		clear(queue)
	}
	addAll(l.urgent)
	if len(l.paced) > 0 {
		pause = l.client.interval - time.Since(l.pacedSince)
	}
	if pause <= 0 {
		addAll(l.paced)
	}
	return request, pause
}

// receive passes events to their cursors until the stream breaks.
func (l *link) receive(call tailsCall) error {
	for {
		response, err := call.Recv()
		if err != nil {
			return err
		}
		l.liveness.noteMessage()
		deliveries, err := l.accept(response)
		if err != nil {
			return err
		}
		l.deliver(deliveries)
	}
}

// A delivery is an event, and the cursors that have memory for it.
type delivery struct {
	event   *pb.TailEvent
	cursors []*cursor
}

// post never blocks, because each cursor had a credit.
func (d delivery) post() {
	for _, u := range d.cursors {
		u.events <- d.event
	}
}

// accept charges the events of a message to their cursors. A cursor without memory learns only the size of its event.
func (l *link) accept(response *pb.TailsResponse) ([]delivery, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	deliveries := make([]delivery, 0, len(response.Deliveries))
	for _, d := range response.Deliveries {
		var accepted []*cursor
		for _, id := range d.Readers {
			u := l.cursors[id]
			if u == nil {
				continue // it is closed
			}
			if !u.credited {
				return nil, stream.Errorf(stream.Internal, "tails", "broker %s has sent an event without a credit", l.broker.NodeId)
			}
			u.credited = false
			switch e := d.Event; {
			case e == nil:
				u.fail(shardread.LeaderError(d.Error, d.Detail, d.Reason))
			case u.chargeLocked(shardread.EventBytes(e)):
				accepted = append(accepted, u)
			default:
				u.events <- withoutRecords(e)
			}
		}
		if len(accepted) > 0 {
			deliveries = append(deliveries, delivery{d.Event, accepted})
		}
	}
	return deliveries, nil
}

func withoutRecords(e *pb.TailEvent) *pb.TailEvent {
	return &pb.TailEvent{
		LogStart: e.LogStart, HighWatermark: e.HighWatermark, LastArrivalMs: e.LastArrivalMs, Settling: e.Settling,
		NeedsBytes: uint32(shardread.EventBytes(e)),
	}
}

// deliver posts the events of a message. Live events with referrals first get their batches, with one call per follower.
// Replays resolve their own referrals, so that their disk reads run in parallel.
func (l *link) deliver(deliveries []delivery) {
	byFollower := make(map[string][]delivery)
	for _, d := range deliveries {
		if r := d.event.Referral; r != nil && l.lane != replayLane {
			byFollower[r.NodeId] = append(byFollower[r.NodeId], d)
		} else {
			d.post()
		}
	}
	for node, referred := range byFollower {
		l.running.Go(func() { l.resolve(node, referred) })
	}
}

func (l *link) resolve(node string, deliveries []delivery) {
	referrals := make([]*pb.Referral, len(deliveries))
	for i, d := range deliveries {
		referrals[i] = d.event.Referral
	}
	for i, batches := range l.client.leaders.ZoneReads.FetchRecent(l.ctx, node, referrals) {
		if e := deliveries[i].event; batches != nil {
			e.Batches, e.Referral = append(batches, e.Batches...), nil
		}
		deliveries[i].post()
	}
}
