// Package tailtest presents each reader of a Tails stream as a function, for tests that play a gateway or a shard leader.
package tailtest

import (
	"context"
	"io"
	"sync"

	"shardstream/internal/rpc"
	"shardstream/internal/shardread"
	pb "shardstream/proto/shardstream/v1"
)

// A Reader returns the event for one credit.
type Reader func(maxBytes uint32) (*pb.TailEvent, error)

// Open returns the only reader of a new Tails stream, which ends with ctx. After the shard's end, the reader returns io.EOF.
func Open(ctx context.Context, data pb.DataClient, request *pb.TailRequest) (Reader, error) {
	call, err := data.Tails(ctx)
	if err != nil {
		return nil, err
	}
	if _, err := call.Recv(); err != nil {
		return nil, err
	}
	ended := false
	return func(maxBytes uint32) (*pb.TailEvent, error) {
		if ended {
			return nil, io.EOF
		}
		_ = call.Send(&pb.TailsRequest{Credits: []*pb.TailCredit{{Reader: 1, Open: request, MaxBytes: maxBytes}}}) // Recv has the error
		request = nil
		response, err := call.Recv()
		if err != nil {
			return nil, err
		}
		d := response.Deliveries[0]
		if d.Event == nil {
			return nil, shardread.LeaderError(d.Error, d.Detail, d.Reason)
		}
		ended = d.Event.Ended
		return d.Event, nil
	}, nil
}

// An Opener returns the reader for a request. ctx ends when the caller closes the reader, or the reader has had its last event.
type Opener func(ctx context.Context, request *pb.TailRequest) (Reader, error)

type servedReader struct {
	credits chan uint32 // capacity 1
	cancel  context.CancelFunc
}

// Serve handles a Tails stream until it breaks.
func (open Opener) Serve(call pb.Data_TailsServer) error {
	var sending sync.Mutex
	send := func(deliveries ...*pb.TailDelivery) {
		sending.Lock()
		defer sending.Unlock()
		_ = call.Send(&pb.TailsResponse{Deliveries: deliveries}) // Recv has the error
	}
	send()

	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancelAll := context.WithCancel(call.Context())
	defer cancelAll()
	readers := make(map[uint64]servedReader)
	for {
		request, err := call.Recv()
		if err != nil {
			return err
		}
		for _, id := range request.Closed {
			readers[id].cancel()
			delete(readers, id)
		}
		for _, c := range request.Credits {
			if c.Open != nil {
				ctx, cancel := context.WithCancel(ctx)
				r := servedReader{make(chan uint32, 1), cancel}
				readers[c.Reader] = r
				running.Go(func() { open.follow(ctx, r, c, send) })
			}
			readers[c.Reader].credits <- c.MaxBytes
		}
	}
}

// follow opens the reader of a first credit, and sends one event for each credit.
func (open Opener) follow(ctx context.Context, r servedReader, first *pb.TailCredit, send func(...*pb.TailDelivery)) {
	defer r.cancel()
	next, err := open(ctx, first.Open)
	for {
		d := &pb.TailDelivery{Readers: []uint64{first.Reader}}
		select {
		case <-ctx.Done():
			return
		case maxBytes := <-r.credits:
			if err == nil {
				d.Event, err = next(maxBytes)
			}
		}
		if err != nil {
			d.Error, d.Detail, d.Reason = pb.ErrorKind(rpc.KindOf(err)), err.Error(), uint32(rpc.ReasonOf(err))
		}
		isLast := err != nil || d.Event.Ended
		send(d)
		if isLast {
			return
		}
	}
}
