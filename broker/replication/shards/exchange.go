package shards

import (
	"runtime"
	"sync"

	"shardstream/internal/wait"
	"shardstream/stream"
)

const (
	// maxFrameCalls limits the calls of one message. Gateways send far fewer.
	maxFrameCalls = 1 << 10
	// maxUnsent limits the results that wait for a gateway that does not read them.
	maxUnsent = 1 << 15
)

// exchange is a stream that the calls of one gateway share. R is the result of a call.
type exchange[R any] struct {
	wake chan struct{} // capacity 1; has a value if a result was added

	mu      sync.Mutex
	next    uint64 // number of the next call
	open    int    // calls whose results are not taken yet
	results []R    // complete, but not taken yet
}

// serveExchange serves a stream until it breaks, or until the broker stops and all calls have their results.
// receive starts the calls of the next message, and may run goroutines in the WaitGroup. The first
// call of send has no results, and tells the gateway that the stream is open.
func serveExchange[R any](d *Data, receive func(*exchange[R], *sync.WaitGroup) error, send func([]R) error) error {
	if err := send(nil); err != nil {
		return err
	}
	x, broken := &exchange[R]{wake: make(chan struct{}, 1)}, make(chan error, 1)
	// Don't wait for this goroutine here, because Recv only ends when the stream's handler has returned.
	d.Host.env.peers.running.Go(func() {
		var waiting sync.WaitGroup
		defer waiting.Wait()
		var err error
		for err == nil {
			err = receive(x, &waiting)
		}
		broken <- err
	})
	for stopped := d.Stopped; ; {
		select {
		case err := <-broken:
			return err
		case <-stopped:
			stopped = nil
		case <-x.wake:
		}
		runtime.Gosched() // let other calls add results that can share this frame
		results, open := x.take()
		if len(results) > 0 {
			if err := send(results); err != nil {
				return err
			}
		}
		if stopped == nil && open == 0 {
			return errStopping
		}
	}
}

// accept numbers the calls of a message. Each of them must reach ended once.
func (x *exchange[R]) accept(calls int) (first uint64, _ error) {
	const op = "broker.Exchange"
	x.mu.Lock()
	defer x.mu.Unlock()
	switch {
	case calls > maxFrameCalls:
		return 0, stream.Errorf(stream.Invalid, op, "a message has %d calls", calls)
	case len(x.results) > maxUnsent:
		return 0, stream.Errorf(stream.Unavailable, op, "the gateway does not read its results")
	}
	first = x.next
	x.next, x.open = first+uint64(calls), x.open+calls
	return first, nil
}

func (x *exchange[R]) ended(r R) {
	x.mu.Lock()
	x.results = append(x.results, r)
	x.mu.Unlock()
	wait.Wake(x.wake)
}

// take returns the complete results, and the number of calls that have no result yet.
func (x *exchange[R]) take() (results []R, open int) {
	x.mu.Lock()
	defer x.mu.Unlock()
	results, x.results = x.results, nil
	x.open -= len(results)
	return results, x.open
}
