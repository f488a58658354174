package judge

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"
)

// mapped has the final records for the tests of mappings. They arrive at 0 s, 0.5 s, 1 s and 1.5 s.
var mapped = func() (log []Record) {
	for i, key := range []string{"a", "a", "b", "out"} {
		log = append(log, Record{Sequence: fmt.Sprint(i + 1), Key: key, Value: fmt.Sprint("v", i), ArrivalMs: int64(500 * i), At: time.Hour})
	}
	return log
}()

func calledWith(from, to, done int) Call {
	return Call{Shard: "s", Records: slices.Clone(mapped[from:to]), Done: done}
}

func finalCall(startMs int64, from, to int) Call {
	return Call{Shard: "s", Final: true, StartMs: startMs, State: Sum{}.With(mapped[from:to])}
}

// expectOf checks a mapping whose n-th call begins at the time n. All puts were acknowledged at one time.
func expectOf(t *testing.T, name string, m Mapping, acknowledged Time, want ...string) {
	t.Helper()
	h := &History{Readings: []Reading{{Shard: "s", Final: true, Records: mapped}}, Shards: []Shard{{ID: "s"}}, Mappings: []Mapping{m}}
	for _, r := range mapped {
		h.Puts = append(h.Puts, Put{Key: r.Key, Value: r.Value, Returned: acknowledged, Outcome: Acknowledged, Place: Place{"s", r.Sequence}})
	}
	for i := range m.Calls {
		m.Calls[i].Span = Span{Time(i), max(m.Calls[i].To, Time(i+1))}
	}
	found, counts := h.Check()
	if slices.Sort(want); !slices.Equal(slices.Sorted(maps.Keys(counts)), want) {
		t.Errorf("%s: found %v, want %q", name, found, want)
	}
}

func TestMappingChecks(t *testing.T) {
	check := func(name string, change func(*Mapping), want ...string) {
		t.Helper()
		m := Mapping{
			Excluded: "out", Attempts: 2, Discarded: []Place{{"s", "3"}}, Reported: Totals{2, 1, 1, 0},
			Calls: []Call{calledWith(0, 1, 1), calledWith(1, 2, 1), calledWith(2, 3, 0), calledWith(2, 3, 0)},
		}
		change(&m)
		expectOf(t, name, m, 0, want...)
	}
	repeat := func(m *Mapping) { m.Calls = slices.Repeat(m.Calls, 2) }
	check("all calls come twice", repeat)
	check("a skipped record", func(m *Mapping) { m.Calls, m.Reported.Handled = m.Calls[1:], 1 }, Unaccounted)
	check("a failure counts as success", func(m *Mapping) { m.Calls[0].Done = 0 }, Unaccounted, WrongTotals)
	check("no failure record", func(m *Mapping) { m.Discarded = nil }, Unaccounted, WrongTotals)
	check("no retry", func(m *Mapping) { m.Calls = m.Calls[:3] }, WrongDiscard)
	check("other data", func(m *Mapping) { m.Calls[0].Records[0].Value = "x" }, WrongEvent)
	check("no filter", func(m *Mapping) { m.Calls[2] = calledWith(2, 4, 0) }, WrongEvent)
	check("swapped calls", func(m *Mapping) { slices.Reverse(m.Calls) }, CallOrder)
	for _, wrong := range []Totals{{3, 1, 1, 0}, {2, 0, 1, 0}, {2, 1, 0, 0}, {2, 1, 1, 1}} {
		check(fmt.Sprint("reports ", wrong), func(m *Mapping) { repeat(m); m.Reported = wrong }, WrongTotals)
	}
	check("a rewind", func(m *Mapping) { repeat(m); m.Rewinds, m.Reported.Handled = []Time{4}, 4 })
	check("a rewind is undone", func(m *Mapping) { m.Rewinds = []Time{1} }, Unaccounted)
	check("two calls of a shard", func(m *Mapping) { m.Calls[1].To = 9 }, Overlap)
	check("two lanes", func(m *Mapping) { m.Calls[1].To, m.Parallel = 9, true })
	check("two calls of a key", func(m *Mapping) { m.Calls[0].To, m.Parallel = 9, true }, Overlap)
	check("during a fault", func(m *Mapping) { m.Calls[1].To, m.Unsafe = 9, []Span{{2, 3}} })
	check("after a fault", func(m *Mapping) { m.Calls[1].To, m.Unsafe = 9, []Span{{0, 2}} }, Overlap)
}

func TestWindowChecks(t *testing.T) {
	ending := func(finals ...Call) Mapping {
		return Mapping{WindowMs: 1000, Reported: Totals{Handled: 4}, Calls: append([]Call{calledWith(0, 4, 4)}, finals...)}
	}
	first, second := finalCall(0, 0, 2), finalCall(1000, 2, 4)
	doubled := first
	doubled.State = Sum{}.With(mapped[:1]).With(mapped[:1])
	expectOf(t, "a window comes twice", ending(first, first, second), 0)
	expectOf(t, "no final call", ending(first), 0, WindowSum)
	expectOf(t, "a replay lacks the start", ending(first, finalCall(0, 1, 2), second), 0, WindowSum)
	expectOf(t, "an early end", ending(finalCall(0, 0, 1), first, second), 0, WindowSum)
	expectOf(t, "a record counts twice", ending(doubled, second), 0, WindowSum)
	expectOf(t, "two windows in one", ending(finalCall(0, 0, 4)), 0, WindowSum)
	expectOf(t, "an empty state", ending(first, finalCall(0, 0, 0), second), 0, WindowSum)
	split := ending(finalCall(0, 0, 1), finalCall(0, 1, 2), second)
	expectOf(t, "a record within the grace", split, 5*time.Second, WindowSum)
	expectOf(t, "a record after the grace", split, 6*time.Second)
	if ended, reopened := split.Windows(); ended != 2 || reopened != 1 {
		t.Errorf("%d windows, %d of them reopened", ended, reopened)
	}
}
