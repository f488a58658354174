package metadata

import "testing"

func TestVerifiedReplicaLeadsAgain_I27(t *testing.T) {
	for _, level := range []uint32{FeatureCopies, FeatureVerdicts} {
		w := newWorld(t, "a")
		w.must(w.atLevel("a", level))
		id := w.active("orders", 1, "a")
		ref := w.refs(id, "a")[0]
		w.must(suspect("a", 2, ref))
		for _, ref.Verified = range []bool{false, true} {
			w.must(created("a", 2, ref))
			if leads := w.s.Shard(id, 0).GetLeader() != 0; leads != (ref.Verified && level == FeatureVerdicts) {
				t.Errorf("level %d, verified %v: leads %v", level, ref.Verified, leads)
			}
		}
	}
}
