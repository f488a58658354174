package brokers

import (
	"container/list"
	"context"
	"runtime"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"shardstream/internal/rpc"
	"shardstream/internal/wait"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const (
	// smallBatch is the size in bytes of the largest batch that shares a stream. A larger batch
	// gains little, and would delay the others.
	smallBatch = 32 << 10
	// maxFrame limits the batches of one message.
	maxFrame = 128
	// reopenAfter is the time between two attempts to open a stream.
	reopenAfter = time.Second
)

// Append sends a single small batch over the broker's stream, if that stream is open. A call of its
// own costs more processor time than storing the batch does. Traced calls need their own headers.
func (c dataClient) Append(ctx context.Context, in *pb.AppendRequest, o ...grpc.CallOption) (*pb.AppendResponse, error) {
	if _, traced := metadata.FromOutgoingContext(ctx); !traced && len(in.Batches) == 1 && len(in.Batches[0].Batch) <= smallBatch {
		if x := c.appends.current(); x != nil {
			return x.call(ctx, in.Batches[0])
		}
	}
	return c.DataClient.Append(ctx, in, o...)
}

// appender keeps a stream of small batches to one broker open.
type appender struct {
	pool *Pool
	conn *grpc.ClientConn

	// Pool.mu protects these fields.
	open    *exchange // nil if no stream is open
	running bool      // a goroutine opens or serves a stream
	triedAt time.Time
}

// current returns the open stream. If there is none, it returns nil and opens one in the background.
func (a *appender) current() *exchange {
	p := a.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	switch x := a.open; {
	case x != nil && x.cluster == p.cluster:
		return x
	case x != nil: // the broker checks the cluster only when a stream opens
		x.end(stream.Errorf(stream.Stale, "brokers.Append", "the gateway has changed its cluster"))
	case !a.running && !p.closed && time.Since(a.triedAt) >= reopenAfter:
		a.running, a.triedAt = true, time.Now()
		cluster := p.cluster
		p.running.Go(func() { a.run(cluster) })
	}
	return nil
}

// run opens a stream, and serves it until it breaks.
func (a *appender) run(cluster string) {
	defer a.set(nil, false)
	ctx, end := context.WithCancelCause(context.Background())
	defer end(nil)
	if cluster != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, rpc.ClusterHeader, cluster)
	}
	late := time.AfterFunc(dialTimeout, func() { end(context.DeadlineExceeded) })
	calls, err := pb.NewAppendsClient(a.conn).Exchange(ctx)
	if err == nil {
		_, err = calls.Recv()
	}
	if !late.Stop() || err != nil {
		return // the separate calls report the reason
	}
	x := &exchange{cluster: cluster, calls: calls, end: end, wake: make(chan struct{}, 1), sent: make(map[uint64]*appendCall)}
	a.set(x, true)
	var sending sync.WaitGroup
	sending.Go(func() { x.send(ctx) })
	end(x.receive())
	a.set(nil, true)
	sending.Wait()
	x.fail(stream.Errorf(stream.Unavailable, "brokers.Append", "the stream to the broker has ended: %v", context.Cause(ctx)))
}

func (a *appender) set(x *exchange, running bool) {
	a.pool.mu.Lock()
	defer a.pool.mu.Unlock()
	a.open, a.running = x, running
}

// exchange is an open stream of small batches.
type exchange struct {
	cluster string
	calls   grpc.BidiStreamingClient[pb.AppendFrame, pb.ResultFrame]
	end     context.CancelCauseFunc
	wake    chan struct{} // capacity 1; has a value if a frame may be due

	// Each call in queue and sent has a caller that waits, so the gateway's limits bound both.
	mu     sync.Mutex
	queue  list.List              // of *appendCall
	sent   map[uint64]*appendCall // by number
	next   uint64                 // number of the next batch
	failed error
}

type appendCall struct {
	batch  *pb.ShardBatch // nil once it is sent
	queued *list.Element
	number uint64
	result chan *pb.AppendResult // capacity 1; closed if the stream has ended
}

// call sends a batch and waits for its result. After an error, the batch may be stored. The caller
// must not change the batch afterwards, because send may still read it.
func (x *exchange) call(ctx context.Context, batch *pb.ShardBatch) (*pb.AppendResponse, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	c := &appendCall{batch: batch, result: make(chan *pb.AppendResult, 1)}
	x.mu.Lock()
	if x.failed != nil {
		x.mu.Unlock()
		return nil, x.failed
	}
	if c.queued = x.queue.PushBack(c); x.queue.Len() == 1 {
		x.signal()
	}
	x.mu.Unlock()
	select {
	case r, ok := <-c.result:
		if !ok {
			return nil, x.failed
		}
		return &pb.AppendResponse{Results: []*pb.AppendResult{r}}, nil
	case <-ctx.Done():
		x.forget(c)
		return nil, ctx.Err()
	}
}

func (x *exchange) signal() {
	wait.Wake(x.wake)
}

// forget removes a call whose caller has given up, so that its batch is not sent late.
func (x *exchange) forget(c *appendCall) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if c.batch == nil {
		delete(x.sent, c.number)
	} else {
		x.queue.Remove(c.queued)
	}
}

// send sends the queued batches until ctx ends. If it fails, receive returns the reason.
func (x *exchange) send(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-x.wake:
		}
		runtime.Gosched() // let other requests add batches that can share this frame
		if f := x.take(); len(f.Batches) > 0 && x.calls.Send(f) != nil {
			return
		}
	}
}

// take numbers the next queued batches, and returns them as a frame.
func (x *exchange) take() *pb.AppendFrame {
	x.mu.Lock()
	defer x.mu.Unlock()
	f := &pb.AppendFrame{Batches: make([]*pb.ShardBatch, min(x.queue.Len(), maxFrame))}
	for i := range f.Batches {
		c := x.queue.Remove(x.queue.Front()).(*appendCall)
		f.Batches[i], c.batch, c.number = c.batch, nil, x.next
		x.sent[x.next] = c
		x.next++
	}
	if x.queue.Len() > 0 {
		x.signal()
	}
	return f
}

// receive passes results to their callers until the stream breaks.
func (x *exchange) receive() error {
	for {
		f, err := x.calls.Recv()
		if err != nil {
			return err
		}
		if len(f.Numbers) != len(f.Results) {
			return stream.Errorf(stream.Internal, "brokers.Append", "%d results for %d batches", len(f.Results), len(f.Numbers))
		}
		x.mu.Lock()
		for i, number := range f.Numbers {
			if c := x.sent[number]; c != nil {
				delete(x.sent, number)
				c.result <- f.Results[i]
			}
		}
		x.mu.Unlock()
	}
}

// fail ends all present and future calls with err.
func (x *exchange) fail(err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.failed = err
	for e := x.queue.Front(); e != nil; e = e.Next() {
		close(e.Value.(*appendCall).result)
	}
	for _, c := range x.sent {
		close(c.result)
	}
}
