package bench

import (
	"context"
	"fmt"
	"sync"
	"time"

	"shardstream/internal/parallel"
)

// Queue is a work queue with numbered records. It is an interface, so that the same code measures
// other systems too.
type Queue interface {
	// Put stores n records with numbers from first on.
	Put(ctx context.Context, first, n int) error
	NewWorker(ctx context.Context) (Worker, error)
}

// Worker uses a queue over its own connection.
type Worker interface {
	// Receive returns the numbers of at most limit records, or none after wait.
	Receive(ctx context.Context, limit int, wait time.Duration) ([]int, error)
	// Acknowledge returns when the server has confirmed all records of the last Receive.
	Acknowledge(ctx context.Context) error
	Close()
}

// Work is a load of workers that each receive and acknowledge in turns.
type Work struct {
	Workers  int
	Batch    int           // maximum number of records in a call
	Duration time.Duration // excludes the puts
}

const (
	putBatch   = 100    // records in one Queue.Put
	maxBacklog = 50_000 // records in one round
)

// Measure runs rounds on an empty queue until the time is up. Each round puts a backlog, and then
// measures how the workers empty the queue. The first round only warms up. Measure fails if a call
// fails, or unless every record comes exactly once.
func (w Work) Measure(ctx context.Context, q Queue) (*Result, error) {
	var workers []Worker
	for range w.Workers {
		worker, err := q.NewWorker(ctx)
		if err != nil {
			return nil, err
		}
		defer worker.Close()
		workers = append(workers, worker)
	}
	b := &backlog{batch: w.Batch, receives: newTally(), acknowledgements: newTally()}
	// The smallest round has a batch for each worker, within the bounds above.
	least := min(max(putBatch, w.Workers*w.Batch), maxBacklog)
	took, err := b.round(ctx, q, workers, least)
	b.receives, b.acknowledgements = newTally(), newTally()
	r := &Result{Mode: "queue", Connections: w.Workers, Batch: w.Batch}
	for n := least; err == nil && r.Seconds < w.Duration.Seconds(); {
		// Size the round so that it fills the remaining time at the previous round's rate.
		fits := int(float64(n) / took.Seconds() * (w.Duration.Seconds() - r.Seconds))
		n = min(max(fits, least), maxBacklog)
		took, err = b.round(ctx, q, workers, n)
		r.Seconds += took.Seconds()
		r.Records += int64(n)
	}
	if err != nil {
		return nil, err
	}
	if extra, err := workers[0].Receive(ctx, 1, time.Second); err != nil {
		return nil, err
	} else if len(extra) > 0 {
		return nil, fmt.Errorf("record %d came twice", extra[0])
	}
	r.Acknowledgements = new(b.acknowledgements.latency())
	r.finish(b.receives)
	return r, nil
}

// backlog holds what the workers share. A worker reserves records before it asks for them, so that
// no worker sits in a long poll when a round ends.
type backlog struct {
	batch                      int
	receives, acknowledgements *tally

	mu         sync.Mutex
	unreserved int
	came       []bool // by record number
}

// round puts n records, and returns how long the workers take to acknowledge them.
func (b *backlog) round(ctx context.Context, q Queue, workers []Worker, n int) (time.Duration, error) {
	for b.unreserved < n {
		count := min(putBatch, n-b.unreserved)
		if err := q.Put(ctx, len(b.came), count); err != nil {
			return 0, err
		}
		b.came = append(b.came, make([]bool, count)...)
		b.unreserved += count
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	began := time.Now()
	parallel.Each(workers, len(workers), func(_ int, w Worker) {
		for limit := b.reserve(); limit > 0 && ctx.Err() == nil; limit = b.reserve() {
			if err := b.handle(ctx, w, limit); err != nil {
				fail(err)
			}
		}
	})
	return time.Since(began), context.Cause(ctx)
}

func (b *backlog) reserve() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	n := min(b.batch, b.unreserved)
	b.unreserved -= n
	return n
}

// handle receives and acknowledges at most limit reserved records, and releases the others.
func (b *backlog) handle(ctx context.Context, w Worker, limit int) error {
	const wait = 20 * time.Second
	began := time.Now()
	numbers, err := w.Receive(ctx, limit, wait)
	received := time.Now()
	if err != nil {
		return err
	}
	if len(numbers) == 0 {
		return fmt.Errorf("records are missing: none came in %s, although the queue has a backlog", received.Sub(began).Round(time.Second))
	}
	if err := w.Acknowledge(ctx); err != nil {
		return err
	}
	b.acknowledgements.record(time.Since(received))
	b.receives.record(received.Sub(began))
	b.mu.Lock()
	defer b.mu.Unlock()
	b.unreserved += limit - len(numbers)
	for _, n := range numbers {
		if n < 0 || n >= len(b.came) {
			return fmt.Errorf("record %d came, but was never put", n)
		}
		if b.came[n] {
			return fmt.Errorf("record %d came twice", n)
		}
		b.came[n] = true
	}
	return nil
}
