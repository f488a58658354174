package shards

import (
	"context"
	"runtime"
	"sync"
	"time"

	"google.golang.org/grpc"

	"shardstream/internal/wait"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const (
	// maxFrameBatches limits the batches of one message. Gateways send far fewer.
	maxFrameBatches = 1 << 10
	// maxUnsent limits the results that wait for a gateway that does not read them.
	maxUnsent = 1 << 15
	// assumedTimeout stands for the deadlines of a frame's puts, which it does not carry. It is below the gateway's default.
	assumedTimeout = 8 * time.Second
)

// Appends serves the small puts of gateways, many in one message. Unlike Data.Append, it needs no
// goroutine for a put.
type Appends struct {
	pb.UnimplementedAppendsServer
	Data *Data
}

// exchange is the stream of one gateway.
type exchange struct {
	data *Data
	wake chan struct{} // capacity 1; has a value if a result was added

	mu      sync.Mutex
	open    int             // batches whose results are not taken yet
	results []*appendResult // complete, but not taken yet
}

// Exchange sends the results of a gateway's batches until the stream breaks. If the broker stops,
// Exchange refuses new batches, and returns when it has answered all others.
func (s Appends) Exchange(calls grpc.BidiStreamingServer[pb.AppendFrame, pb.ResultFrame]) error {
	if err := calls.Send(&pb.ResultFrame{}); err != nil {
		return err
	}
	x, broken := &exchange{data: s.Data, wake: make(chan struct{}, 1)}, make(chan error, 1)
	// Don't wait for this goroutine here, because Recv only ends when Exchange has returned.
	s.Data.Host.env.peers.running.Go(func() {
		var waiting sync.WaitGroup
		broken <- x.receive(calls, &waiting)
		waiting.Wait()
	})
	for stopped := s.Data.Stopped; ; {
		select {
		case err := <-broken:
			return err
		case <-stopped:
			stopped = nil
		case <-x.wake:
		}
		runtime.Gosched() // let other shards add results that can share this frame
		f, open := x.take()
		if len(f.Results) > 0 {
			if err := calls.Send(f); err != nil {
				return err
			}
		}
		if stopped == nil && open == 0 {
			return errStopping
		}
	}
}

// receive passes the batches of the stream to their leaders. Frames that must wait for the disk get
// a goroutine in waiting.
func (x *exchange) receive(calls grpc.BidiStreamingServer[pb.AppendFrame, pb.ResultFrame], waiting *sync.WaitGroup) error {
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
		switch {
		case x.stopping():
			x.submit(f, first, began, errStopping)
		case records.TryAdmit(size):
			x.submit(f, first, began, nil)
		default:
			// If frames waited for a busy disk one after the other, the last ones would be stored long
			// after their clients have given up.
			waiting.Go(func() {
				ctx, cancel := context.WithTimeout(calls.Context(), assumedTimeout)
				defer cancel()
				x.submit(f, first, began, records.Admit(ctx, size))
			})
		}
	}
}

func (x *exchange) stopping() bool {
	select {
	case <-x.data.Stopped:
		return true
	default:
		return false
	}
}

func (x *exchange) accept(batches int) error {
	const op = "broker.Exchange"
	x.mu.Lock()
	defer x.mu.Unlock()
	switch {
	case batches > maxFrameBatches:
		return stream.Errorf(stream.Invalid, op, "a message has %d batches", batches)
	case len(x.results) > maxUnsent:
		return stream.Errorf(stream.Unavailable, op, "the gateway does not read its results")
	}
	x.open += batches
	return nil
}

func (x *exchange) submit(f *pb.AppendFrame, first uint64, began time.Time, refusal error) {
	results := make([]appendResult, len(f.Batches))
	for i := range results {
		results[i].number = first + uint64(i)
	}
	x.data.submit(f.Batches, results, began, refusal, x.ended)
}

func (x *exchange) ended(r *appendResult) {
	x.mu.Lock()
	x.results = append(x.results, r)
	x.mu.Unlock()
	wait.Wake(x.wake)
}

// take returns the complete results, and the number of batches that have no result yet.
func (x *exchange) take() (f *pb.ResultFrame, open int) {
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
	return f, x.open
}
