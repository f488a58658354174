package shards

import (
	"context"
	"runtime"
	"sync"

	"google.golang.org/grpc"

	"shardstream/internal/rpc"
	pb "shardstream/proto/shardstream/v1"
)

// A tailStream serves the readers of one gateway. Each reader has a goroutine, so a reader that waits for the disk,
// the archive or its rate limit delays no other. The events that are ready at the same time share a message.
type tailStream struct {
	data    *Data
	readers map[uint64]streamReader // only the goroutine of receive uses it
	running sync.WaitGroup          // that goroutine, and those of the readers
	ready   *tailQueue
}

type streamReader struct {
	credits chan tailCredit // capacity 1
	cancel  context.CancelFunc
}

// Tails serves the readers of a gateway until the stream breaks or the broker stops.
func (s *Data) Tails(call grpc.BidiStreamingServer[pb.TailsRequest, pb.TailsResponse]) error {
	if err := call.Send(&pb.TailsResponse{}); err != nil {
		return err
	}
	x := &tailStream{data: s, readers: make(map[uint64]streamReader), ready: newTailQueue()}
	defer x.close()
	ctx, cancel := context.WithCancelCause(call.Context())
	defer cancel(nil)
	requests := rpc.Requests(ctx, call, cancel)
	x.running.Go(func() { x.receive(ctx, requests) })
	for {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-s.Stopped:
			return errStopping
		case <-x.ready.wake:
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
	x.ready.drop(func(uint64) bool { return true })
}

// receive applies the gateway's requests. It has its own goroutine, because send blocks while the link is full.
func (x *tailStream) receive(ctx context.Context, requests <-chan *pb.TailsRequest) {
	for {
		select {
		case <-ctx.Done():
			return
		case request := <-requests:
			x.apply(ctx, request)
		}
	}
}

func (x *tailStream) apply(ctx context.Context, request *pb.TailsRequest) {
	closed := make(map[uint64]bool, len(request.Closed))
	for _, id := range request.Closed {
		closed[id] = true
		if r, ok := x.readers[id]; ok {
			r.cancel()
			delete(x.readers, id)
		}
	}
	if len(closed) > 0 {
		x.ready.drop(func(id uint64) bool { return closed[id] })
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
		x.ready.add(ctx, readyEvent{reader: id, err: err})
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
		x.ready.add(ctx, readyEvent{reader: id, shard: t.shard, event: e, err: err, bytes: storedBytes(batches), hold: hold})
		if isLast {
			return
		}
	}
}

// send sends the next message, if any event is ready.
func (x *tailStream) send(call grpc.ServerStream) error {
	deliveries := x.ready.take()
	if len(deliveries) == 0 {
		return nil
	}
	return call.SendMsg(tailsMessage(deliveries))
}

func (c inProcessData) Tails(ctx context.Context, _ ...grpc.CallOption) (grpc.BidiStreamingClient[pb.TailsRequest, pb.TailsResponse], error) {
	return rpc.Pipe(ctx, c.service.Tails), nil
}
