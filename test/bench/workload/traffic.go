// Package workload sends the same records to any system on a schedule, verifies each delivery, and measures latency.
package workload

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"shardstream/internal/wait"
)

// A Producer sends records to one system. Only one goroutine may use it.
type Producer interface {
	Add(key, data []byte) // key is valid only during the call, and data never changes
	Flush() error         // sends the added records, and waits until all are acknowledged
}

// A Load describes the puts of one turn.
type Load struct {
	Producers int     // each has at most one call in flight
	Batch     int     // records in a call
	OneKey    bool    // the records of a call share a partition key; otherwise each has a random key
	Rate      float64 // records per second; 0: as many as possible
	Duration  time.Duration

	// Limit is the put-to-get latency above which a delivery is late, or 0. A polling application may add its interval.
	// The turn ends as soon as it is certain that more than LatePercent of an application's deliveries are late.
	Limit       time.Duration
	LatePercent int

	// Background, if set, runs beside the puts, which end when it returns.
	Background func(context.Context) error
	// CountFailures lets the turn continue after a failed call. The traffic is unusable after a turn with such a call.
	CountFailures bool
}

// Traffic holds the clients of one stream, from its creation through several turns.
type Traffic struct {
	Records      Records
	Producers    []Producer
	Applications []*Application

	serials     atomic.Uint64 // counts the records that have been sent
	failedCalls atomic.Int64  // of the current turn
	lastFailure atomic.Pointer[error]
}

// Sent returns the number of records of all turns.
func (t *Traffic) Sent() int { return int(t.serials.Load()) }

// A Result holds the figures of one turn.
type Result struct {
	Records     int // acknowledged
	FailedCalls int
	LastFailure error         // of those calls
	Took        time.Duration // until the last acknowledgement
	Put         *Latency
	PutToGet    []*Latency // by application
	WithinLimit bool
}

// Rate returns the acknowledged records per second.
func (r Result) Rate() float64 { return float64(r.Records) / r.Took.Seconds() }

// Run sends a load, and waits until each application has all records. All latencies begin when a call is due, however
// late it is sent. A failed put or a wrong delivery is an error, after which the traffic is unusable.
func (t *Traffic) Run(ctx context.Context, l Load) (Result, error) {
	sending, stop := context.WithCancel(ctx)
	defer stop()
	for _, a := range t.Applications {
		a.begin(l, stop)
	}
	r := Result{Put: newLatency()}
	before := t.Sent()
	began := time.Now()
	errs := make([]error, l.Producers)
	var producing sync.WaitGroup
	for i := range l.Producers {
		producing.Go(func() {
			errs[i] = t.produce(sending, l, i, began, r.Put)
			if errs[i] != nil {
				stop()
			}
		})
	}
	var errBackground error
	if l.Background != nil {
		err := l.Background(sending)
		if sending.Err() == nil { // otherwise the reason for the interruption says more
			errBackground = err
		}
		stop()
	}
	producing.Wait()
	r.Took = time.Since(began)
	r.FailedCalls = int(t.failedCalls.Swap(0))
	if r.FailedCalls > 0 {
		r.LastFailure = *t.lastFailure.Load()
	}
	r.Records = t.Sent() - before - r.FailedCalls*l.Batch
	for _, err := range append(errs, errBackground, ctx.Err()) {
		if err != nil {
			return r, err
		}
	}

	r.WithinLimit = true
	for _, a := range t.Applications {
		latency, late, err := a.await(ctx, r.Records)
		if err != nil {
			return r, err
		}
		r.PutToGet = append(r.PutToGet, latency)
		if late > r.Records*l.LatePercent/100 {
			r.WithinLimit = false
		}
	}
	if r.Records == 0 {
		return r, errors.New("the turn was too short for one call")
	}
	return r, nil
}

// produce makes the calls of one producer. The producers take the scheduled calls in turn.
func (t *Traffic) produce(ctx context.Context, l Load, producer int, began time.Time, latency *Latency) error {
	p := t.Producers[producer]
	var key []byte
	for call := producer; ; call += l.Producers {
		due := time.Now()
		if l.Rate > 0 {
			due = began.Add(time.Duration(float64(call*l.Batch) / l.Rate * float64(time.Second)))
		}
		if due.Sub(began) >= l.Duration || wait.For(ctx, time.Until(due)) != nil || ctx.Err() != nil {
			return nil
		}
		first := t.serials.Add(uint64(l.Batch)) - uint64(l.Batch)
		for serial := first; serial < first+uint64(l.Batch); serial++ {
			if serial == first || !l.OneKey {
				key = stamp{serial, due.Sub(epoch), uint16(producer), l.OneKey}.appendKey(key[:0])
			}
			p.Add(key, t.Records.at(serial))
		}
		if err := p.Flush(); err != nil {
			if !l.CountFailures {
				return err
			}
			t.failedCalls.Add(1)
			t.lastFailure.Store(new(err))
		}
		latency.add(time.Since(due))
	}
}
