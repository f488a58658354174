package assign

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"shardstream/internal/ownstore"
	"shardstream/internal/ownstore/assignments"
	pb "shardstream/proto/shardstream/v1"
)

// Assignment is a worker's handle on the assignment of its task. Its methods are safe for concurrent use.
type Assignment struct {
	Task Task // as it was at the start

	loop      *loop
	worker    Worker
	stop      context.CancelFunc
	epoch     atomic.Pointer[string] // nil until the take has returned
	successor atomic.Pointer[string] // nil unless the task moves; an empty name stands for any gateway
	ended     atomic.Bool            // the worker no longer holds the assignment, but may still run
}

// start starts the goroutine that takes a task's assignment, if that still has the previous epoch, and runs the worker.
func (l *loop) start(ctx context.Context, t Task, previous string) {
	ctx, stop := context.WithCancel(ctx)
	a := &Assignment{Task: t, loop: l, stop: stop}
	a.worker = l.cfg.NewWorker(a)
	l.held[t.ID] = a
	l.workers.Go(func() {
		defer stop()
		epoch, err := assignments.Store(a.Store()).TakeWithStream(ctx, t.Stream, t.ID, previous, l.cfg.Name)
		a.epoch.Store(&epoch)
		switch {
		case errors.Is(err, ownstore.ErrLost): // another gateway was faster
			a.ended.Store(true)
		case err != nil:
			a.worker.TakeFailed(err)
		default:
			a.worker.Run(ctx)
		}
	})
}

// Epoch returns the epoch that the worker's writes must name. It is set before the worker runs.
func (a *Assignment) Epoch() string {
	if epoch := a.epoch.Load(); epoch != nil {
		return *epoch
	}
	return ""
}

// Stop ends the context of the worker's Run.
func (a *Assignment) Stop() { a.stop() }

// Roster returns the newest roster that the loop has read.
func (a *Assignment) Roster() *Roster { return a.loop.roster.Load() }

// CallContext returns the context for running calls. It ends with the grace period of a gateway that exits.
func (a *Assignment) CallContext() context.Context { return a.loop.calling }

// Leaving returns the context for a worker's last writes. It ends a little later than that of CallContext.
func (a *Assignment) Leaving() context.Context { return a.loop.leaving }

// Store returns the lease store for the task's writes. The next heartbeats publish what it refuses for lack of room.
func (a *Assignment) Store() ownstore.Store {
	return func(ctx context.Context, request *pb.LeaseRequest) (*pb.LeaseResponse, error) {
		response, err := a.loop.cfg.Store(ctx, request)
		if f := response.GetFailure(); f.GetCode() == "ValidationException" {
			a.loop.refusals.Store(a.Task.ID, refusal{reason: f.Message, at: time.Now()})
		}
		return response, err
	}
}

// Release passes the assignment to the successor if the task moves, and otherwise frees it.
func (a *Assignment) Release() {
	owner := ""
	if successor := a.successor.Load(); successor != nil {
		owner = *successor
	}
	a.end(func(ctx context.Context, store assignments.Store) {
		_, _ = store.Take(ctx, a.Task.ID, a.Epoch(), owner)
	})
}

// Drop deletes the assignment of a deleted task.
func (a *Assignment) Drop() {
	a.end(func(ctx context.Context, store assignments.Store) {
		_ = store.Drop(ctx, a.Task.ID, a.Epoch())
	})
}

// end gives up the assignment with one write. If that fails, the next round frees the assignment or takes it again.
func (a *Assignment) end(write func(context.Context, assignments.Store)) {
	if a.ended.Load() { // the loop has replaced the worker
		return
	}
	ctx, cancel := context.WithTimeout(a.loop.leaving, freeTimeout)
	defer cancel()
	write(ctx, assignments.Store(a.Store()))
	a.ended.Store(true)
}

// Keep keeps the gateway from freeing its assignments at exit, so that successors wait until its heartbeat has lapsed.
// A worker may call it only after the context of Leaving has ended.
func (a *Assignment) Keep() { a.loop.mustLapse.Store(true) }
