package replica

import "hash/maphash"

// slot is an element of dedupTable.slots, a hash table with linear probing that finds the newest entry with a key. With
// thousands of busy shards, no table stays in the CPU cache, and each pointer of a Go map costs a cache miss. Here a put
// touches one place for each id.
//
// Entries are numbered consecutively, and a slot names its entry by that number: list[i] has the number first+i. Forgetting
// the oldest entry only increases first, and touches no slot. The entry's slots then point before the list, and the next
// rehash drops them. A cut removes the newest entries, whose numbers are reused, so it must mark their slots as cutSlot.
// Emptying those slots would end the probing for other keys too early.
type slot struct {
	tag    uint32 // from tagOf, or one of the constants below
	number uint32 // the low bits of the entry's number
}

const (
	emptySlot = iota
	cutSlot   // its entry was cut, and another entry may have the number now
)

// tagSeed keeps clients from choosing ids that collide.
var tagSeed = maphash.MakeSeed()

func tagOf(key uint64) uint32 { return max(cutSlot+1, uint32(maphash.Comparable(tagSeed, key))) }

// home returns the index at which the probing for a tag begins. It scales the tag from [0, 2^32) to [0, len(slots)).
func home(tag uint32, slots []slot) int { return int(uint64(tag) * uint64(len(slots)) >> 32) }

// keys yields the keys by which the table finds s.
func (s *remembered) keys(yield func(uint64) bool) {
	switch {
	case s.takeover:
		yield(takeoverKey(s.invocation))
	case s.request != [16]byte{} && !yield(requestKey(s.request)):
	case s.invocation != [16]byte{}:
		yield(invocationKey(s.invocation))
	}
}

// entry returns the entry of a slot, or nil if the table no longer has it.
func (t *dedupTable) entry(s slot) *remembered {
	if i := uint64(s.number - t.first); s.tag > cutSlot && i < uint64(t.list.len()) {
		return t.list.at(int(i))
	}
	return nil
}

// probe returns the slot of a key, or the empty slot that the key would take.
func (t *dedupTable) probe(key uint64, tag uint32) *slot {
	for i := home(tag, t.slots); ; i++ {
		if i == len(t.slots) {
			i = 0
		}
		s := &t.slots[i]
		if s.tag == emptySlot {
			return s
		}
		if e := t.entry(*s); s.tag == tag && e != nil {
			for k := range e.keys {
				if k == key {
					return s
				}
			}
		}
	}
}

// at returns the newest entry with a key.
func (t *dedupTable) at(key uint64) (remembered, bool) {
	if len(t.slots) > 0 {
		if e := t.entry(*t.probe(key, tagOf(key))); e != nil {
			return *e, true
		}
	}
	return remembered{}, false
}

// index makes list[i] the newest entry with its keys. It rehashes when three quarters of the slots are taken, so probe always
// reaches an empty slot.
func (t *dedupTable) index(i int) {
	for key := range t.list.at(i).keys {
		if 4*t.taken >= 3*len(t.slots) {
			t.rehash()
		}
		tag := tagOf(key)
		s := t.probe(key, tag)
		if s.tag == emptySlot {
			t.taken++
		}
		*s = slot{tag, t.first + uint32(i)}
	}
}

// unindex frees the slots of list[i], before a cut removes it.
func (t *dedupTable) unindex(i int) {
	for key := range t.list.at(i).keys {
		if s := t.probe(key, tagOf(key)); t.entry(*s) == t.list.at(i) {
			s.tag = cutSlot
		}
	}
}

// rehash moves the slots that still have an entry to a new table, of which they fill a third.
func (t *dedupTable) rehash() {
	old := t.slots[:0]
	for _, s := range t.slots {
		if t.entry(s) != nil {
			old = append(old, s)
		}
	}
	t.slots, t.taken = make([]slot, max(16, 3*len(old))), len(old)
	for _, s := range old {
		i := home(s.tag, t.slots)
		for t.slots[i].tag != emptySlot {
			i = (i + 1) % len(t.slots)
		}
		t.slots[i] = s
	}
}
