package tails

import (
	"context"
	"sync"

	"google.golang.org/grpc"

	"shardstream/internal/membudget"
	"shardstream/internal/rpc"
	pb "shardstream/proto/shardstream/v1"
)

// An olderBroker serves Tails for a broker of a release up to 1.2.0, with a Tail call for each reader. Unless the call's
// window is reserved, release 1.2.0 sends at most the bytes of the first credit, and then asks the reader to reconnect. Earlier
// releases stop only at the window.
type olderBroker struct {
	data   pb.DataClient
	lane   grpc.CallOption
	memory *membudget.Budget
}

type olderReader struct {
	credits chan struct{} // capacity 1
	cancel  context.CancelFunc
}

func (b olderBroker) tails(call grpc.BidiStreamingServer[pb.TailsRequest, pb.TailsResponse]) error {
	var running sync.WaitGroup
	defer running.Wait()
	readers := make(map[uint64]olderReader)
	for {
		request, err := call.Recv()
		if err != nil {
			return err // a pipe fails only when its context ends, which also ends the readers
		}
		for _, id := range request.Closed {
			readers[id].cancel()
			delete(readers, id)
		}
		for _, c := range request.Credits {
			if in := c.Open; in != nil {
				in.MaxEventBytes, in.MaxTotalBytes, in.Avoid = c.MaxBytes, c.MaxBytes, request.Avoid
				ctx, cancel := context.WithCancel(call.Context())
				credits := make(chan struct{}, 1)
				readers[c.Reader] = olderReader{credits, cancel}
				running.Go(func() { b.follow(ctx, c.Reader, in, credits, call.Send) })
			}
			readers[c.Reader].credits <- struct{}{}
		}
	}
}

// follow sends one event of a Tail call for each credit.
func (b olderBroker) follow(ctx context.Context, id uint64, in *pb.TailRequest, credits <-chan struct{}, send func(*pb.TailsResponse) error) {
	// Events can wait in the call's window. Once such windows take half of the budget, readers send small credits.
	var window membudget.Hold
	defer window.Release()
	if in.MaxTotalBytes > freeBytes && b.memory.Has(b.memory.Size/2) {
		if window.TrySet(b.memory.Share, rpc.TailWindow) {
			in.MaxTotalBytes = 0
		}
	}
	events, err := b.data.Tail(ctx, in, b.lane)
	for {
		select {
		case <-ctx.Done():
			return
		case <-credits:
		}
		d := &pb.TailDelivery{Readers: []uint64{id}}
		if err == nil {
			d.Event, err = events.Recv()
		}
		if err != nil {
			d.Error, d.Detail, d.Reason = pb.ErrorKind(rpc.KindOf(err)), err.Error(), uint32(rpc.ReasonOf(err))
		}
		if send(&pb.TailsResponse{Deliveries: []*pb.TailDelivery{d}}) != nil {
			return
		}
	}
}
