// Package work runs a command for each record of a queue.
//
// A Worker receives only as many records as it can start at once. One goroutine owns each record
// and makes all calls for it in sequence: it extends the visibility timeout while the command runs,
// and then acknowledges the record or schedules its next delivery.
package work

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"shardstream/cmd/internal/sdk"
	"shardstream/internal/wait"
)

const (
	// slowAfter is the number of failures in a row after which the worker suspects the command and
	// not the records. Each delivery brings a record closer to the dead letters, so the worker then
	// pauses before each record.
	slowAfter  = 5
	firstPause = time.Second

	retryCall    = time.Second      // pause after a failed call
	stopPatience = 20 * time.Second // how long a stopping worker retries an acknowledgement
	warnEvery    = 10 * time.Second
)

// ErrCannotRun means that the command would fail for every record. It stops the worker.
var ErrCannotRun = errors.New("can't run the command")

// Queue is the part of sdk.Queue that a Worker uses.
type Queue interface {
	Receive(ctx context.Context, limit int, wait, visibility time.Duration) ([]sdk.QueueRecord, error)
	CheckReadable(context.Context) error
	Unfinished(context.Context) uint64
	Hide(context.Context, sdk.QueueRecord, time.Duration) error
	Acknowledge(context.Context, sdk.QueueRecord) error
}

// Worker handles the records of a queue. Run may be called once.
type Worker struct {
	Queue       Queue
	Handle      func(context.Context, sdk.QueueRecord) error // must return soon after its context ends
	Concurrency int
	Visibility  time.Duration
	RetryAfter  time.Duration // from a failure to the record's next delivery
	MaxReceives int32         // the queue's limit of deliveries; 0: none
	Timeout     time.Duration // for Handle; 0: none
	MaxPause    time.Duration // see slowAfter; 0: never slow down
	UntilEmpty  bool
	Log         io.Writer

	stop     func()        // ends receiving
	finished chan struct{} // wakes the receive loop when a record is finished
	warnings rate.Sometimes

	mu       sync.Mutex
	running  int
	failures int           // in a row
	pause    time.Duration // the last pause; 0 after a success
	counts   Counts
	err      error // why the worker stopped by itself
}

// Counts has the outcomes of a worker's deliveries.
type Counts struct{ Acknowledged, Failed int }

// Run handles records until ctx ends or a permanent error occurs. It then waits for the commands
// that still run, and acknowledges their records.
func (w *Worker) Run(ctx context.Context) (Counts, error) {
	ctx, w.stop = context.WithCancel(ctx)
	defer w.stop()
	w.finished, w.warnings.Interval = make(chan struct{}, 1), warnEvery
	var owners sync.WaitGroup
	for w.awaitTurn(ctx) {
		records := w.receive(ctx)
		w.mu.Lock()
		w.running += len(records)
		w.mu.Unlock()
		for _, r := range records {
			owners.Go(func() { w.finish(r, w.own(ctx, r)) })
		}
	}
	w.mu.Lock()
	running, err := w.running, w.err
	w.mu.Unlock()
	if running > 0 && !errors.Is(err, ErrCannotRun) {
		w.logf("stopping; waiting for the running commands (%d)", running)
	}
	owners.Wait()
	return w.counts, w.err
}

func (w *Worker) state() (running int, slow bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.running, w.MaxPause > 0 && w.failures >= slowAfter
}

// awaitTurn waits until the worker may start another command. It returns false if ctx ends.
func (w *Worker) awaitTurn(ctx context.Context) bool {
	var pause <-chan time.Time
	for ctx.Err() == nil {
		switch running, slow := w.state(); {
		case running >= w.Concurrency:
		case !slow:
			return true
		case pause == nil:
			pause = time.After(w.nextPause())
		}
		select {
		case <-pause:
			return true
		case <-w.finished:
		case <-ctx.Done():
		}
	}
	return false
}

func (w *Worker) nextPause() time.Duration {
	w.mu.Lock()
	w.pause = wait.Backoff{First: firstPause, Max: w.MaxPause}.Next(w.pause)
	pause, failures := w.pause, w.failures
	w.mu.Unlock()
	w.logf("%d failures in a row; waiting %v before the next record", failures, pause)
	return pause
}

// receive waits for records. It returns none if the worker stops.
func (w *Worker) receive(ctx context.Context) []sdk.QueueRecord {
	poll := sdk.MaxWait
	if w.UntilEmpty {
		poll = time.Second
	}
	// With UntilEmpty, the worker stops when a receive returns nothing and checkEmpty then finds nothing left. doubt means that
	// the previous check has failed. One more receive must then come back empty, because an unreadable shard may have returned
	// between the last receive and the check.
	for doubt := false; ctx.Err() == nil; {
		running, slow := w.state()
		limit := min(w.Concurrency-running, sdk.MaxQueueBatch)
		if slow {
			limit = 1
		}
		switch records, err := w.Queue.Receive(ctx, limit, poll, w.Visibility); {
		case len(records) > 0 || ctx.Err() != nil:
			return records
		case err != nil:
			w.callFailed("receive", err)
			_ = wait.For(ctx, retryCall) // the loop checks ctx
		case w.UntilEmpty && running == 0:
			if err := w.checkEmpty(ctx); err != nil {
				w.callFailed("receive all records", err)
				doubt = true
			} else if doubt {
				doubt = false
			} else {
				w.stop()
			}
		}
	}
	return nil
}

// checkEmpty returns an error if the queue may have more records, although a receive got none. After a failed delivery, it
// ignores the records in flight. They include the failed record, and a worker that waited for it would retry it until it became
// a dead letter.
func (w *Worker) checkEmpty(ctx context.Context) error {
	w.mu.Lock()
	hasFailed := w.counts.Failed > 0
	w.mu.Unlock()
	if err := w.Queue.CheckReadable(ctx); err != nil || hasFailed {
		return err
	}
	if n := w.Queue.Unfinished(ctx); n > 0 {
		return fmt.Errorf("%d are with other workers, or wait for a retry", n)
	}
	return nil
}

// own handles one delivery, and reports whether the queue accepted its acknowledgement. The end of
// ctx does not interrupt the command.
func (w *Worker) own(ctx context.Context, r sdk.QueueRecord) bool {
	err := w.hold(context.WithoutCancel(ctx), r)
	switch {
	case err == nil:
		if err = w.acknowledge(ctx, r); err == nil {
			return true
		}
		err = fmt.Errorf("the command succeeded, but the record may come again: %w", err)
	case errors.Is(err, ErrCannotRun):
		w.fail(err)
		_ = w.hide(ctx, r, 0) // otherwise the visibility timeout ends by itself
		return false
	case !errors.Is(err, sdk.ErrLost):
		_ = w.hide(ctx, r, w.retryDelay(r)) // as above
	}
	w.logf("record %s, delivery %d: %v", *r.RecordId, *r.ReceiveCount, err)
	return false
}

// retryDelay returns how long a failed record stays hidden. After its last delivery there is no retry to wait for,
// so the record becomes a dead letter at once.
func (w *Worker) retryDelay(r sdk.QueueRecord) time.Duration {
	if *r.ReceiveCount == w.MaxReceives {
		return 0
	}
	return w.RetryAfter
}

// hold runs the command and keeps the record hidden meanwhile. If the queue is unreachable, the
// command continues, because a late acknowledgement can still count.
func (w *Worker) hold(ctx context.Context, r sdk.QueueRecord) error {
	ctx, interrupt := context.WithCancelCause(ctx)
	defer interrupt(nil)
	if w.Timeout > 0 {
		defer time.AfterFunc(w.Timeout, func() { interrupt(fmt.Errorf("it ran for %v (--timeout)", w.Timeout)) }).Stop()
	}
	result := make(chan error, 1)
	go func() {
		err := w.Handle(ctx, r)
		if ctx.Err() != nil { // an interrupted command may exit with status 0 before its work is done
			err = fmt.Errorf("stopped the command: %w", context.Cause(ctx))
		}
		result <- err
	}()
	// Extend the timeout after a third of it, which leaves time to retry a failed call.
	for next := w.Visibility / 3; ; {
		select {
		case err := <-result:
			return err
		case <-time.After(next):
		}
		next = w.Visibility / 3
		switch err := w.hide(ctx, r, w.Visibility); {
		case errors.Is(err, sdk.ErrLost):
			interrupt(err)
			return <-result
		case err != nil:
			w.callFailed("extend a visibility timeout", err)
			next = min(next, retryCall)
		}
	}
}

// callContext limits a call for a held record, so that a dead connection leaves time for a retry.
// The end of ctx does not cancel the call.
func (w *Worker) callContext(ctx context.Context) (context.Context, func()) {
	return context.WithTimeout(context.WithoutCancel(ctx), max(w.Visibility/3, 5*time.Second))
}

func (w *Worker) hide(ctx context.Context, r sdk.QueueRecord, d time.Duration) error {
	ctx, cancel := w.callContext(ctx)
	defer cancel()
	return w.Queue.Hide(ctx, r, d)
}

// acknowledge retries until the queue answers. After ctx has ended, stopPatience limits the retries.
func (w *Worker) acknowledge(ctx context.Context, r sdk.QueueRecord) error {
	for began := time.Now(); ; time.Sleep(retryCall) {
		call, cancel := w.callContext(ctx)
		err := w.Queue.Acknowledge(call, r)
		cancel()
		isOutOfTime := ctx.Err() != nil && time.Since(began) > stopPatience
		if err == nil || errors.Is(err, sdk.ErrLost) || isOutOfTime {
			return err
		}
		w.callFailed("acknowledge", err)
		if sdk.IsPermanent(err) {
			return err
		}
	}
}

func (w *Worker) finish(r sdk.QueueRecord, acknowledged bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.running--
	if acknowledged {
		w.counts.Acknowledged++
		w.failures, w.pause = 0, 0
	} else {
		w.counts.Failed++
		// failures decides when the worker slows down (see slowAfter). The retries of a few bad records arrive together, and
		// would look like a broken command. So a failed retry counts only if the command has never succeeded, or if the worker
		// is slow already.
		if *r.ReceiveCount == 1 || w.counts.Acknowledged == 0 || w.failures >= slowAfter {
			w.failures++
		}
	}
	wait.Wake(w.finished)
}

// callFailed stops the worker if err is permanent. Otherwise it prints a warning now and then.
func (w *Worker) callFailed(action string, err error) {
	if sdk.IsPermanent(err) {
		w.fail(fmt.Errorf("can't %s: %w", action, err))
		return
	}
	w.warnings.Do(func() { w.logf("can't %s: %v; retrying", action, err) })
}

func (w *Worker) fail(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err == nil {
		w.err = err
	}
	w.stop()
}

func (w *Worker) logf(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	fmt.Fprintf(w.Log, "shardstream work: "+format+"\n", args...)
}
