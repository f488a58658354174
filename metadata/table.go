package metadata

import (
	"cmp"
	"iter"
	"slices"
)

const buckets = 256

// A table maps stream ids to values. Successive tables share the buckets that have not changed, so an edit copies
// little, and changes skips what two tables share. A nil table is empty.
type table[T any] [buckets][]slot[T] // by id % buckets; each is sorted by id

type slot[T any] struct {
	id    uint64
	value *T
}

func findSlot[T any](bucket []slot[T], id uint64) (int, bool) {
	return slices.BinarySearchFunc(bucket, id, func(s slot[T], id uint64) int { return cmp.Compare(s.id, id) })
}

func (t *table[T]) bucket(id uint64) []slot[T] {
	if t == nil {
		return nil
	}
	return t[id%buckets]
}

// get returns nil for an unknown id.
func (t *table[T]) get(id uint64) *T {
	bucket := t.bucket(id)
	if i, ok := findSlot(bucket, id); ok {
		return bucket[i].value
	}
	return nil
}

// all iterates over the values in a deterministic order.
func (t *table[T]) all(yield func(*T) bool) {
	for i := range uint64(buckets) {
		for _, s := range t.bucket(i) {
			if !yield(s.value) {
				return
			}
		}
	}
}

// changes iterates over the ids whose values differ between old and t. It yields both values, of which one can be nil.
func (t *table[T]) changes(old *table[T]) iter.Seq2[*T, *T] {
	return func(yield func(before, after *T) bool) {
		if t == old {
			return
		}
		for i := range uint64(buckets) {
			was, is := old.bucket(i), t.bucket(i)
			if sameList(was, is) {
				continue
			}
			for len(was)+len(is) > 0 {
				var before, after *T
				switch {
				case len(is) == 0, len(was) > 0 && was[0].id < is[0].id: // removed
					before, was = was[0].value, was[1:]
				case len(was) == 0, is[0].id < was[0].id: // added
					after, is = is[0].value, is[1:]
				default:
					before, was = was[0].value, was[1:]
					after, is = is[0].value, is[1:]
				}
				if before != after && !yield(before, after) {
					return
				}
			}
		}
	}
}

// with returns a table in which an id has a value. A nil value removes the id.
//
// shared is the published table from which the caller's edits began, and with never writes to it. t is shared itself for the
// first edit, and the previous result for each further edit. The first edit copies the array of buckets, and the first edit of
// each bucket copies that bucket. All other edits are made in place.
func (t *table[T]) with(id uint64, value *T, shared *table[T]) *table[T] {
	if t == shared {
		t = new(table[T])
		if shared != nil {
			*t = *shared
		}
	}
	bucket := t.bucket(id)
	if sameList(bucket, shared.bucket(id)) {
		bucket = slices.Clone(bucket)
	}
	switch i, found := findSlot(bucket, id); {
	case found && value == nil:
		bucket = slices.Delete(bucket, i, i+1)
	case found:
		bucket[i].value = value
	case value != nil:
		bucket = slices.Insert(bucket, i, slot[T]{id, value})
	}
	t[id%buckets] = bucket
	return t
}
