package pump

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/gateway/delivery/outcall/function"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
	"shardstream/test/harness/form"
	"shardstream/test/harness/mutants"
)

var (
	runs = flag.Int("runs", form.Size(16, 2000), "how many random schedules TestSchedules runs")
	from = flag.Uint64("from", 0, "the first seed")
)

// TestSchedules runs three gateways whose calls fail, lose their answers, pause and kill them, while the
// function fails, shards split, records expire, and recoveries reuse offsets. The world checks E1 to E5, and E10.
// Schedules with only planned changes check E9 too.
func TestSchedules(t *testing.T) {
	form.Slow(t)
	for seed := *from; seed < *from+uint64(*runs); seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { synctest.Test(t, func(t *testing.T) { runSchedule(t, seed) }) })
		if seed%2 == 0 {
			t.Run(fmt.Sprint("planned=", seed/2), func(t *testing.T) { synctest.Test(t, func(t *testing.T) { runPlannedSchedule(t, seed/2) }) })
		}
		if t.Failed() {
			return
		}
	}
}

func runSchedule(t *testing.T, seed uint64) {
	windows, discards := seed%4 == 3, seed%8 == 7
	w := newWorld(t, seed, func(s *pb.MappingSettings) {
		s.BatchSize, s.BatchingWindowS, s.Bisect, s.ReportsFailures = uint32(2+seed%5), uint32(seed/4%2), seed%3 == 0, seed%2 == 0
		if s.Filters = []string{`{"data":{"skip":[false]}}`}; windows {
			if s.TumblingWindowS = 5; discards {
				s.MaxRetries = 0
			}
		} else {
			s.Lanes, s.MaxRetries = uint32(1+seed%7%3), 1
		}
	})
	w.Faults = 1 + w.Rand.IntN(6)
	sums := map[string]int{}
	w.handler = func(e event) function.Result {
		poison := slices.IndexFunc(e.records, func(r *record) bool { return strings.Contains(r.data, "true}") })
		switch {
		case w.Chance(3 * w.Faults):
			return function.Result{Problem: "busy"}
		case discards && e.IsFinalInvokeForWindow:
			window := e.ShardID + e.Window.Start.String()
			if sum, ended := sums[window]; ended && sum != e.State.Count {
				t.Errorf("E10: a window has ended with %d records, and its replay with %d", sum, e.State.Count)
			}
			sums[window] = e.State.Count
		case discards && w.Chance(25), w.Chance(w.Faults), poison >= 0 && !w.settings().ReportsFailures:
			return raises
		case poison >= 0:
			return e.reporting(poison)
		case e.IsFinalInvokeForWindow:
			w.checkSum(e)
			sums[e.ShardID+e.Window.Start.String()] = e.State.Count
		}
		return answer(fmt.Sprintf(`{"state":{"count":%d}}`, e.State.Count+len(e.records)))
	}
	gateways := make([]*process, 3)
	for range 200 {
		w.after(time.Second/2, func() {
			for i, p := range gateways {
				if p != nil && (p.Dead || w.Chance(1)) {
					p.cancel()
					p = nil
				}
				if p == nil {
					gateways[i] = w.start()
				}
			}
			w.checkTotals()
			for range w.Rand.IntN(5) {
				skip := w.Chance(10)
				w.put(w.Rand.IntN(16), fmt.Sprintf(`{"n":%d,"skip":%t,"poison":%t}`, len(w.all), skip, !windows && w.Chance(3))).filtered = skip
			}
			sh := w.shardOf(w.Rand.IntN(16))
			switch end := uint64(len(w.Logs[sh.Number].Records)); {
			case w.Chance(2):
				w.Split(sh)
			case w.Chance(1):
				w.putMapping(mappingID, func(m *pb.Mapping) { m.Settings.BatchSize++ })
			case seed%4 == 1 && w.Chance(5):
				w.Expire(sh.Number, min(end, w.cursors[sh.Number].GetOffset()+w.Rand.Uint64N(4)))
			case seed%8 == 2 && w.Chance(4):
				w.Recover(sh, end-min(end, w.Rand.Uint64N(8)))
			}
		})
	}
	w.Do(func() {
		w.Faults = 0
		w.start()
	})
	w.after(3*time.Minute, func() {
		w.checkSettled(w.all)
		total := 0
		for _, n := range sums {
			total += n
		}
		if w.checkTotals(); discards {
			total += int(w.summary().Totals.Discarded)
		}
		if want := len(slices.DeleteFunc(slices.Clone(w.all), func(r *record) bool { return r.filtered })); windows && total != want {
			t.Errorf("E1: the windows have %d records instead of %d", total, want)
		}
	})
}

// checkTotals requires that each record below a cursor counts once. A recovery gives an offset to several records.
func (w *world) checkTotals() {
	for _, c := range w.storedCheckpoints() {
		if n := c.Totals; c.Cursor.Recoveries == 0 && n.Handled+n.Filtered+n.Discarded+n.Expired != c.Cursor.Offset {
			w.T.Errorf("E1: the totals at offset %d are %v", c.Cursor.Offset, n)
		}
	}
}

// checkSum compares the final state of a window with the records that arrived in it.
func (w *world) checkSum(e event) {
	shard, _ := stream.ParseShardName(e.ShardID)
	want := 0
	for _, r := range w.Logs[shard].Records {
		if !r.filtered && r.arrival >= e.Window.Start.UnixMilli() && r.arrival < e.Window.End.UnixMilli() {
			want++
		}
	}
	if e.State.Count != want {
		w.T.Errorf("E1: a window ends with %d of its %d records", e.State.Count, want)
	}
}

const dir = "gateway/delivery/mappings/pump/"

// The rule of each mutant is the invariant that TestSchedules must report.
var allMutants = []mutants.Mutant{
	{Name: "checkpoint-passes-waiting", Rule: "E1", Edits: []mutants.Edit{{dir + "progress.go", "if f == outcomeWaiting {", "if to == st.end {"}}},
	{Name: "checkpoint-inside-window", Rule: "E1", Edits: []mutants.Edit{{dir + "shard.go", "if s.window == nil {", "if true {"}}},
	{Name: "settling-leader-ends-window", Rule: "E1", Edits: []mutants.Edit{{dir + "scan.go", "event == nil && !p.Settling", "event == nil"}}},
	{Name: "tail-survives-read", Rule: "E1", Edits: []mutants.Edit{{dir + "tail.go", "event == nil || !t.isLive", "!t.isLive"}}},
	{Name: "recovery-unnoticed", Rule: "E1", Edits: []mutants.Edit{{"metadata/mapping.go", "PositionOf(cursor).surviving(sh)", "cursor.GetOffset()"}}},
	{Name: "failure-record-tried-once", Rule: "E2", Edits: []mutants.Edit{{dir + "discard.go", "return s.cfg.PutRecord(s.job.finishing, failures, s.worker.id+\"/\"+shard, plain)", "_ = s.cfg.PutRecord(s.job.finishing, failures, s.worker.id, plain)"}}},
	{Name: "epoch-unchecked", Rule: "E3", Edits: []mutants.Edit{{"internal/ownstore/checkpoints/checkpoints.go", "assignments.Holds(mapping, epoch)}", "assignments.Holds(mapping, epoch)}[:0]"}}},
	{Name: "late-write-counts", Rule: "E3", Edits: []mutants.Edit{{"internal/ownstore/items.go", "FormatUint(number, 10)", "FormatUint(1, 10)"}}},
	{Name: "child-does-not-wait", Rule: "E4", Edits: []mutants.Edit{{dir + "shard.go", "range s.parents {", "range s.parents[:0] {"}}},
	{Name: "lanes-ignore-keys", Rule: "E4", Edits: []mutants.Edit{{dir + "scan.go", "len(record.PartitionKey) > 0", "false"}}},
	{Name: "update-does-not-wait", Rule: "E9", Edits: []mutants.Edit{{dir + "worker.go", "<-previous", ""}}},
	{Name: "notice-ignored", Rule: "E9", Edits: []mutants.Edit{{dir + "worker.go", "err = s.awaitNotices(ctx)", ""}}},
	{Name: "hang-up-ends-call", Rule: "E9", Edits: []mutants.Edit{{dir + "handover.go", "finishing.Err() == nil", "true"}}},
	{Name: "replacement-ignores-notice", Rule: "E9", Edits: []mutants.Edit{{dir + "handover.go", "n.Work == work", "work == n.Mapping"}}},
	{Name: "replacement-comes-early", Rule: "E9", Edits: []mutants.Edit{{dir + "notices.go", "streams[c.Stream] = true", ""}}},
	{Name: "totals-count-again", Rule: "E1", Edits: []mutants.Edit{{dir + "progress.go", "pr.sums = tally{}", ""}}},
	{Name: "replay-gives-up", Rule: "E10", Edits: []mutants.Edit{{dir + "replay.go", "s.MaxRetries = -1", ""}}},
	{Name: "replay-forgets-discards", Rule: "E10", Edits: []mutants.Edit{{dir + "replay.go", "return outcomeDiscarded", ""}}},
	{Name: "last-call-before-save", Rule: "E10", Edits: []mutants.Edit{{dir + "shard.go", "err := s.save()", "var err error"}}},
	{Name: "miss-counts", Rule: "E5", Edits: []mutants.Edit{{dir + "rules.go", "case !r.reached: // E5", "case !r.reached && b.attempts >= 1:"}}},
}

// TestMutants checks that each mutant fits the code. With SHARDSTREAM_LONG, it also runs them.
func TestMutants(t *testing.T) {
	for _, m := range allMutants {
		m.Catch(t, false, m.Rule+": .*", "-run=^TestSchedules$", ".", "-runs=1000")
	}
}
