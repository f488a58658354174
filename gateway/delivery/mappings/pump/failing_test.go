package pump

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"shardstream/gateway/delivery/outcall/function"
	"shardstream/internal/ownstore/assignments"
	"shardstream/internal/ownstore/checkpoints"
	pb "shardstream/proto/shardstream/v1"
)

// skipTime is enough for a skip, and shorter than the longest backoff.
const skipTime = 5 * time.Second

func (w *world) raiseOn(data ...string) {
	w.handler = func(e event) function.Result {
		for _, d := range data {
			if e.has(d) >= 0 {
				return raises
			}
		}
		return answer(`{"state":{}}`)
	}
}

func (w *world) failingBatches() []*pb.FailingBatch {
	c, err := checkpoints.Store(w.store()).LoadShard(w.T.Context(), mappingID, 0)
	if err != nil {
		w.T.Error(err)
	}
	return checkpoints.Failing(c)
}

// expectFailing requires one failing batch with a range of data such as "3-4", and returns its id.
func (w *world) expectFailing(want string) (id string) {
	w.T.Helper()
	var got string
	for _, b := range w.failingBatches() {
		l, first := w.recordAt(b.FirstSequence)
		_, last := w.recordAt(b.LastSequence)
		got += l.Records[first].data + "-" + l.Records[last].data
		id = b.Id
	}
	if got != want {
		w.T.Errorf("the failing batch is %q, want %q", got, want)
	}
	return id
}

func (w *world) requestSkip(id string) {
	if err := assignments.Store(w.store()).RequestSkip(w.T.Context(), mappingID, id); err != nil {
		w.T.Error(err)
	}
}

func (w *world) expectCounts(handled, discarded uint64, failingShards int) {
	w.T.Helper()
	if s := w.summary(); s.Totals.Handled != handled || s.Totals.Discarded != discarded || s.FailingShards != failingShards {
		w.T.Errorf("got %+v, want %d handled, %d discarded and %d failing shards", s, handled, discarded, failingShards)
	}
}

func inPairs(s *pb.MappingSettings) { s.BatchSize = 2 }

func TestSkipDiscardsOnlyItsBatch_E11(t *testing.T) {
	scenario(t, inPairs, numbers(8), func(w *world) {
		w.raiseOn("3", "5")
		w.run(70*time.Second, func() { w.requestSkip(w.expectFailing("3-4")) })
		w.after(skipTime, func() { w.expectFailure("SkippedByOperator", `"batchSize":2`) })
		w.after(time.Minute, func() {
			w.expectFailing("5-6")
			w.expectCounts(2, 2, 1)
		})
	})
}

func TestLateSkipDiscardsNothing_E11(t *testing.T) {
	for want, moveOn := range map[string]func(*world){
		"5-6": func(w *world) { w.raiseOn("5") },
		"3-8": func(w *world) { w.putMapping(mappingID, func(m *pb.Mapping) { m.Settings.BatchSize = 100 }) },
		"3-3": func(w *world) { w.putMapping(mappingID, func(m *pb.Mapping) { m.Settings.Bisect = true }) },
	} {
		scenario(t, inPairs, numbers(8), func(w *world) {
			w.raiseOn("3")
			var id string
			w.run(time.Minute, func() {
				id = w.expectFailing("3-4")
				moveOn(w)
			})
			w.after(time.Minute, func() { w.requestSkip(id) })
			w.after(time.Minute, func() { w.expectFailing(want) })
		})
	}
}

func TestSkipWaitsForTheFailureDestination_E2(t *testing.T) {
	scenario(t, inPairs, numbers(4), func(w *world) {
		w.raiseOn("1")
		w.refusal = errors.New("unavailable")
		w.run(time.Minute, func() { w.requestSkip(w.expectFailing("1-2")) })
		w.after(time.Minute, func() {
			w.expectFailing("1-2")
			w.refusal = nil
		})
		w.after(time.Minute, func() { w.expectCounts(2, 2, 0) })
	})
}

func TestSkipLeavesOtherLanesFailing_E11(t *testing.T) {
	scenario(t, func(s *pb.MappingSettings) { s.Lanes = 2 }, nil, func(w *world) {
		for key := range 8 {
			w.put(key, fmt.Sprint(key+1))
		}
		w.raiseOn(numbers(8)...)
		var skipped *pb.FailingBatch
		w.run(70*time.Second, func() {
			skipped = w.failingBatches()[1]
			w.requestSkip(skipped.Id)
		})
		w.after(skipTime, func() {
			if left := w.failingBatches(); len(left) != 1 || w.summary().FailingShards != 1 {
				w.T.Errorf("got %v and %+v, want one failing batch", left, w.summary())
			}
			w.raiseOn()
		})
		w.after(time.Minute, func() { w.expectCounts(8-skipped.Records, skipped.Records, 0) })
	})
}

func TestSkipOfAFinalInvocationDiscardsItsWindow(t *testing.T) {
	scenario(t, func(s *pb.MappingSettings) { s.TumblingWindowS = 10 }, numbers(3), func(w *world) {
		w.handler = func(e event) function.Result {
			if e.IsFinalInvokeForWindow {
				return raises
			}
			return answer(`{"state":{}}`)
		}
		w.run(time.Minute, func() { w.requestSkip(w.expectFailing("1-3")) })
		w.after(skipTime, func() { w.expectCounts(0, 3, 0) })
	})
}
