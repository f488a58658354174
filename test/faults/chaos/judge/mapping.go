package judge

import (
	"cmp"
	"hash/crc32"
	"maps"
	"slices"
	"strings"
	"time"
)

// These constants name the checks of mappings.
const (
	Unaccounted  = "unaccounted"   // a record was not handled, not filtered out, and has no failure record
	WrongEvent   = "wrong event"   // a call has a record that differs from the final one, or that the filter excludes
	WrongDiscard = "wrong discard" // a record was discarded before it had used up its attempts
	CallOrder    = "call order"    // a record first came before an earlier one of its key
	WrongTotals  = "totals"        // the mapping's own counts differ from what happened
	WindowSum    = "window sum"    // a window has no final call, or one whose state is not the sum of its records
	Overlap      = "overlap"       // two calls that need an order ran at the same time, although nothing had failed
)

// windowGrace is how long after its end a window must stay open, unless a later record has come.
const windowGrace = 5 * time.Second

// Mapping is what the function of an event source mapping saw, until the mapping reported no lag.
type Mapping struct {
	Name     string
	Excluded string // the filter drops the keys with this suffix; "" without a filter
	Attempts int    // before a discard
	Parallel bool   // a shard may have several calls at a time, for different keys
	WindowMs int64  // the length of tumbling windows, or 0

	Calls     []Call  // in the order in which they began
	Discarded []Place // by the failure records
	Rewinds   []Time  // when rewinds to the oldest record had ended, while the mapping was paused
	Reported  Totals
	// Unsafe has the times in which a gateway may have lost its assignment or a connection. Calls that begin then may overlap others.
	Unsafe []Span
}

type Span struct{ From, To Time }

// Totals counts a mapping's records by what has become of them.
type Totals struct{ Handled, Filtered, Discarded, Expired int }

// Call is one run of a function. It goes on if its caller hangs up.
type Call struct {
	Span
	Shard, Gateway string
	Records        []Record
	Done           int // the number of records that were handled; the next one has failed

	Final   bool  // it ends a window
	StartMs int64 // of the window
	State   Sum   // in the event
}

// Sum is the state of a window.
type Sum struct {
	First   string // sequence number
	Records int
	Weight  uint32
}

// With returns the state after more records.
func (s Sum) With(records []Record) Sum {
	for _, r := range records {
		s = Sum{cmp.Or(s.First, r.Sequence), s.Records + 1, s.Weight + crc32.ChecksumIEEE([]byte(r.Value))}
	}
	return s
}

func (m *Mapping) excludes(r Record) bool {
	return m.Excluded != "" && strings.HasSuffix(r.Key, m.Excluded)
}

// isCurrent reports whether no rewind has followed a call.
func (m *Mapping) isCurrent(call Call) bool {
	return len(m.Rewinds) == 0 || call.From >= m.Rewinds[len(m.Rewinds)-1]
}

func (c *checker) mapping(m *Mapping) {
	c.totals(m, c.account(m, c.fates(m)))
	c.overlaps(m)
	if m.WindowMs > 0 {
		c.windows(m)
	}
}

// fate is what has happened to a record since the last rewind.
type fate struct {
	first              int // the rank of its first delivery, from 1
	failures           int
	handled, discarded bool
}

func (c *checker) fates(m *Mapping) map[Place]fate {
	fates, rank := make(map[Place]fate), 0
	for _, call := range m.Calls {
		for i, r := range call.Records {
			place := Place{call.Shard, r.Sequence}
			if at, ok := c.at[place]; !ok || c.logs[call.Shard][at].Value != r.Value || c.logs[call.Shard][at].Key != r.Key || m.excludes(r) {
				c.bad(WrongEvent, "%s got %q with the key %q as %v at %s", m.Name, r.Value, r.Key, place, call.From)
			}
			if rank++; m.isCurrent(call) {
				f := fates[place]
				if f.first, f.handled = cmp.Or(f.first, rank), f.handled || i < call.Done; i == call.Done {
					f.failures++
				}
				fates[place] = f
			}
		}
	}
	for _, place := range m.Discarded {
		f := fates[place]
		if f.discarded = true; f.failures < m.Attempts {
			c.bad(WrongDiscard, "%s discarded %v after %d of %d attempts", m.Name, place, f.failures, m.Attempts)
		}
		fates[place] = f
	}
	return fates
}

// ordered names the records that must reach a function in order.
func (c *checker) ordered(shard string, r Record) string {
	if c.h.Auto {
		return r.Key + " in " + shard
	}
	return r.Key
}

// account checks the fate of each final record, and returns the true totals.
func (c *checker) account(m *Mapping, fates map[Place]fate) (t Totals) {
	previous := make(map[string]int) // ranks
	for _, shard := range slices.SortedFunc(maps.Keys(c.logs), func(a, b string) int { return cmp.Compare(c.depth[a], c.depth[b]) }) {
		for _, r := range c.logs[shard] {
			f := fates[Place{shard, r.Sequence}]
			switch {
			case m.excludes(r):
				t.Filtered++
			case f.discarded:
				t.Discarded++
			case f.handled:
				t.Handled++
			default:
				c.bad(Unaccounted, "%s has passed %q (%s %s), which failed %d times", m.Name, r.Value, shard, r.Sequence, f.failures)
			}
			if key := c.ordered(shard, r); f.first > 0 {
				if f.first < previous[key] {
					c.bad(CallOrder, "%s got %q (%s %s) before an earlier record of its key", m.Name, r.Value, shard, r.Sequence)
				}
				previous[key] = f.first
			}
		}
	}
	return t
}

// totals allows each rewind to count a record once more.
func (c *checker) totals(m *Mapping, want Totals) {
	fits := func(got, want int) bool { return want <= got && got <= want*(1+len(m.Rewinds)) }
	got := m.Reported
	if !fits(got.Handled, want.Handled) || !fits(got.Filtered, want.Filtered) || !fits(got.Discarded, want.Discarded) || got.Expired > 0 {
		c.bad(WrongTotals, "%s reports %+v after %d rewinds, but the records are %+v", m.Name, got, len(m.Rewinds), want)
	}
}

// MayOverlap reports whether a call began at an unsafe time.
func (m *Mapping) MayOverlap(call Call) bool {
	return slices.ContainsFunc(m.Unsafe, func(s Span) bool { return s.From <= call.From && call.From <= s.To })
}

func (c *checker) overlaps(m *Mapping) {
	latest := make(map[string]*Call) // by key or shard: the call that ends last
	for i := range m.Calls {
		call := &m.Calls[i]
		var needs []string
		if !m.Parallel {
			needs = append(needs, call.Shard)
		}
		for _, r := range call.Records {
			needs = append(needs, c.ordered(call.Shard, r))
		}
		quiet := m.MayOverlap(*call)
		for _, need := range needs {
			other := latest[need]
			if other != nil && other != call && other.To > call.From && !quiet {
				quiet = true // one violation for each call
				c.bad(Overlap, "%s: %s called for %s at %s, while a call of %s ran from %s to %s",
					m.Name, call.Gateway, need, call.From, other.Gateway, other.From, other.To)
			}
			if other == nil || other.To < call.To {
				latest[need] = call
			}
		}
	}
}

func (c *checker) windows(m *Mapping) {
	startOf := func(r Record) int64 { return r.ArrivalMs - r.ArrivalMs%m.WindowMs }
	// A window may end before a record of its own only if that record was committed after the grace.
	mayEndBefore := func(log []Record, i int) bool {
		if i == 0 || i == len(log) || startOf(log[i-1]) != startOf(log[i]) {
			return true
		}
		p, closesMs := c.byValue[log[i].Value], startOf(log[i])+m.WindowMs+windowGrace.Milliseconds()
		return p == nil || p.Outcome != Acknowledged || c.h.StartedMs+p.Returned.Milliseconds() >= closesMs
	}
	summed := make(map[Place]bool)
	for _, call := range m.Calls {
		if !call.Final {
			continue
		}
		from, known := c.at[Place{call.Shard, call.State.First}]
		log, to := c.logs[call.Shard], from+call.State.Records
		if !known || to > len(log) || (Sum{}).With(log[from:to]) != call.State ||
			startOf(log[from]) != call.StartMs || startOf(log[to-1]) != call.StartMs || !mayEndBefore(log, from) || !mayEndBefore(log, to) {
			all := slices.DeleteFunc(slices.Clone(log), func(r Record) bool { return startOf(r) != call.StartMs })
			c.bad(WindowSum, "%s: the window %d of %s ended at %s with %+v, but has %+v",
				m.Name, call.StartMs, call.Shard, call.From, call.State, Sum{}.With(all))
			continue
		}
		for _, r := range log[from:to] {
			summed[Place{call.Shard, r.Sequence}] = m.isCurrent(call)
		}
	}
	for shard, log := range c.logs {
		if i := slices.IndexFunc(log, func(r Record) bool { return !summed[Place{shard, r.Sequence}] }); i >= 0 {
			c.bad(WindowSum, "%s: no final call has the sum of the window %d of %s", m.Name, startOf(log[i]), shard)
		}
	}
}

// Windows returns the number of windows that have ended, and how many of them a late record has opened again.
func (m *Mapping) Windows() (ended, reopened int) {
	type window struct {
		shard   string
		startMs int64
	}
	first, again := make(map[window]string), make(map[window]bool)
	for _, call := range m.Calls {
		if w := (window{call.Shard, call.StartMs}); call.Final {
			if first[w] = cmp.Or(first[w], call.State.First); first[w] != call.State.First {
				again[w] = true
			}
		}
	}
	return len(first), len(again)
}
