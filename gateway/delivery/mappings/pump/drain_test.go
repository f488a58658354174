package pump

import (
	"context"
	"fmt"
	"testing"
	"time"

	"shardstream/gateway/delivery/outcall/function"
	"shardstream/internal/ownstore/assignments"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// withSlowCalls makes each call of the function take 3 s.
func withSlowCalls(cfg *Config) {
	find := cfg.Function
	cfg.Function = func(name string) *function.Function {
		f := find(name)
		invoke := f.Invoke
		f.Invoke = func(ctx context.Context, c function.Call) function.Result {
			time.Sleep(3 * time.Second)
			return invoke(ctx, c)
		}
		return f
	}
}

func TestStoppedMappingCheckpointsAllThatItHasHandled(t *testing.T) {
	const records = 400
	const settle = 10 * time.Minute // one lane handles a record per second
	for _, lanes := range []uint32{1, 4} {
		for stopAfter := time.Second; stopAfter < 20*time.Second; stopAfter += time.Second {
			scenario(t, func(s *pb.MappingSettings) { s.Lanes, s.BatchSize = lanes, 3 }, nil, func(w *world) {
				for i := range records {
					w.put(w.Rand.IntN(8), fmt.Sprint(i))
				}
				w.Do(func() { w.start(withSlowCalls) })
				w.after(stopAfter, func() { w.Fence(true) })
				w.after(settle, func() {
					var handled uint64
					for _, e := range w.events {
						handled += uint64(len(e.records))
					}
					if saved := w.summary().Totals.Handled; saved != handled || handled == records {
						t.Errorf("%d lanes, stopped after %v: %d records are handled, and the checkpoint covers %d", lanes, stopAfter, handled, saved)
					}
					if assigned, err := assignments.Store(w.store()).All(w.T.Context(), metadata.FeatureLevel); err != nil || assigned[mappingID].Owner != "" {
						t.Errorf("the assignment is not free: %v, %v", assigned, err)
					}
					w.Fence(false)
				})
				w.after(settle, func() { w.expectTotals(&pb.MappingTotals{Handled: records}) })
			})
		}
	}
}

func TestFailureAfterTheStopDiscardsNothing(t *testing.T) {
	for _, lanes := range []uint32{1, 4} {
		scenario(t, func(s *pb.MappingSettings) { s.Lanes, s.MaxRetries, s.OnFailure = lanes, 0, "" }, numbers(1), func(w *world) {
			w.handler = func(event) function.Result { return raises }
			w.Do(func() { w.start(withSlowCalls) })
			w.after(2*time.Second, func() { w.Fence(true) })
			w.after(time.Minute, func() {
				if len(w.events) == 0 {
					t.Error("the function got no call")
				}
				if totals := w.summary().Totals; totals.GetDiscarded() > 0 {
					t.Errorf("got the totals %v", totals)
				}
			})
		})
	}
}
