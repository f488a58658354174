package copier

import (
	"slices"
	"testing"

	"shardstream/admin/mirrorcheck"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// carry adds the standby charge with a carried position in shard 0, after the mirror has copied 10 records.
func (s *sites) carry(offset int) {
	s.step(round, func() { s.fill(0, 10) })
	s.step(round, func() {
		var after string
		if offset != unreadable {
			after = stream.ContinuationSequence(0, s.source.shard(0).CreatedS, stream.Offset(offset), 0).String()
		}
		s.stream().Mirror.Carried = map[string]*pb.CarriedPosition{"charge": {After: map[uint32]string{0: after}}}
		s.addStandby("charge")
	})
}

func (s *sites) expectCarried(want mirrorcheck.Carried, wantFailure bool) {
	s.T.Helper()
	m := s.shown()
	fails := slices.ContainsFunc(m.Risks(), func(r mirrorcheck.Risk) bool { return r.Consumer == "mapping charge" && !r.Routine })
	if got := m.Standbys[0].Carried; got != want || fails != wantFailure {
		s.T.Errorf("the carried position is %q with the risks %v; want %q, and a failed drill: %t", got, m.Risks(), want, wantFailure)
	}
}

func TestCounterpartSupersedesACarriedPosition(t *testing.T) {
	inSites(t, func(s *sites) {
		s.carry(6)
		s.expectStarts("no counterpart", 6)
		s.expectCarried(mirrorcheck.CarriedComplete, false)
		s.step(round, func() { s.counterpartAt(2) })
		s.step(round, func() { s.inventory.Deliveries = nil })
		s.expectStarts("a deleted counterpart", 2)
		s.expectCarried("", true)
	})
}

func TestUnknownCarriedPositionFailsTheDrill(t *testing.T) {
	inSites(t, func(s *sites) {
		s.carry(unreadable)
		s.expectStarts("an unknown position", 0)
		s.expectCarried(mirrorcheck.CarriedPartial, true)
	})
}

func TestCarriedPositionEndsWithARecoveryOfTheSource_M12(t *testing.T) {
	inSites(t, func(s *sites) {
		s.Do(func() { s.inventory.RecoveryAgeMs = new(int64(1000)) })
		s.carry(6)
		s.expectStarts("reused sequence numbers", 0)
		s.expectCarried(mirrorcheck.CarriedPartial, true)
	})
}
