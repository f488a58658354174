package stream

import (
	"slices"
	"strings"
)

// A Relative is a shard as the history of splits and merges sees it.
type Relative interface {
	GetNumber() uint32
	GetParents() []uint32
}

// Waiting reports by number which shards have an unfinished ancestor. A reader keeps each key's order if it reads none of
// them. Parents alone do not decide that, because a parent without records is finished before its own parents are.
//
// Parents must precede their children, and a parent that is missing counts as finished. Waiting calls unfinished in that
// order, and only for shards that do not wait.
func Waiting[S Relative](shards []S, unfinished func(S) bool) map[uint32]bool {
	waits, blocks := make(map[uint32]bool), make(map[uint32]bool)
	for _, s := range shards {
		n := s.GetNumber()
		waits[n] = slices.ContainsFunc(s.GetParents(), func(parent uint32) bool { return blocks[parent] })
		blocks[n] = waits[n] || unfinished(s)
	}
	return waits
}

// Inherit raises a shard's entry in times, which is by shard number, to the entries of its parents. The parents' leaders may have
// had clocks that were ahead. Call it for parents before their children.
func Inherit(times map[uint32]int64, s Relative) {
	for _, parent := range s.GetParents() {
		times[s.GetNumber()] = max(times[s.GetNumber()], times[parent])
	}
}

// A KeyFilter selects partition keys. The zero value selects all.
type KeyFilter struct {
	text  string
	whole bool
}

// ParseKeyFilter parses a partition key, or a prefix with a final "*". An empty text selects all keys.
func ParseKeyFilter(s string) KeyFilter {
	text, isPrefix := strings.CutSuffix(s, "*")
	return KeyFilter{text, !isPrefix && text != ""}
}

// Matches reports whether the filter selects a key.
func (f KeyFilter) Matches(key []byte) bool {
	if !f.whole {
		key = key[:min(len(key), len(f.text))]
	}
	return string(key) == f.text
}
