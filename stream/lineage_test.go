package stream

import (
	"maps"
	"testing"
)

// relative is a shard's number, and then those of its parents.
type relative []uint32

func (r relative) GetNumber() uint32    { return r[0] }
func (r relative) GetParents() []uint32 { return r[1:] }

func TestShardsWaitThroughFinishedParents(t *testing.T) {
	shards := []relative{{1}, {2, 0}, {3, 2, 1}, {4, 3}} // shard 0 is forgotten
	got := Waiting(shards, func(r relative) bool { return r.GetNumber() == 1 })
	if want := map[uint32]bool{1: false, 2: false, 3: true, 4: true}; !maps.Equal(got, want) {
		t.Errorf("got %v", got)
	}
}
