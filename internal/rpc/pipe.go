package rpc

import (
	"cmp"
	"context"
	"io"

	"google.golang.org/grpc"
)

// Pipe runs the handler of a streaming method in this process, and returns the client's side of the stream. Messages
// are not copied, so they belong to their receiver. The handler's goroutine ends with ctx at the latest.
//
// Both sides support only Send, Recv and Context, and the handler also SendMsg.
func Pipe[In, Out any](ctx context.Context, handler func(grpc.BidiStreamingServer[In, Out]) error) grpc.BidiStreamingClient[In, Out] {
	ctx, end := context.WithCancelCause(ctx)
	p := &pipe[In, Out]{ctx: ctx, requests: make(chan *In), responses: make(chan *Out)}
	go func() {
		end(cmp.Or(ToStatus(handler(pipeServer[In, Out]{pipe: p})), io.EOF))
	}()
	return pipeClient[In, Out]{pipe: p}
}

type pipe[In, Out any] struct {
	ctx       context.Context // its cause is the result of the stream
	requests  chan *In
	responses chan *Out
}

type pipeClient[In, Out any] struct {
	grpc.ClientStream
	pipe *pipe[In, Out]
}

func (c pipeClient[In, Out]) Context() context.Context { return c.pipe.ctx }
func (c pipeClient[In, Out]) Send(m *In) error         { return send(c.pipe.ctx, c.pipe.requests, m) }

func (c pipeClient[In, Out]) Recv() (*Out, error) { return receive(c.pipe.ctx, c.pipe.responses) }

type pipeServer[In, Out any] struct {
	grpc.ServerStream
	pipe *pipe[In, Out]
}

func (s pipeServer[In, Out]) Context() context.Context { return s.pipe.ctx }
func (s pipeServer[In, Out]) Send(m *Out) error        { return send(s.pipe.ctx, s.pipe.responses, m) }

func (s pipeServer[In, Out]) Recv() (*In, error) { return receive(s.pipe.ctx, s.pipe.requests) }

// SendMsg also accepts a Held message.
func (s pipeServer[In, Out]) SendMsg(m any) error {
	if held, ok := m.(Held); ok {
		defer held.Release() // the client has its own reservation
		m = held.Message
	}
	return s.Send(m.(*Out))
}

func send[M any](ctx context.Context, to chan<- *M, m *M) error {
	select {
	case to <- m:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func receive[M any](ctx context.Context, from <-chan *M) (*M, error) {
	select {
	case m := <-from:
		return m, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// Requests passes the requests of a stream to its handler, and calls broken if the stream breaks. The handler must end
// ctx, but can't wait for the receiving goroutine, because Recv only ends when the handler has returned.
func Requests[In, Out any](ctx context.Context, call grpc.BidiStreamingServer[In, Out], broken context.CancelCauseFunc) <-chan *In {
	requests := make(chan *In)
	go func() {
		for {
			request, err := call.Recv()
			if err == nil {
				err = send(ctx, requests, request)
			}
			if err != nil {
				broken(err)
				return
			}
		}
	}()
	return requests
}
