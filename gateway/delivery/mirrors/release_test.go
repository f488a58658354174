package mirrors

import (
	"testing"

	"shardstream/admin/mirrorcheck"
)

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
	} {
		if got := needsAnotherScan(mirrorcheck.MirrorTable{ComparedMs: c.comparedMs, ScannedMs: c.scannedMs, ActiveMs: c.activeMs}, sinceMs); got != c.waits {
			t.Errorf("%s: waits: %t", name, got)
		}
	}
}
