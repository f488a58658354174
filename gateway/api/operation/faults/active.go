package faults

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

// maxRepeated limits the records that a fault remembers. Beyond that, it may repeat a record again.
const maxRepeated = 100_000

// entry is a fault in a Set. Calls that began before the fault's end may still count afterwards.
type entry struct {
	fault Fault // without Calls; Set.mu guards EndedMs, and the other fields never change
	calls atomic.Int64

	mu       sync.Mutex
	repeated map[Record]bool
}

// current returns the fault with its count. The caller holds Set.mu.
func (e *entry) current() Fault {
	f := e.fault
	f.Calls = e.calls.Load()
	return f
}

// Active holds the active faults of one stream or table. It is nil if there are none, and its methods then do nothing.
type Active map[Kind]*entry

// Pick returns one of the kinds at its rate, or "". roll is a random number in [0, 1). If the rates
// add up to more than 1, the last kinds get less than their rates.
func (a Active) Pick(roll float64, kinds ...Kind) Kind {
	for _, kind := range kinds {
		if e := a[kind]; e != nil {
			roll -= e.fault.Rate
		}
		if roll < 0 {
			return kind
		}
	}
	return ""
}

// Count notes that the fault of a kind has affected a call.
func (a Active) Count(kind Kind) {
	if e := a[kind]; e != nil {
		e.calls.Add(1)
	}
}

// Strike picks one of the kinds at random, and counts it. The caller must apply it.
func (a Active) Strike(kinds ...Kind) Kind {
	if a == nil {
		return ""
	}
	kind := a.Pick(rand.Float64(), kinds...)
	a.Count(kind)
	return kind
}

// Delay is like Strike for Latency. It returns how long the call must wait.
func (a Active) Delay() time.Duration {
	if a.Strike(Latency) == "" {
		return 0
	}
	return time.Duration(a[Latency].fault.DelayMs) * time.Millisecond
}

// Record identifies a record of a queue.
type Record struct {
	Queue  uint64
	Shard  uint32
	Offset uint64
}

// Repeats reports whether Redeliver picks a record. It picks none twice, so that a queue drains at any rate.
func (a Active) Repeats(r Record) bool {
	if a.Pick(rand.Float64(), Redeliver) == "" {
		return false
	}
	e := a[Redeliver]
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.repeated[r] {
		return false
	}
	if e.repeated == nil || len(e.repeated) >= maxRepeated {
		e.repeated = make(map[Record]bool)
	}
	e.repeated[r] = true
	return true
}

// forget frees the memory that only an active fault needs.
func (e *entry) forget() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.repeated = nil
}

// index is an immutable view of a Set's active faults, which calls read without a lock.
type index struct {
	streams, tables map[string]Active
	nodes           []*entry
}

func newIndex(active []*entry) *index {
	x := &index{streams: make(map[string]Active), tables: make(map[string]Active)}
	for _, e := range active {
		switch f := &e.fault; f.Kind.rule().scope {
		case ofStream:
			addTo(x.streams, f.Stream, e)
		case ofTable:
			addTo(x.tables, f.Table, e)
		case ofNode:
			x.nodes = append(x.nodes, e)
		}
	}
	return x
}

func addTo(targets map[string]Active, name string, e *entry) {
	if targets[name] == nil {
		targets[name] = make(Active)
	}
	targets[name][e.fault.Kind] = e
}
