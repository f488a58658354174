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
	// maxFrame limits the requests of one message.
	maxFrame = 128
	// reopenAfter is the time between two attempts to open a stream.
	reopenAfter = time.Second
)

// frames is a gRPC stream whose messages each carry many requests, or many results.
type frames[In, Out any] struct {
	send    func([]In) error
	receive func() (resultFrame[Out], error)
}

type resultFrame[Out any] interface {
	GetNumbers() []uint64
	GetResults() []Out
}

// multiplexer keeps an exchange with one broker open.
type multiplexer[In, Out any] struct {
	pool *Pool
	conn *grpc.ClientConn
	dial func(context.Context, pb.AppendsClient) (frames[In, Out], error)

	// Pool.mu protects these fields.
	open    *exchange[In, Out] // nil if no stream is open
	running bool               // a goroutine opens or serves a stream
	triedAt time.Time
}

// current returns the open stream. If there is none, it returns nil and opens one in the background.
// It also returns nil for a traced call, which needs its own headers.
func (m *multiplexer[In, Out]) current(ctx context.Context) *exchange[In, Out] {
	if _, traced := metadata.FromOutgoingContext(ctx); traced {
		return nil
	}
	p := m.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	switch x := m.open; {
	case x != nil && x.cluster == p.cluster:
		return x
	case x != nil: // the broker checks the cluster only when a stream opens
		x.end(stream.Errorf(stream.Stale, "brokers.exchange", "the gateway has changed its cluster"))
	case !m.running && !p.closed && time.Since(m.triedAt) >= reopenAfter:
		m.running, m.triedAt = true, time.Now()
		cluster := p.cluster
		p.running.Go(func() { m.run(cluster) })
	}
	return nil
}

// run opens a stream, and serves it until it breaks.
func (m *multiplexer[In, Out]) run(cluster string) {
	defer m.set(nil, false)
	ctx, end := context.WithCancelCause(context.Background())
	defer end(nil)
	if cluster != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, rpc.ClusterHeader, cluster)
	}
	late := time.AfterFunc(dialTimeout, func() { end(context.DeadlineExceeded) })
	calls, err := m.dial(ctx, pb.NewAppendsClient(m.conn))
	if err == nil {
		// The broker's first message confirms that it has accepted the stream.
		_, err = calls.receive()
	}
	if !late.Stop() || err != nil {
		return // the separate calls report the reason
	}
	x := &exchange[In, Out]{cluster: cluster, calls: calls, end: end, wake: make(chan struct{}, 1), sent: make(map[uint64]*exchangeCall[In, Out])}
	m.set(x, true)
	var sending sync.WaitGroup
	sending.Go(func() { x.send(ctx) })
	end(x.receive())
	m.set(nil, true)
	sending.Wait()
	x.fail(stream.Errorf(stream.Unavailable, "brokers.exchange", "the stream to the broker has ended: %v", context.Cause(ctx)))
}

func (m *multiplexer[In, Out]) set(x *exchange[In, Out], running bool) {
	m.pool.mu.Lock()
	defer m.pool.mu.Unlock()
	m.open, m.running = x, running
}

// exchange is an open stream that many calls share. Both sides number the requests in the order in which they are sent, from 0.
// Results can arrive in any order, and carry those numbers.
type exchange[In, Out any] struct {
	cluster string
	calls   frames[In, Out]
	end     context.CancelCauseFunc
	wake    chan struct{} // capacity 1; has a value if a frame may be due

	// Each call in queue and sent has a caller that waits, so the gateway's limits bound both.
	mu     sync.Mutex
	queue  list.List                         // of *exchangeCall
	sent   map[uint64]*exchangeCall[In, Out] // by number
	next   uint64                            // number of the next request
	failed error
}

type exchangeCall[In, Out any] struct {
	queued  *list.Element // nil once the request is sent
	request In
	number  uint64
	result  chan Out // capacity 1; closed if the stream has ended
}

// call sends a request and waits for its result. After an error, the request may take effect. The caller
// must not change the request afterwards, because send may still read it.
func (x *exchange[In, Out]) call(ctx context.Context, request In) (none Out, _ error) {
	if err := ctx.Err(); err != nil {
		return none, err
	}
	c := &exchangeCall[In, Out]{request: request, result: make(chan Out, 1)}
	x.mu.Lock()
	if x.failed != nil {
		x.mu.Unlock()
		return none, x.failed
	}
	c.queued = x.queue.PushBack(c)
	if x.queue.Len() == 1 {
		wait.Wake(x.wake)
	}
	x.mu.Unlock()
	select {
	case r, ok := <-c.result:
		if !ok {
			return none, x.failed
		}
		return r, nil
	case <-ctx.Done():
		x.forget(c)
		return none, ctx.Err()
	}
}

// forget removes a call whose caller has given up, so that its request is not sent late.
func (x *exchange[In, Out]) forget(c *exchangeCall[In, Out]) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if c.queued == nil {
		delete(x.sent, c.number)
	} else {
		x.queue.Remove(c.queued)
	}
}

// send sends the queued requests until ctx ends. If it fails, receive returns the reason.
func (x *exchange[In, Out]) send(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-x.wake:
		}
		runtime.Gosched() // let other calls add requests that can share this frame
		if f := x.take(); len(f) > 0 && x.calls.send(f) != nil {
			return
		}
	}
}

// take numbers the next queued requests, and returns them as a frame.
func (x *exchange[In, Out]) take() []In {
	x.mu.Lock()
	defer x.mu.Unlock()
	f := make([]In, min(x.queue.Len(), maxFrame))
	for i := range f {
		c := x.queue.Remove(x.queue.Front()).(*exchangeCall[In, Out])
		f[i], c.queued, c.number = c.request, nil, x.next
		x.sent[x.next] = c
		x.next++
	}
	if x.queue.Len() > 0 {
		wait.Wake(x.wake)
	}
	return f
}

// receive passes results to their callers until the stream breaks.
func (x *exchange[In, Out]) receive() error {
	for {
		f, err := x.calls.receive()
		if err != nil {
			return err
		}
		numbers, results := f.GetNumbers(), f.GetResults()
		if len(numbers) != len(results) {
			return stream.Errorf(stream.Internal, "brokers.exchange", "%d results for %d requests", len(results), len(numbers))
		}
		x.mu.Lock()
		for i, number := range numbers {
			if c := x.sent[number]; c != nil {
				delete(x.sent, number)
				c.result <- results[i]
			}
		}
		x.mu.Unlock()
	}
}

// fail ends all present and future calls with err.
func (x *exchange[In, Out]) fail(err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.failed = err
	for e := x.queue.Front(); e != nil; e = e.Next() {
		close(e.Value.(*exchangeCall[In, Out]).result)
	}
	for _, c := range x.sent {
		close(c.result)
	}
}
