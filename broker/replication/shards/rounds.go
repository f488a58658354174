package shards

import (
	"context"
	"sync"
	"time"

	"shardstream/broker/replication/replica"
	"shardstream/internal/wait"
)

// rounds calls a method of replicas at an interval, for each replica until the method returns false. An
// idle node runs no timer.
type rounds struct {
	every time.Duration
	call  func(*replica.Replica) bool
	wake  chan struct{} // capacity 1; has a value if a replica was added

	mu       sync.Mutex
	replicas []*replica.Replica // each asks only once
}

func newRounds(every time.Duration, call func(*replica.Replica) bool) *rounds {
	return &rounds{every: every, call: call, wake: make(chan struct{}, 1)}
}

func (o *rounds) add(r *replica.Replica) {
	o.mu.Lock()
	o.replicas = append(o.replicas, r)
	o.mu.Unlock()
	wait.Wake(o.wake)
}

// run makes the calls until ctx ends.
func (o *rounds) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-o.wake:
			o.runUntilIdle(ctx)
		}
	}
}

func (o *rounds) runUntilIdle(ctx context.Context) {
	ticker := time.NewTicker(o.every)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		o.mu.Lock()
		rs := o.replicas
		o.replicas = nil
		o.mu.Unlock()
		if len(rs) == 0 {
			return
		}
		again := rs[:0]
		for r := range prefetched(rs) {
			if o.call(r) {
				again = append(again, r)
			}
		}
		clear(rs[len(again):])
		o.mu.Lock()
		o.replicas = append(again, o.replicas...)
		o.mu.Unlock()
	}
}
