package replica

import (
	"testing"
	"time"
)

func TestLoadDelaysAnEviction(t *testing.T) {
	for name, c := range map[string]struct {
		tolerance time.Duration
		stays     string // after a put
		evicted   string // after that
	}{
		"no load":                     {0, "sync a b; wait 300ms", "wait 200ms"},
		"saturated disks":             {3 * time.Second, "sync a b; wait 2900ms", "wait 200ms"},
		"the leader is as slow":       {0, "wait 5s; sync a b; wait 300ms", "wait 200ms"},
		"saturated disks, with spare": {3 * time.Second, "sync a b; wait 2900ms", "wait 300ms"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStage(t)
			s.runAll("elect a; sync a b c a b c")
			if name == "saturated disks, with spare" {
				s.runAll("two; accept")
			}
			s.tolerance = c.tolerance
			s.runAll("put a; hedge; hedge; late; " + c.stays)
			if s.pending != nil {
				t.Fatalf("the leader proposes %v", s.pending)
			}
			s.runAll(c.evicted)
			s.expectProposal(1, 2)
		})
	}
}
