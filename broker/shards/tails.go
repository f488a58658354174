package shards

import (
	"context"
	"runtime"
	"slices"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"shardstream/internal/membudget"
	"shardstream/internal/rpc"
	"shardstream/internal/wait"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// maxResponseBytes is about the most bytes of batches in one message of Tails.
const maxResponseBytes = 1 << 20

// A tailStream serves the readers of one gateway. Each reader has a goroutine, so a reader that waits for the disk,
// the archive or its rate limit delays no other. The events that are ready at the same time share a message.
type tailStream struct {
	data    *Data
	readers map[uint64]streamReader // only the goroutine of Tails uses it
	running sync.WaitGroup          // the goroutines of the readers
	wake    chan struct{}           // capacity 1; has a value if ready has grown

	mu    sync.Mutex
	ready []readyEvent // at most one for each credit
}

type streamReader struct {
	credits chan tailCredit // capacity 1
	cancel  context.CancelFunc
}

// A readyEvent is a reader's event or error that is not sent yet.
type readyEvent struct {
	reader uint64
	shard  stream.ShardID
	event  *pb.TailEvent
	err    error
	bytes  int // of the batches, including those of a referral
	hold   membudget.Hold
}

// Tails serves the readers of a gateway until the stream breaks or the broker stops.
func (s *Data) Tails(call grpc.BidiStreamingServer[pb.TailsRequest, pb.TailsResponse]) error {
	if err := call.Send(&pb.TailsResponse{}); err != nil {
		return err
	}
	x := &tailStream{data: s, readers: make(map[uint64]streamReader), wake: make(chan struct{}, 1)}
	defer x.close()
	ctx, cancel := context.WithCancelCause(call.Context())
	defer cancel(nil)
	requests := rpc.Requests(ctx, call, cancel)
	for {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-s.Stopped:
			return errStopping
		case request := <-requests:
			x.apply(ctx, request)
		case <-x.wake:
			runtime.Gosched() // let other readers add events that can share this message
			if err := x.send(call); err != nil {
				return err
			}
		}
	}
}

// close waits for the readers, whose context must have ended, and drops their events.
func (x *tailStream) close() {
	x.running.Wait()
	for i := range x.ready {
		x.ready[i].hold.Release()
	}
}

func (x *tailStream) apply(ctx context.Context, request *pb.TailsRequest) {
	for _, id := range request.Closed {
		if r, ok := x.readers[id]; ok {
			r.cancel()
			delete(x.readers, id)
		}
	}
	for _, credit := range request.Credits {
		if _, known := x.readers[credit.Reader]; !known && credit.Open != nil {
			x.open(ctx, credit.Reader, credit.Open)
		}
		select {
		case x.readers[credit.Reader].credits <- tailCredit{maxBytes: int(credit.MaxBytes), avoid: request.Avoid}:
		default: // the reader has failed
		}
	}
}

// open applies the rules for subscriptions before it returns, so that they see the gateway's requests in order.
func (x *tailStream) open(ctx context.Context, id uint64, req *pb.TailRequest) {
	t, err := x.data.openTail(req)
	if err != nil {
		x.add(readyEvent{reader: id, err: err})
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	credits := make(chan tailCredit, 1)
	x.readers[id] = streamReader{credits, cancel}
	x.running.Go(func() { x.follow(ctx, id, t, credits) })
}

// follow reads one event for each credit, until the reader fails, ends or is closed.
func (x *tailStream) follow(ctx context.Context, id uint64, t *tailReader, credits <-chan tailCredit) {
	defer t.close()
	for {
		var credit tailCredit
		select {
		case <-ctx.Done():
			return
		case credit = <-credits:
		}
		e, err := t.next(ctx, credit)
		if ctx.Err() != nil {
			return
		}
		isLast := err != nil || e.Ended
		batches, hold := t.takeEvent()
		x.add(readyEvent{reader: id, shard: t.shard, event: e, err: err, bytes: storedBytes(batches), hold: hold})
		if isLast {
			return
		}
	}
}

func (x *tailStream) add(e readyEvent) {
	x.mu.Lock()
	x.ready = append(x.ready, e)
	x.mu.Unlock()
	wait.Wake(x.wake)
}

// take removes the first ready events, as many as fit into one message.
func (x *tailStream) take() []readyEvent {
	x.mu.Lock()
	defer x.mu.Unlock()
	n := 0
	for bytes := 0; n < len(x.ready) && bytes < maxResponseBytes; n++ {
		bytes += x.ready[n].bytes
	}
	taken := x.ready[:n]
	x.ready = slices.Clone(x.ready[n:])
	if len(x.ready) > 0 {
		wait.Wake(x.wake)
	}
	return taken
}

// send sends the next message. Readers that get the same event share one delivery.
func (x *tailStream) send(call grpc.ServerStream) error {
	events := x.take()
	if len(events) == 0 {
		return nil
	}
	var holds membudget.Holds
	response := new(pb.TailsResponse)
	latest := make(map[stream.ShardID]*pb.TailDelivery, len(events))
	for _, e := range events {
		holds.Add(e.hold)
		d := latest[e.shard]
		switch {
		case e.err != nil:
			d = &pb.TailDelivery{Error: pb.ErrorKind(rpc.KindOf(e.err)), Detail: e.err.Error(), Reason: uint32(stream.ReasonOf(e.err))}
			response.Deliveries = append(response.Deliveries, d)
		case d == nil || !proto.Equal(d.Event, e.event):
			d = &pb.TailDelivery{Event: e.event}
			latest[e.shard] = d
			response.Deliveries = append(response.Deliveries, d)
		}
		d.Readers = append(d.Readers, e.reader)
	}
	return call.SendMsg(rpc.Held{Message: response, Release: holds.Release})
}

func (c inProcessData) Tails(ctx context.Context, _ ...grpc.CallOption) (grpc.BidiStreamingClient[pb.TailsRequest, pb.TailsResponse], error) {
	return rpc.Pipe(ctx, c.service.Tails), nil
}
