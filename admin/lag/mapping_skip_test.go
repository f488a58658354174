package lag

import (
	"testing"

	"shardstream/internal/values"
)

func TestRewindCountsWhatItSkips(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	m, _ := w.addMapping("m", at(0, 4))
	m.Enabled, m.Settings.Unpacks = false, true
	w.must(w.Assignments().Leave(ctx, "g"))
	waiting := w.measured("m").Lag.Records
	for _, to := range []values.StreamPosition{toLatest, toLatest, toOldest} {
		steps, err := w.PlanRewind(ctx, Filter{Name: "m"}, to, 0)
		w.must(err)
		w.must(w.Rewind(ctx, steps))
		if got := w.measured("m").Mapping; waiting == 0 || got.Progress.Skipped != waiting || !got.Unpacks {
			t.Errorf("%d records were waiting; got %+v with %+v", waiting, got, got.Progress)
		}
	}
}
