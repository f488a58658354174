package replica

import (
	"iter"
	"slices"
)

// chunkLen is the number of entries from which a chunkedList grows by chunks. A chunk fills 4 KiB. It is small
// because DedupBudget does not count the unused parts of each list's first and last chunk.
const chunkLen = 51

// A chunkedList is a queue of remembered batches that grows without copying more than one chunk. With random partition keys,
// the lists of all shards grow in step, so plain slices would all be copied at the same moment, on every broker.
type chunkedList struct {
	head []remembered   // the oldest entries; empty only if the list is
	rest [][]remembered // each has chunkLen entries, but the last may have fewer
}

func (l *chunkedList) len() int {
	if len(l.rest) == 0 {
		return len(l.head)
	}
	return len(l.head) + (len(l.rest)-1)*chunkLen + len(*l.lastChunk())
}

func (l *chunkedList) lastChunk() *[]remembered {
	if len(l.rest) == 0 {
		return &l.head
	}
	return &l.rest[len(l.rest)-1]
}

// at returns entry i. The pointer is valid until the list changes.
func (l *chunkedList) at(i int) *remembered {
	if i < len(l.head) {
		return &l.head[i]
	}
	i -= len(l.head)
	return &l.rest[i/chunkLen][i%chunkLen]
}

// all yields the entries, oldest first.
func (l *chunkedList) all() iter.Seq[remembered] {
	return func(yield func(remembered) bool) {
		for i := range l.len() {
			if !yield(*l.at(i)) {
				return
			}
		}
	}
}

func (l *chunkedList) push(s remembered) {
	if len(*l.lastChunk()) >= chunkLen {
		l.rest = append(l.rest, make([]remembered, 0, chunkLen))
	}
	last := l.lastChunk()
	*last = append(*last, s)
}

func (l *chunkedList) pushAll(entries iter.Seq[remembered]) {
	for s := range entries {
		l.push(s)
	}
}

func (l *chunkedList) dropFirst() {
	l.head = l.head[1:]
	if len(l.head) == 0 && len(l.rest) > 0 {
		l.head = l.rest[0]
		l.rest[0] = nil
		l.rest = l.rest[1:]
	}
}

func (l *chunkedList) dropLast() {
	last := l.lastChunk()
	*last = (*last)[:len(*last)-1]
	if n := len(l.rest); n > 0 && len(*last) == 0 {
		l.rest = slices.Delete(l.rest, n-1, n)
	}
}

// shrink frees the unused memory of the first chunk. The list frees whole chunks by itself.
func (l *chunkedList) shrink() {
	l.head = slices.Clone(l.head)
	l.rest = slices.Clone(l.rest)
}
