package metadata

import (
	"bytes"
	"fmt"
	"testing"
)

// digestedWorld returns a world whose streams need this many turns of a Digester.
func digestedWorld(t *testing.T, turns int) *world {
	w := newWorld(t, "a")
	for i := range 2 * turns {
		w.active(fmt.Sprint("s", i), rehashedShards/2, "a")
	}
	return w
}

func TestDigestDoesNotDependOnEarlierStates_I26(t *testing.T) {
	w := digestedWorld(t, 3)
	var d Digester
	first := w.s
	before := d.Digest(first)
	w.must(tag(w.s.StreamByName("s5").GetId(), 9, "k"))
	if after := d.Digest(w.s); bytes.Equal(after, before) || !bytes.Equal(after, new(Digester).Digest(w.s)) {
		t.Error("the digest misses a change, or differs from that of a new Digester")
	}
	if !bytes.Equal(d.Digest(first), before) {
		t.Error("an earlier state has another digest now")
	}
}

func TestDigestsFindCorruptionInTurn_I26(t *testing.T) {
	const turns = 3
	w := digestedWorld(t, turns)
	var d Digester
	for _, s := range w.s.Streams() {
		intact := d.Digest(w.s)
		w.s.Shards(s.GetId())[7].Epoch++
		digests := 1
		for ; bytes.Equal(d.Digest(w.s), intact); digests++ {
			if digests == turns {
				t.Fatalf("%d digests have missed the corruption of %s", turns, s.GetName())
			}
		}
	}
}

func TestDigestOfAnIdleClusterCostsTheSameWithMoreShards(t *testing.T) {
	cost := func(turns int) float64 {
		w := digestedWorld(t, turns)
		var d Digester
		return testing.AllocsPerRun(2, func() { d.Digest(w.s) })
	}
	if small, large := cost(1), cost(5); large > 1.5*small {
		t.Errorf("a digest makes %.0f allocations, and %.0f with five times the shards", small, large)
	}
}
