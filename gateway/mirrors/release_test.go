package mirrors

import (
	"strings"
	"testing"

	"shardstream/admin/mirrorcheck"
)

func TestTableWarnings(t *testing.T) {
	for name, c := range map[string]struct {
		problem string
		table   mirrorcheck.MirrorTable
		want    []string
	}{
		"idle":         {table: mirrorcheck.MirrorTable{ScannedMs: 30, ComparedMs: 20, ActiveMs: 20}},
		"released":     {table: mirrorcheck.MirrorTable{Released: true}},
		"active":       {table: mirrorcheck.MirrorTable{ScannedMs: 30, ComparedMs: 20, ActiveMs: 30}, want: []string{"a worker at the source writes"}},
		"one scan":     {table: mirrorcheck.MirrorTable{ScannedMs: 30}, want: []string{"unknown whether"}},
		"never copied": {want: []string{"never copied", "unknown whether"}},
		"old":          {table: mirrorcheck.MirrorTable{ScannedMs: 30, ComparedMs: 20, AgeSeconds: 90}, want: []string{"1m30s old", "unknown whether"}},
		"no status":    {problem: "down", want: []string{"unknown whether the table"}},
		"unmirrored":   {table: mirrorcheck.MirrorTable{ScannedMs: 30, ComparedMs: 20, Unmirrored: []string{"a", "b"}}, want: []string{"without a mirror: a, b"}},
	} {
		got := tableWarnings(&mirrorcheck.Mirror{Problem: c.problem}, c.table)
		fits := len(got) == len(c.want)
		for i := 0; fits && i < len(got); i++ {
			fits = strings.Contains(got[i], c.want[i])
		}
		if !fits {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestReleaseWaitsUntilScansShowWhetherAWorkerRuns(t *testing.T) {
	const sinceMs = 100_000
	for name, c := range map[string]struct {
		comparedMs, scannedMs, activeMs int64
		waits                           bool
	}{
		"idle":                      {95_000, 105_000, 95_000, false},
		"perhaps a last checkpoint": {95_000, 105_000, 105_000, true},
		"active since the request":  {105_000, 115_000, 115_000, false},
		"the first scan":            {0, 105_000, 0, true},
		"a copier of 1.1.0":         {0, 115_000, 0, false},
	} {
		if got := needsAnotherScan(mirrorcheck.MirrorTable{ComparedMs: c.comparedMs, ScannedMs: c.scannedMs, ActiveMs: c.activeMs}, sinceMs); got != c.waits {
			t.Errorf("%s: waits: %t", name, got)
		}
	}
}
