// Package history records the puts of clients and their outcomes, and checks them against the records
// that are read afterwards. It also provides writers and readers for tests that run the program.
package history

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
)

// Place is the position of a record.
type Place struct{ ShardID, SequenceNumber string }

// Read is a record that a reader got.
type Read struct {
	Place
	Key, Value string
}

// put tracks all attempts to put one value. Each value is unique and has one key.
type put struct {
	key      string
	number   int // position among the values of its key, by first attempt
	attempts int // excludes refused attempts
	acks     []Place
}

// History records the puts of any number of writers. It is safe for concurrent use.
type History struct {
	mu   sync.Mutex
	puts map[string]*put
	next map[string]int // the next put.number, by key
}

// New returns an empty history.
func New() *History { return &History{puts: map[string]*put{}, next: map[string]int{}} }

// Attempt records that a client is about to put the value. Puts of one key must not
// overlap, except for retries of the same value.
func (h *History) Attempt(key, value string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	p := h.puts[value]
	if p == nil {
		p = &put{key: key, number: h.next[key]}
		h.next[key]++
		h.puts[value] = p
	}
	p.attempts++
}

// Acknowledged records that an attempt succeeded.
func (h *History) Acknowledged(value string, at Place) {
	h.mu.Lock()
	defer h.mu.Unlock()
	p := h.puts[value]
	p.acks = append(p.acks, at)
}

// Refused records that an attempt failed and certainly stored nothing.
func (h *History) Refused(value string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.puts[value].attempts--
}

// Counts returns the number of acknowledged values, and the number of values whose outcome
// is unknown.
func (h *History) Counts() (acknowledged, unknown int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, p := range h.puts {
		switch {
		case len(p.acks) > 0:
			acknowledged++
		case p.attempts > 0:
			unknown++
		}
	}
	return acknowledged, unknown
}

// Acknowledgements returns the acknowledged records, in no order.
func (h *History) Acknowledgements() (records []Read) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for value, p := range h.puts {
		for _, at := range p.acks {
			records = append(records, Read{at, p.key, value})
		}
	}
	return records
}

// Check compares the history with the records that one reader got, and returns all
// violations. The reads must be in order, with the children of a shard after their parents.
// The rules are:
//   - An acknowledged record exists, with its key, at the place that was acknowledged.
//   - A value does not occur more often than it was attempted. Refused values and values
//     that were never put do not occur.
//   - In a shard, sequence numbers increase.
//   - The records of a key have the order of their puts. For a value that was attempted
//     several times, its first record counts.
func (h *History) Check(reads []Read) (violations []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	bad := func(format string, args ...any) { violations = append(violations, fmt.Sprintf(format, args...)) }

	places := map[string][]Place{}   // by value
	lastNumber := map[string]int{}   // by key: put.number of the last new value
	lastSeq := map[string]string{}   // by shard
	lastValue := map[string]string{} // by key: the last new value
	for _, r := range reads {
		if last, ok := lastSeq[r.ShardID]; ok && Compare(last, r.SequenceNumber) >= 0 {
			bad("%s: sequence number %s is read after %s", r.ShardID, r.SequenceNumber, last)
		}
		lastSeq[r.ShardID] = r.SequenceNumber
		p := h.puts[r.Value]
		switch {
		case p == nil:
			bad("%q at %s was never put", r.Value, r.Place)
			continue
		case p.key != r.Key:
			bad("%q was put under key %q and is read under %q", r.Value, p.key, r.Key)
		}
		places[r.Value] = append(places[r.Value], r.Place)
		if len(places[r.Value]) > 1 {
			continue
		}
		if last, ok := lastNumber[r.Key]; ok && p.number < last {
			bad("key %q: %q is read after %q, which was put later", r.Key, r.Value, lastValue[r.Key])
		}
		lastNumber[r.Key], lastValue[r.Key] = p.number, r.Value
	}
	for value, p := range h.puts {
		found := places[value]
		if len(found) > p.attempts {
			bad("%q was attempted %d times and is there %d times: %v", value, p.attempts, len(found), found)
		}
		for _, ack := range p.acks {
			if !slices.Contains(found, ack) {
				bad("%q was acknowledged at %s, and is read at %v", value, ack, found)
			}
		}
	}
	slices.Sort(violations)
	return violations
}

// String returns "shard sequence-number".
func (p Place) String() string { return p.ShardID + " " + p.SequenceNumber }

// Compare compares two sequence numbers numerically.
func Compare(a, b string) int { return cmp.Or(cmp.Compare(len(a), len(b)), cmp.Compare(a, b)) }
