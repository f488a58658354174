package pump

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"shardstream/gateway/delivery/outcall/function"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/test/harness/pack"
)

// putAggregate puts an aggregate of the KPL into shard 0. Each part has its own key. The world does not follow parts.
func (w *world) putAggregate(parts ...string) {
	var pairs []string
	for i, p := range parts {
		pairs = append(pairs, fmt.Sprintf("k%d=%s", i, p))
	}
	r := w.put(0, pack.Aggregate(pairs...))
	r.filtered, r.gone = true, true
}

func TestStoredMappingOnAConsumerKeepsAggregates(t *testing.T) {
	scenario(t, func(*pb.MappingSettings) {}, nil, func(w *world) {
		w.Must(&pb.Command{Op: &pb.Command_RegisterConsumer{RegisterConsumer: &pb.RegisterConsumer{StreamId: w.ID, Name: "c"}}})
		consumer := fmt.Sprint("c:", w.State.Stream(w.ID).Consumers[0].CreatedMs/1000)
		w.putMapping("stored", func(m *pb.Mapping) { m.Settings.Consumer = consumer })
		w.putMapping(mappingID, func(m *pb.Mapping) { m.Enabled = false })
		w.putAggregate("a", "b")
		w.run(time.Second, func() { w.expectCalls(w.all[0].data[:8]) })
	})
}

func TestFiltersAndBatchSizeApplyToParts(t *testing.T) {
	scenario(t, func(s *pb.MappingSettings) {
		s.Unpacks, s.BatchSize, s.Filters = true, 2, []string{`{"data":{"n":[1,2,3,4]}}`}
	}, nil, func(w *world) {
		w.putAggregate(`{"n":0}`, `{"n":1}`, `{"n":2}`, `{"n":0}`)
		w.putAggregate(`{"n":0}`, "text")
		w.put(0, `{"n":3}`)
		w.putAggregate(`{"n":4}`, `{"n":1}`)
		w.run(time.Second, func() {
			w.expectCalls(`{"n":1} {"n":2}|{"n":3} {"n":4}|{"n":1}`)
			w.expectTotals(&pb.MappingTotals{Handled: 3, Filtered: 1, NotJson: 1})
			if !strings.Contains(string(w.events[0].raw), `"partitionKey":"k2"`) {
				t.Errorf("got %s", w.events[0].raw)
			}
		})
	})
}

func TestBisectionDiscardsOnlyThePartThatFails(t *testing.T) {
	scenario(t, func(s *pb.MappingSettings) { s.Unpacks, s.Bisect, s.MaxRetries = true, true, 0 }, nil, func(w *world) {
		w.handler = counts
		w.putAggregate("a", "bad", "c")
		w.run(time.Second, func() {
			w.expectCalls("a bad c|a bad|a|bad|c")
			w.expectTotals(&pb.MappingTotals{Discarded: 1})
		})
	})
}

func TestSuccessorContinuesWithinAnAggregate(t *testing.T) {
	for calls, totals := range map[string]*pb.MappingTotals{"bad|c": {Handled: 1}, "": {Expired: 1}} {
		scenario(t, func(s *pb.MappingSettings) { s.Unpacks, s.BatchSize = true, 1 }, nil, func(w *world) {
			w.handler = counts
			w.putAggregate("a", "bad", "c")
			w.run(time.Second, func() { w.expectTotals(&pb.MappingTotals{}) }).stop()
			w.Do(func() {
				w.events, w.handler = nil, func(event) function.Result { return answer("") }
				w.Expire(0, totals.Expired)
			})
			w.run(time.Minute, func() { w.expectCalls(calls); w.expectTotals(totals) })
		})
	}
}

func TestReportedPartRepeatsItsAggregate(t *testing.T) {
	for window, calls := range map[uint32]string{0: "1 a b|a b", 10: "1|a b|a b|"} {
		change := func(s *pb.MappingSettings) { s.Unpacks, s.ReportsFailures, s.TumblingWindowS = true, true, window }
		scenario(t, change, numbers(1), func(w *world) {
			w.handler = func(e event) function.Result {
				if i := e.has("b"); i >= 0 {
					w.handler = counts
					return e.reporting(i)
				}
				return counts(e)
			}
			w.putAggregate("a", "b")
			w.run(time.Minute, func() {
				if w.expectCalls(calls); window > 0 {
					w.expectSums(3)
				}
			})
		})
	}
}

func TestLanesShareAnAggregate(t *testing.T) {
	scenario(t, func(s *pb.MappingSettings) { s.Unpacks, s.Lanes, s.BatchSize = true, 3, 2 }, nil, func(w *world) {
		w.putAggregate(numbers(20)...)
		w.run(time.Second, func() {
			var got []string
			for _, e := range w.events {
				for _, r := range e.records {
					got = append(got, r.data)
				}
			}
			if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(numbers(20)))) {
				t.Errorf("got %v", got)
			}
			w.expectTotals(&pb.MappingTotals{Handled: 1})
		})
	})
}
