package replica

import (
	"slices"
	"testing"
)

// expectProposal accepts the leader's proposal, which must have the given in-sync set.
func (s *stage) expectProposal(inSync ...uint64) {
	s.t.Helper()
	if got := slices.Sorted(slices.Values(s.pending.GetInSync())); !slices.Equal(got, inSync) {
		s.t.Fatalf("the leader proposes the in-sync set %v, want %v", got, inSync)
	}
	s.runAll("accept")
}

// withBarredFollower returns a stage on which c has stalled briefly, and has caught up again.
func withBarredFollower(t *testing.T) *stage {
	s := newStage(t)
	s.runAll("elect a; sync a b c a b c; put a; sync a b; wait 600ms")
	s.expectProposal(1, 2)
	s.runAll("sync c; wait 100ms")
	return s
}

func TestBarredFollowerReplacesASlowMember(t *testing.T) {
	s := withBarredFollower(t)
	s.slow = "b"
	s.runAll("put a; sync a c b; wait 100ms")
	s.expectProposal(1, 3)
}

func TestRequiredFollowerThatStallsStaysBarred(t *testing.T) {
	for _, until := range []string{"wait 20s", "fence b; wait 100ms"} {
		s := withBarredFollower(t)
		s.view.Members[1].Maintenance = true
		s.publish()
		s.runAll("wait 100ms")
		s.expectProposal(1, 2, 3)
		s.runAll("put a; sync a b; wait 2500ms")
		s.expectProposal(1, 2)
		s.runAll("sync c c c; wait 5s")
		if s.pending != nil {
			t.Fatalf("during the bar, the leader proposes %v", s.pending)
		}
		s.runAll(until)
		s.expectProposal(1, 2, 3)
	}
}
