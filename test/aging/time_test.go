package aging

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"shardstream/test/harness/mutants"
)

// The shortest retention is a day. So that records expire, the test builds a program in which these times are shorter.
const (
	day  = 3 * time.Minute
	hour = day / 24
)

// shortDays changes the retention, and the delays after which the cluster frees what has expired.
var shortDays = mutants.Mutant{Name: "short-days", Edits: []mutants.Edit{
	shorten("metadata/time.go", "max(SubtractUptime(c, nowMs, time.Duration(s.GetRetentionHours())*", "time.Hour", hour),
	shorten("metadata/time.go", ":= SubtractUptime(c, nowMs, time.Duration(s.GetRetentionHours())*", "time.Hour", hour),
	shorten("metadata/forget.go", "ForgetAfter = ", "time.Hour", hour),
	{"metadata/apply_update.go", "dayMs = 24 * 3600 * 1000", fmt.Sprint("dayMs = ", day.Milliseconds())},
	shorten("broker/shards/background.go", "(s.RetentionHours) * ", "time.Hour", hour),
	shorten("broker/shards/background.go", "trimSlack = ", "10 * time.Minute", hour),
	shorten("broker/recordlog/log.go", "c.SegmentAge, 3*", "time.Hour", hour),
	shorten("broker/archive/evict.go", "(s.RetentionHours)*", "time.Hour", hour),
	shorten("broker/archive/upload.go", "expireEvery = ", "10 * time.Minute", hour),
	shorten("broker/archive/sweep.go", "grace = ", "time.Hour", time.Minute), // it must outlast a read
}}

// shorten returns the edit that replaces a duration after a prefix.
func shorten(file, prefix, duration string, to time.Duration) mutants.Edit {
	return mutants.Edit{file, prefix + duration, fmt.Sprintf("%stime.Duration(%d)", prefix, to)}
}

func TestShortDaysFitTheCode(t *testing.T) { shortDays.Apply(t) }

func build(t *testing.T) (program string) {
	program = filepath.Join(t.TempDir(), "shardstream")
	cmd := exec.CommandContext(t.Context(), "go", "build", "-overlay", shortDays.Apply(t), "-o", program, "shardstream/cmd/shardstream")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	return program
}
