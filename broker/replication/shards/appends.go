package shards

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"shardstream/internal/wait"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const (
	// assumedTimeout is how long the puts of a frame, which is one message of the stream, may wait for a busy disk. A frame
	// does not carry their deadlines, so this value is below the gateway's default timeout.
	assumedTimeout = 8 * time.Second
	// leaseFrameBytes is the size from which a message takes no more results of lease calls, which can contain items.
	leaseFrameBytes = 1 << 20
)

// Appends serves the small puts and lease writes of gateways, many in one message. Unlike Data, it
// needs no goroutine for a call.
type Appends struct {
	pb.UnimplementedAppendsServer
	Data *Data
}

// Exchange serves a gateway's stream of batches.
func (s Appends) Exchange(calls grpc.BidiStreamingServer[pb.AppendFrame, pb.ResultFrame]) error {
	receive := func(x *exchange[*appendResult], waiting *sync.WaitGroup) error {
		f, err := calls.Recv()
		if err != nil {
			return err
		}
		first, err := x.accept(len(f.Batches))
		if err != nil {
			return err
		}
		records := s.Data.Host.records
		size, began := sizeOf(f.Batches), time.Now()
		submit := func(refusal error) {
			results := make([]appendResult, len(f.Batches))
			for i := range results {
				results[i].number = first + uint64(i)
			}
			s.Data.submit(f.Batches, results, began, refusal, x.ended)
		}
		switch {
		case wait.IsClosed(s.Data.Stopped):
			submit(errStopping)
		case records.TryAdmit(size):
			submit(nil)
		default:
			// If frames waited for a busy disk one after the other, the last ones would be stored long
			// after their clients have given up.
			waiting.Go(func() {
				ctx, cancel := context.WithTimeout(calls.Context(), assumedTimeout)
				defer cancel()
				submit(records.Admit(ctx, size))
			})
		}
		return nil
	}
	return serveExchange(s.Data, receive, func(results []*appendResult) error {
		f := &pb.ResultFrame{Numbers: make([]uint64, len(results)), Results: make([]*pb.AppendResult, len(results))}
		for i, r := range results {
			f.Numbers[i], f.Results[i] = r.number, &r.AppendResult
			r.count()
		}
		return calls.Send(f)
	})
}

type leaseResult struct {
	number   uint64
	response *pb.LeaseResponse
}

// Leases serves a gateway's stream of lease calls.
func (s Appends) Leases(calls grpc.BidiStreamingServer[pb.LeaseFrame, pb.LeaseResultFrame]) error {
	receive := func(x *exchange[leaseResult], _ *sync.WaitGroup) error {
		f, err := calls.Recv()
		if err != nil {
			return err
		}
		first, err := x.accept(len(f.Requests))
		if err != nil {
			return err
		}
		for i, encoded := range f.Requests {
			done := func(response *pb.LeaseResponse) { x.ended(leaseResult{first + uint64(i), response}) }
			request := new(pb.LeaseRequest)
			if err := proto.Unmarshal(encoded, request); err != nil {
				done(&pb.LeaseResponse{Error: pb.ErrorKind(stream.Invalid), Detail: err.Error(), NoEffect: true})
				continue
			}
			s.Data.Leases.Submit(calls.Context(), request, len(encoded), done)
		}
		return nil
	}
	return serveExchange(s.Data, receive, func(results []leaseResult) error {
		f, size := &pb.LeaseResultFrame{}, 0
		for _, r := range results {
			if size >= leaseFrameBytes {
				if err := calls.Send(f); err != nil {
					return err
				}
				f, size = &pb.LeaseResultFrame{}, 0
			}
			f.Numbers, f.Results = append(f.Numbers, r.number), append(f.Results, r.response)
			size += proto.Size(r.response)
		}
		return calls.Send(f)
	})
}
