package aging

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"shardstream/test/harness/mutants"
)

// dayOf returns how long a day of retention lasts in a run. The cluster needs three such days to reach its steady state,
// and must do so before the third window. With less than a minute, records would expire before a slow client reads them.
func dayOf(length time.Duration) time.Duration {
	return min(max(length/10, time.Minute), 3*time.Minute)
}

// shortDays returns the source edits that make a cluster reach its steady state within three days of the given length.
func shortDays(day time.Duration) mutants.Mutant {
	hour := day / 24
	retention := func(file, prefix string) mutants.Edit {
		return mutants.Edit{file, prefix + "Retention(s)", fmt.Sprintf("%sRetention(s)/time.Hour*%d", prefix, hour)}
	}
	return mutants.Mutant{Name: "short-days", Edits: []mutants.Edit{
		// The retention, and the delays after which the cluster frees what has expired.
		retention("metadata/time.go", "periodStart := SubtractUptime(c, nowMs, "),
		retention("metadata/time.go", "since := SubtractUptime(c, nowMs, "),
		shorten("metadata/forget.go", "ForgetAfter = ", "time.Hour", hour),
		{"metadata/apply_update.go", "dayMs = 24 * 3600 * 1000", fmt.Sprint("dayMs = ", day.Milliseconds())},
		retention("broker/replication/shards/background.go", ":= metadata."),
		shorten("broker/replication/shards/background.go", "trimSlack = ", "10 * time.Minute", hour),
		shorten("broker/storage/recordlog/log.go", "c.SegmentAge, 3*", "time.Hour", hour),
		shorten("broker/storage/recordlog/spill.go", "minSegmentAge = ", "time.Hour", day),
		retention("broker/replication/archive/evict.go", "return metadata."),
		shorten("broker/replication/archive/upload.go", "expireEvery = ", "10 * time.Minute", hour),
		shorten("broker/replication/archive/sweep.go", "grace = ", "time.Hour", day/4), // it must outlast a read

		// Bounded stores that would still be filling up in the third window.
		shorten("broker/replication/archive/entry.go", "unfinishedLife = ", "5 * time.Minute", day/2),
		shorten("broker/replication/replica/dedup.go", "s.since >= now-", "stream.ReplayWindow", 5*day/2),
		{"broker/consumers/leases/leader.go", "minGrowth = 4 << 20", "minGrowth = 128 << 10"},

		// Periodic work must run many times in a window, or the window's level would depend on the phase.
		shorten("broker/replication/shards/background.go", "trimEvery = ", "time.Minute", day/6),
		shorten("broker/replication/archive/upload.go", "return ", "max(a.cfg.After, minQuiet)", day/6),
		{"broker/storage/recordlog/purge.go", "purgeGap = 45", fmt.Sprint("purgeGap = ", int(day.Seconds()/6))},
		{"broker/storage/recordlog/purge.go", "purgePause = 20", "purgePause = 2"},

		// A heap profile costs too much CPU for each sample. Only the second collection empties the pools.
		{"cmd/internal/serve/admin.go", `"net/http/pprof"`, `"net/http/pprof"; "fmt"; "runtime"`},
		{"cmd/internal/serve/admin.go", "pprof.Index)", `pprof.Index)
			mux.HandleFunc("GET /debug/live-heap", func(w http.ResponseWriter, _ *http.Request) {
				runtime.GC()
				runtime.GC()
				var stats runtime.MemStats
				runtime.ReadMemStats(&stats)
				fmt.Fprintln(w, "bytes", stats.HeapAlloc)
			})`},
	}}
}

// shorten returns the edit that replaces a duration after a prefix.
func shorten(file, prefix, duration string, to time.Duration) mutants.Edit {
	return mutants.Edit{file, prefix + duration, fmt.Sprintf("%stime.Duration(%d)", prefix, to)}
}

func TestShortDaysFitTheCode(t *testing.T) { shortDays(time.Minute).Apply(t) }

func build(t *testing.T, day time.Duration) (program string) {
	program = filepath.Join(t.TempDir(), "shardstream")
	cmd := exec.CommandContext(t.Context(), "go", "build", "-overlay", shortDays(day).Apply(t), "-o", program, "shardstream/cmd/shardstream")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	return program
}
