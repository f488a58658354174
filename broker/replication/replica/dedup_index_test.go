package replica

import (
	"encoding/binary"
	"testing"

	"pgregory.net/rapid"

	"shardstream/stream"
)

func numberedID(n uint64) (id [16]byte) {
	binary.LittleEndian.PutUint64(id[8:], n)
	return id
}

// TestIndexIsLikeAMap_I22 pushes, forgets and cuts entries while their numbers wrap around.
func TestIndexIsLikeAMap_I22(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		table := dedupTable{memory: &DedupBudget{}, first: ^uint32(0) - 20}
		newest, end := map[uint64]stream.Offset{}, stream.Offset(0)
		drop := func(s remembered) {
			for key := range s.keys {
				if newest[key] == s.end {
					delete(newest, key)
				}
			}
		}
		for _, n := range rapid.SliceOfN(rapid.Uint64Range(0, 60), 40, 100).Draw(t, "steps") {
			switch {
			case n > 12:
				end++
				s := remembered{request: numberedID(n), invocation: numberedID(n % 7), end: end}
				table.push(s, 0)
				for key := range s.keys {
					newest[key] = end
				}
			case table.list.len() == 0:
			case n > 3:
				drop(*table.list.at(0))
				table.forgetFirst()
			default:
				drop(*table.list.at(table.list.len() - 1))
				end--
				table.truncate(end)
			}
			table.peak = 0 // a rebuild would also find the older entries of an id whose newest entry was cut
			for id := range uint64(61) {
				for _, key := range []uint64{requestKey(numberedID(id)), invocationKey(numberedID(id))} {
					if s, _ := table.at(key); s.end != newest[key] {
						t.Fatalf("id %d finds the entry that ends at %d, want %d", id, s.end, newest[key])
					}
				}
			}
		}
	})
}

func TestIDsWithTheSameTagStayApart_I22(t *testing.T) {
	var ids []uint64
	for seen, n := map[uint32]uint64{}, uint64(1); ids == nil; n++ {
		tag := tagOf(requestKey(numberedID(n)))
		if other, ok := seen[tag]; ok {
			ids = []uint64{other, n}
		}
		seen[tag] = n
	}
	table := dedupTable{memory: &DedupBudget{}}
	for _, n := range ids {
		table.push(remembered{request: numberedID(n), end: stream.Offset(n)}, 0)
	}
	for _, n := range ids {
		if _, found := table.findRequest(numberedID(n), [16]byte{}, 1); !found {
			t.Errorf("request %d is forgotten", n)
		}
	}
}

func TestIndexDoesNotGrowWithForgottenEntries(t *testing.T) {
	table := dedupTable{memory: &DedupBudget{Limit: 50 * rememberedSize, Clock: &stillEnv{}}}
	for n := range uint64(10_000) {
		table.push(remembered{request: numberedID(n + 1), invocation: numberedID(n + 1)}, 0)
	}
	if len(table.slots) > 6*table.list.len() {
		t.Errorf("%d slots for %d entries", len(table.slots), table.list.len())
	}
}
