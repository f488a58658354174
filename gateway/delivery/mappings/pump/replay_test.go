package pump

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"shardstream/gateway/delivery/outcall/function"
	"shardstream/internal/ownstore/assignments"
	"shardstream/internal/ownstore/checkpoints"
	pb "shardstream/proto/shardstream/v1"
)

// counts is a handler that counts a window's records, and fails for the record "bad".
func counts(e event) function.Result {
	if e.has("bad") >= 0 {
		return raises
	}
	return answer(fmt.Sprintf(`{"state":{"count":%d}}`, e.State.Count+len(e.records)))
}

func strictWindow(s *pb.MappingSettings) {
	s.TumblingWindowS, s.MaxAgeS, s.MaxRetries, s.BatchSize = 600, 60, 0, 1
}

func (w *world) expectSums(want ...int) {
	w.T.Helper()
	var got []int
	for _, e := range w.events {
		if e.IsFinalInvokeForWindow {
			got = append(got, e.State.Count)
		}
	}
	if !slices.Equal(got, want) {
		w.T.Errorf("the windows end with %v, want %v", got, want)
	}
}

func (w *world) storedCheckpoints() map[uint32]*pb.MappingCheckpoint {
	stored, err := checkpoints.Store(w.store()).Load(w.T.Context(), mappingID)
	if err != nil {
		w.T.Error(err)
	}
	return stored[mappingID]
}

// expectTotals checks shard 0.
func (w *world) expectTotals(want *pb.MappingTotals) {
	w.T.Helper()
	if got := w.storedCheckpoints()[0].GetTotals(); !proto.Equal(got, want) {
		w.T.Errorf("got the totals {%v}, want {%v}", got, want)
	}
}

func TestReplayGivesTheSameSum_E10(t *testing.T) {
	for name, interrupt := range map[string]func(*world, *process){
		"restart":  func(w *world, p *process) { p.cancel(); w.start() },
		"failover": func(w *world, p *process) { p.Dead = true; w.start() },
		"update": func(w *world, _ *process) {
			w.putMapping(mappingID, func(m *pb.Mapping) { m.Settings.BatchSize = 100 })
		},
		"recovery": func(w *world, _ *process) { w.Recover(w.shardOf(0), 5) },
	} {
		t.Run(name, func(t *testing.T) {
			scenario(t, strictWindow, []string{"1", "bad", "2", "3", "bad"}, func(w *world) {
				w.handler = counts
				p := w.run(2*time.Minute, func() {})
				w.Do(func() {
					w.expectTotals(&pb.MappingTotals{})
					w.handler = func(event) function.Result { return raises }
					interrupt(w, p)
				})
				w.after(time.Minute, func() {
					if w.handler = counts; w.summary().FailingShards != 1 {
						t.Errorf("a replay that fails shows %v", w.summary())
					}
				})
				w.after(time.Minute, func() { w.put(0, "4") })
				w.after(time.Second, func() { w.put(0, "bad") })
				w.after(10*time.Minute, func() {
					w.expectSums(4)
					w.expectTotals(&pb.MappingTotals{Handled: 4, Discarded: 3})
					if left := w.storedCheckpoints()[0].Replay; len(w.failures) != 3 || left != nil {
						t.Errorf("got %d failure records, and the replay %v", len(w.failures), left)
					}
				})
			})
		})
	}
}

func TestReplayOutlastsTheWaitForAPreviousCall(t *testing.T) {
	scenario(t, strictWindow, numbers(2), func(w *world) {
		w.handler = counts
		w.run(2*time.Minute, func() {}).stop()
		w.Do(func() {
			n := assignments.Notice{Gateway: "gone", Mapping: mappingID, Left: map[uint32]time.Duration{0: 5 * time.Minute}}
			if err := assignments.Store(w.store()).Post(w.T.Context(), "epoch", n); err != nil {
				t.Error(err)
			}
		})
		w.run(10*time.Minute, func() {
			if w.expectSums(2); w.summary().Error == nil {
				t.Error("the shard has not reported its wait")
			}
		})
	})
}

func TestReplayWithOtherFiltersHasRetriesButNoAgeLimit(t *testing.T) {
	change := func(s *pb.MappingSettings) { strictWindow(s); s.Filters = []string{`{"partitionKey":["0"]}`} }
	scenario(t, change, numbers(2), func(w *world) {
		w.handler = counts
		w.put(1, "bad")
		w.run(2*time.Minute, func() { w.putMapping(mappingID, func(m *pb.Mapping) { m.Settings.Filters = nil }) })
		w.after(10*time.Minute, func() {
			w.expectSums(2)
			w.expectFailure("RetryAttemptsExhausted")
		})
	})
}

func TestReplayIsVoidForOtherRecordsAndAfterAnotherWriter(t *testing.T) {
	for name, change := range map[string]func(*world){
		"recovery": func(w *world) { w.Recover(w.shardOf(0), 1); w.put(0, "new") },
		"rewind":   func(w *world) { c := w.storedCheckpoints()[0]; c.Version++; w.rewind(c) },
	} {
		t.Run(name, func(t *testing.T) {
			scenario(t, strictWindow, []string{"1", "bad"}, func(w *world) {
				w.handler = counts
				w.run(time.Second, func() { w.all[1].data = "mended"; change(w) })
				w.after(11*time.Minute, func() { w.expectSums(2) })
			})
		})
	}
}

func TestManyDiscardsEndAWindowEarly(t *testing.T) {
	scenario(t, strictWindow, slices.Repeat([]string{"bad", "1"}, maxEdges/2-1), func(w *world) {
		w.handler = counts
		w.run(time.Minute, func() {
			if size := proto.Size(w.storedCheckpoints()[0].Replay); size > 1100 {
				t.Errorf("the replay has %d bytes", size)
			}
			w.put(0, "bad")
			w.put(0, "1")
		})
		w.after(time.Second, func() {
			if w.expectSums(maxEdges / 2); !w.events[len(w.events)-1].IsWindowTerminatedEarly {
				t.Error("the event does not say that the window has ended early")
			}
		})
	})
}

func TestWindowWithoutItsLastCallCountsAsDiscarded(t *testing.T) {
	scenario(t, strictWindow, numbers(3), func(w *world) {
		w.handler = counts
		w.run(time.Second, func() { w.handler = func(event) function.Result { return raises } })
		w.after(11*time.Minute, func() { w.expectTotals(&pb.MappingTotals{Discarded: 3}) })
	})
}
