package admin

import (
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// StorageTimeout is the deadline for a call that waits for a bucket or a failing disk, and so can exceed MaxSilence.
const StorageTimeout = 10 * time.Minute

// minProgress is the number of transferred bytes that extend a default deadline. A handshake and pings have fewer.
const minProgress = 16 << 10

var errStalled = status.Error(codes.DeadlineExceeded, "the broker's response has stalled")

// defaultDeadline limits each call of a connection whose context has no deadline, and each message of such a stream. The
// deadline is extended while data moves, because no fixed time suits a message of many megabytes on every link.
type defaultDeadline struct {
	timeout time.Duration
	moved   atomic.Int64 // bytes on the connection
}

// run calls step, which cancel must interrupt, and returns errStalled if the deadline passes first.
func (d *defaultDeadline) run(cancel context.CancelFunc, step func() error) error {
	done, isStalled := make(chan struct{}), make(chan bool, 1)
	go func() { isStalled <- d.watch(done, cancel) }()
	err := step() // in a new goroutine, each call would have to grow a stack
	close(done)
	if <-isStalled {
		return errStalled
	}
	return err
}

// watch calls cancel if the deadline passes before done is closed, and reports whether it did.
func (d *defaultDeadline) watch(done <-chan struct{}, cancel context.CancelFunc) bool {
	for {
		before := d.moved.Load()
		select {
		case <-done:
			return false
		case <-time.After(d.timeout):
		}
		if d.moved.Load()-before < minProgress {
			cancel()
			return true
		}
	}
}

func (d *defaultDeadline) unary(
	ctx context.Context, method string, in, out any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	if _, ok := ctx.Deadline(); ok {
		return invoke(ctx, method, in, out, conn, options...)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	return d.run(cancel, func() error { return invoke(ctx, method, in, out, conn, options...) })
}

func (d *defaultDeadline) stream(
	ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	if _, ok := ctx.Deadline(); ok {
		return open(ctx, desc, conn, method, options...)
	}
	ctx, cancel := context.WithCancel(ctx)
	options = append([]grpc.CallOption{grpc.OnFinish(func(error) { cancel() })}, options...)
	s := &deadlineStream{deadline: d, cancel: cancel}
	err := d.run(cancel, func() (err error) {
		s.ClientStream, err = open(ctx, desc, conn, method, options...)
		return err
	})
	if err != nil {
		cancel()
		return nil, err
	}
	return s, nil
}

type deadlineStream struct {
	grpc.ClientStream
	deadline *defaultDeadline
	cancel   context.CancelFunc
}

func (s *deadlineStream) SendMsg(m any) error {
	return s.deadline.run(s.cancel, func() error { return s.ClientStream.SendMsg(m) })
}

func (s *deadlineStream) RecvMsg(m any) error {
	return s.deadline.run(s.cancel, func() error { return s.ClientStream.RecvMsg(m) })
}
