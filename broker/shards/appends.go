package shards

import (
	"context"
	"runtime"
	"sync"
	"time"

	"google.golang.org/grpc"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// maxUnsent limits the results that wait for a gateway that does not read them.
const maxUnsent = 1 << 15

// Appends serves the small puts of gateways, many in one message. Unlike Data.Append, it needs no
// goroutine for a put.
type Appends struct {
	pb.UnimplementedAppendsServer
	Data *Data
}

// exchange is the stream of one gateway.
type exchange struct {
	data *Data
	wake chan struct{} // capacity 1; has a value if the fields below have changed

	mu      sync.Mutex
	open    int             // batches whose results are not taken yet
	results []*appendResult // ended, but not taken yet
	end     error           // once it is set, the exchange accepts no batches
}

// Exchange sends the results of a gateway's batches until the stream breaks. If the broker stops,
// Exchange first answers the batches that it has accepted.
func (s Appends) Exchange(calls grpc.BidiStreamingServer[pb.AppendFrame, pb.ResultFrame]) error {
	if err := calls.Send(&pb.ResultFrame{}); err != nil {
		return err
	}
	x := &exchange{data: s.Data, wake: make(chan struct{}, 1)}
	// Don't wait for this goroutine here, because Recv only ends when Exchange has returned.
	s.Data.Host.env.peers.running.Go(func() { x.refuse(x.receive(calls)) })
	for stopped := s.Data.Stopped; ; {
		select {
		case <-calls.Context().Done():
			return calls.Context().Err()
		case <-stopped:
			stopped = nil
			x.refuse(stream.Errorf(stream.Unavailable, "broker.Exchange", "the broker is stopping"))
		case <-x.wake:
		}
		runtime.Gosched() // let other shards add results that can share this frame
		f, end := x.take()
		if len(f.Results) > 0 {
			if err := calls.Send(f); err != nil {
				return err
			}
		}
		if end != nil {
			return end
		}
	}
}

// receive passes the batches of the stream to their leaders.
func (x *exchange) receive(calls grpc.BidiStreamingServer[pb.AppendFrame, pb.ResultFrame]) error {
	var waiting sync.WaitGroup
	defer waiting.Wait()
	records, next := x.data.Host.records, uint64(0)
	for {
		f, err := calls.Recv()
		if err != nil {
			return err
		}
		if err := x.accept(len(f.Batches)); err != nil {
			return err
		}
		first, size, began := next, sizeOf(f.Batches), time.Now()
		next += uint64(len(f.Batches))
		if records.TryAdmit(size) {
			x.submit(f, first, began, nil)
			continue
		}
		// If frames waited for a busy disk one after the other, the last ones would be stored long
		// after their clients have given up. Admit returns within a second.
		waiting.Go(func() { x.submit(f, first, began, records.Admit(context.Background(), size)) })
	}
}

func (x *exchange) submit(f *pb.AppendFrame, first uint64, began time.Time, refusal error) {
	ended := x.ended
	for i, b := range f.Batches {
		x.data.submit(b, refusal, &appendResult{number: first + uint64(i), began: began}, ended)
	}
}

func (x *exchange) accept(batches int) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.end != nil {
		return x.end
	}
	if len(x.results) > maxUnsent {
		return stream.Errorf(stream.Unavailable, "broker.Exchange", "the gateway does not read its results")
	}
	x.open += batches
	return nil
}

// refuse makes the exchange end as soon as it has answered the accepted batches.
func (x *exchange) refuse(why error) {
	x.mu.Lock()
	if x.end == nil {
		x.end = why
	}
	x.mu.Unlock()
	wake(x.wake)
}

func (x *exchange) ended(r *appendResult) {
	x.mu.Lock()
	x.results = append(x.results, r)
	x.mu.Unlock()
	wake(x.wake)
}

// take returns the results that have ended. If no other results will follow, it also returns why.
func (x *exchange) take() (f *pb.ResultFrame, end error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	f = &pb.ResultFrame{Numbers: make([]uint64, len(x.results)), Results: make([]*pb.AppendResult, len(x.results))}
	for i, r := range x.results {
		f.Numbers[i], f.Results[i] = r.number, &r.AppendResult
		r.count()
	}
	x.open -= len(x.results)
	clear(x.results)
	x.results = x.results[:0]
	if x.open > 0 {
		return f, nil
	}
	return f, x.end
}
