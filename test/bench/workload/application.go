package workload

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math"
	"sync"
	"time"

	"shardstream/internal/bench/client"
	"shardstream/internal/wait"
)

// A Kind is a way to consume a stream. Systems without the Kinesis API use their nearest equivalent.
type Kind string

// The kinds of application.
const (
	FanOut  Kind = "fan-out"
	Polling Kind = "polling"
	Mapping Kind = "mapping"
)

// PollInterval is the time between two reads of a shard by an application of the kind Polling.
const PollInterval = 250 * time.Millisecond

// An Application must get each record of a stream exactly once and unchanged. Within a shard, it must get
// the records of each producer in order.
type Application struct {
	Kind       Kind
	FromLatest bool // it starts after the records that the stream already has
	traffic    *Traffic

	mu   sync.Mutex
	seen []bool            // by serial
	next map[source]uint64 // the lowest serial that may follow
	err  error             // the first failure
	turn deliveries
}

type source struct {
	shard    int
	producer uint16
}

// deliveries holds the state of the current turn.
type deliveries struct {
	latency   *Latency
	count     int
	late      int
	limit     time.Duration
	tolerated int    // late deliveries
	abort     func() // ends the turn's puts
}

// AddApplication adds an application, which gets the records of all later turns.
func (t *Traffic) AddApplication(kind Kind) *Application {
	a := &Application{Kind: kind, FromLatest: t.Sent() > 0, traffic: t, next: make(map[source]uint64)}
	a.begin(Load{}, func() {})
	t.Applications = append(t.Applications, a)
	return a
}

func (a *Application) begin(l Load, abort func()) {
	limit := l.Limit
	switch {
	case limit == 0:
		limit = math.MaxInt64
	case a.Kind == Polling:
		limit += PollInterval
	}
	planned := int(l.Rate * l.Duration.Seconds())
	a.mu.Lock()
	defer a.mu.Unlock()
	a.turn = deliveries{latency: newLatency(), limit: limit, tolerated: (planned + l.Batch) * l.LatePercent / 100, abort: abort}
}

// Deliver verifies a record, and measures its latency.
func (a *Application) Deliver(shard int, key, data []byte) {
	s, err := parseStamp(key)
	latency := time.Since(epoch) - s.due
	if err == nil {
		err = a.accept(shard, s, data, latency)
	}
	if err != nil {
		a.Fail(err)
	}
}

func (a *Application) accept(shard int, s stamp, data []byte, latency time.Duration) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	from := source{shard, s.producer}
	if s.shared {
		s.serial = max(s.serial, a.next[from])
	}
	sent := a.traffic.serials.Load()
	a.seen = append(a.seen, make([]bool, int(sent)-len(a.seen))...)
	switch {
	case s.serial >= sent:
		return fmt.Errorf("shard %d has a record that was never sent", shard)
	case a.seen[s.serial]:
		return fmt.Errorf("record %d arrived twice", s.serial)
	case s.serial < a.next[from]:
		return fmt.Errorf("record %d of shard %d arrived out of order", s.serial, shard)
	case !bytes.Equal(data, a.traffic.Records.at(s.serial)):
		return fmt.Errorf("record %d has the wrong data", s.serial)
	}
	a.seen[s.serial] = true
	a.next[from] = s.serial + 1

	a.turn.count++
	a.turn.latency.add(latency)
	if latency > a.turn.limit {
		a.turn.late++
		if a.turn.late > a.turn.tolerated {
			a.turn.abort()
		}
	}
	return nil
}

// Fail makes the current turn and all later turns fail.
func (a *Application) Fail(err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.err = cmp.Or(a.err, fmt.Errorf("the %s application: %w", a.Kind, err))
	a.turn.abort()
}

// await waits for the records of the current turn, and returns their latency and the number of late ones.
func (a *Application) await(ctx context.Context, records int) (_ *Latency, late int, _ error) {
	ctx, cancel := context.WithTimeout(ctx, 2*client.Timeout)
	defer cancel()
	for {
		a.mu.Lock()
		turn, err := a.turn, a.err
		a.mu.Unlock()
		if err != nil || turn.count >= records { // a failed call may have stored its records
			return turn.latency, turn.late, err
		}
		if err := wait.For(ctx, 5*time.Millisecond); err != nil {
			return nil, 0, fmt.Errorf("the %s application has %d of %d records: %w", a.Kind, turn.count, records, err)
		}
	}
}
