package cli

import (
	"context"
	"errors"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"shardstream/internal/wait"
)

// ErrOutputClosed is the cause with which UntilOutputCloses ends its context.
var ErrOutputClosed = errors.New("the output was closed before the end")

const outputCheckInterval = 200 * time.Millisecond

// UntilOutputCloses returns a context that ends with Ctx, or when the reader of Stdout has gone, as in `tail | head`.
// A command that waits for something to print needs it, because otherwise only its next write would notice.
func (e *Env) UntilOutputCloses() context.Context {
	ctx, cancel := context.WithCancelCause(e.Ctx)
	e.Background(func(context.Context) {
		for wait.For(ctx, outputCheckInterval) == nil {
			if hasLostReader(e.Stdout) {
				break
			}
		}
		cancel(ErrOutputClosed)
	})
	return ctx
}

// hasLostReader reports whether w is a pipe, a socket or a terminal whose other end is closed.
func hasLostReader(w io.Writer) (lost bool) {
	file, ok := w.(*os.File)
	if !ok {
		return false
	}
	raw, err := file.SyscallConn()
	if err != nil {
		return false
	}
	_ = raw.Control(func(fd uintptr) { // fails only for a closed file, whose next write fails too
		// macOS reports a hang-up only if the caller asks for some event.
		polled := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLOUT}}
		_, err := unix.Poll(polled, 0)
		lost = err == nil && polled[0].Revents&(unix.POLLERR|unix.POLLHUP) != 0
	})
	return lost
}
