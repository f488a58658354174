package judge

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
)

// These constants name the checks, for Violation.Check.
const (
	Lost       = "lost"        // an acknowledged record is not at its place
	Invented   = "invented"    // a record was never put, was refused, or has the wrong key
	Duplicated = "duplicated"  // a record was put once and stored several times
	Unordered  = "order"       // sequence numbers of a shard do not increase, or arrival times decrease
	Divergent  = "divergent"   // a reader skipped a record, or got one that differs from the final reading
	RealTime   = "real time"   // a put is stored before an earlier one, or was read before it began
	KeyOrder   = "key order"   // a put is stored before an earlier one of the same key, across reshards
	Stale      = "stale"       // a read ignored a record that was acknowledged before the reader asked
	Incomplete = "incomplete"  // the history can't be checked, for example because a final reading is missing
	ParentLast = "parent last" // a child shard got records before its parent ended
	Arrival    = "arrival"     // a record's arrival time is more than arrivalSlack from its put
)

// arrivalSlack is how far an arrival time may differ from real time, in ms. Brokers keep arrival
// times within one second of the cluster's time, which is the median of their clocks.
const arrivalSlack = 3000

const maxPerCheck = 20

// Check returns the violations in a history, at most maxPerCheck for each check, and the total
// number for each check.
func (h *History) Check() (found []Violation, counts map[string]int) {
	c := &checker{h: h, counts: make(map[string]int)}
	c.index()
	c.finals()
	c.puts()
	c.readings()
	c.realTime()
	if !h.Auto {
		c.keyOrder()
	}
	c.generations()
	if h.Queue != nil {
		c.queue()
	}
	for i := range h.Mappings {
		c.mapping(&h.Mappings[i])
	}
	return c.found, c.counts
}

type checker struct {
	h      *History
	found  []Violation
	counts map[string]int

	byValue map[string]*Put
	logs    map[string][]Record      // final records by shard
	at      map[Place]int            // index in logs
	places  map[string][]Place       // by value
	depth   map[string]int           // by shard: number of generations before it
	acked   map[string][]ackedRecord // by shard, in the order of the acknowledgements
}

type ackedRecord struct {
	put   *Put
	index int // in the final records of the shard
	upTo  int // highest index among this record and those acknowledged before it
}

func (c *checker) bad(check, format string, args ...any) {
	c.counts[check]++
	if c.counts[check] <= maxPerCheck {
		c.found = append(c.found, Violation{check, fmt.Sprintf(format, args...)})
	}
}

func (c *checker) index() {
	c.byValue = make(map[string]*Put, len(c.h.Puts))
	for i := range c.h.Puts {
		p := &c.h.Puts[i]
		if c.byValue[p.Value] != nil {
			c.bad(Incomplete, "%q was put twice by the application: the history is useless", p.Value)
		}
		c.byValue[p.Value] = p
	}
	c.depth = make(map[string]int)
	parents := make(map[string][]string)
	for _, s := range c.h.Shards {
		parents[s.ID] = s.Parents
	}
	var depth func(string, int) int
	depth = func(shard string, guard int) int {
		if d, ok := c.depth[shard]; ok || guard > len(parents) {
			return d
		}
		d := 0
		for _, p := range parents[shard] {
			d = max(d, depth(p, guard+1)+1)
		}
		c.depth[shard] = d
		return d
	}
	for _, s := range c.h.Shards {
		depth(s.ID, 0)
	}
}

// finals collects the final readings. It checks that they are in order, and that each record in them
// was put, was not refused, and is stored only once.
func (c *checker) finals() {
	c.logs = make(map[string][]Record)
	c.at = make(map[Place]int)
	c.places = make(map[string][]Place)
	for _, r := range c.h.Readings {
		if !r.Final {
			continue
		}
		if _, twice := c.logs[r.Shard]; twice {
			c.bad(Incomplete, "%s has two final readings", r.Shard)
			continue
		}
		c.logs[r.Shard] = r.Records
		for i, rec := range r.Records {
			place := Place{r.Shard, rec.Sequence}
			c.at[place] = i
			c.places[rec.Value] = append(c.places[rec.Value], place)
			if i == 0 {
				continue
			}
			before := r.Records[i-1]
			if !Less(before.Sequence, rec.Sequence) {
				c.bad(Unordered, "%s: %s is read after %s", r.Shard, rec.Sequence, before.Sequence)
			}
			if rec.ArrivalMs < before.ArrivalMs {
				c.bad(Unordered, "%s: %s arrived at %d, but an earlier record at %d", r.Shard, rec.Sequence, rec.ArrivalMs, before.ArrivalMs)
			}
		}
	}
	for _, s := range c.h.Shards {
		if _, ok := c.logs[s.ID]; !ok {
			c.bad(Incomplete, "%s has no final reading", s.ID)
		}
	}
	for value, places := range c.places {
		p := c.byValue[value]
		switch {
		case p == nil:
			c.bad(Invented, "%q at %v was never put", value, places)
			continue
		case p.Outcome == Refused:
			c.bad(Invented, "%q at %v had been refused", value, places)
		}
		if len(places) > 1 {
			c.bad(Duplicated, "%q was put once and is stored %d times: %v", value, len(places), places)
		}
		for _, place := range places {
			if key := c.logs[place.Shard][c.at[place]].Key; key != p.Key {
				c.bad(Invented, "%q was put under key %q and has key %q", value, p.Key, key)
			}
		}
	}
}

// puts checks that acknowledged records are at their places, and collects them by shard.
func (c *checker) puts() {
	c.acked = make(map[string][]ackedRecord)
	for i := range c.h.Puts {
		p := &c.h.Puts[i]
		if p.Outcome != Acknowledged {
			continue
		}
		if _, read := c.logs[p.Place.Shard]; !read {
			c.bad(Incomplete, "%q was acknowledged at %v, in a shard that has no final reading", p.Value, p.Place)
			continue
		}
		i, ok := c.at[p.Place]
		if !ok || c.logs[p.Place.Shard][i].Value != p.Value {
			there := "nothing"
			if ok {
				there = fmt.Sprintf("%q", c.logs[p.Place.Shard][i].Value)
			}
			c.bad(Lost, "%q was acknowledged at %v, but that place has %s; it is at %v", p.Value, p.Place, there, c.places[p.Value])
			continue
		}
		c.arrival(p, c.logs[p.Place.Shard][i].ArrivalMs)
		c.acked[p.Place.Shard] = append(c.acked[p.Place.Shard], ackedRecord{put: p, index: i})
	}
	for _, list := range c.acked {
		slices.SortFunc(list, func(a, b ackedRecord) int { return cmp.Compare(a.put.Returned, b.put.Returned) })
		upTo := -1
		for i := range list {
			upTo = max(upTo, list[i].index)
			list[i].upTo = upTo
		}
	}
}

// arrival compares a record's arrival time with the time of its put.
func (c *checker) arrival(p *Put, arrivalMs int64) {
	if c.h.StartedMs == 0 {
		return
	}
	from, to := c.h.StartedMs+p.Called.Milliseconds(), c.h.StartedMs+p.Returned.Milliseconds()
	switch {
	case arrivalMs < from-arrivalSlack:
		c.bad(Arrival, "%s: %q arrived %d ms before it was put at %s", p.Place.Shard, p.Value, from-arrivalMs, p.Called)
	case arrivalMs > to+arrivalSlack:
		c.bad(Arrival, "%s: %q arrived %d ms after it was acknowledged at %s", p.Place.Shard, p.Value, arrivalMs-to, p.Returned)
	}
}

// ackedBefore returns the highest index among the records of a shard that were acknowledged
// before a time, -1 if there are none.
func (c *checker) ackedBefore(shard string, at Time) int {
	list := c.acked[shard]
	i := sort.Search(len(list), func(i int) bool { return list[i].put.Returned >= at })
	if i == 0 {
		return -1
	}
	return list[i-1].upTo
}

// readings compares each reading with the final records. A reading must begin at the right place,
// have no gap, and include all records that were acknowledged before the reader asked.
func (c *checker) readings() {
	for _, r := range c.h.Readings {
		log, ok := c.logs[r.Shard]
		if !ok {
			c.bad(Incomplete, "%s read %s, which has no final reading", r.Reader, r.Shard)
			continue
		}
		name := fmt.Sprintf("%s in %s", r.Reader, r.Shard)
		next := c.begin(r, log, name)
		answers := r.CaughtUp
		// caughtUp checks the answers "no further records" that the reader got after n records.
		caughtUp := func(n int) {
			for ; len(answers) > 0 && answers[0].Records == n; answers = answers[1:] {
				if must := c.ackedBefore(r.Shard, answers[0].Asked); next >= 0 && next <= must {
					c.bad(Stale, "%s: at %s, the last record was %d, but record %d had been acknowledged", name, answers[0].Asked, next-1, must)
				}
			}
		}
		caughtUp(0)
		for n, rec := range r.Records {
			if p := c.byValue[rec.Value]; p != nil && rec.At < p.Called {
				c.bad(RealTime, "%s: %q was read before it was put", name, rec.Value)
			}
			i, there := c.at[Place{r.Shard, rec.Sequence}]
			switch {
			case !there:
				c.bad(Divergent, "%s: %q at %s is not in the final records", name, rec.Value, rec.Sequence)
				caughtUp(n + 1)
				continue
			case log[i].Value != rec.Value || log[i].Key != rec.Key || log[i].ArrivalMs != rec.ArrivalMs:
				c.bad(Divergent, "%s: at %s it got %q, but the final record is %q", name, rec.Sequence, rec.Value, log[i].Value)
			}
			if next >= 0 && i != next {
				c.bad(Divergent, "%s: record %d (%s) came instead of record %d", name, i, rec.Sequence, next)
			}
			next = i + 1
			caughtUp(n + 1)
		}
	}
}

// begin returns the index of the first record that a reading must have, -1 if it is unknown.
func (c *checker) begin(r Reading, log []Record, name string) int {
	first := func(is func(Record) bool) int { return sort.Search(len(log), func(i int) bool { return is(log[i]) }) }
	switch r.From {
	case TrimHorizon:
		return 0
	case AtSequence:
		return first(func(rec Record) bool { return !Less(rec.Sequence, r.Sequence) })
	case AfterSequence:
		return first(func(rec Record) bool { return Less(r.Sequence, rec.Sequence) })
	case AtTimestamp:
		return first(func(rec Record) bool { return rec.ArrivalMs >= r.TimestampMs })
	}
	// LATEST is after all records that were acknowledged before the reader asked for it.
	if len(r.Records) > 0 {
		first, there := c.at[Place{r.Shard, r.Records[0].Sequence}]
		if must := c.ackedBefore(r.Shard, r.Started); there && first <= must {
			c.bad(Stale, "%s: LATEST began with record %d, but record %d had been acknowledged", name, first, must)
		}
	}
	return -1
}

// realTime checks that if two acknowledged puts to a shard did not overlap, the later put has the
// higher index.
func (c *checker) realTime() {
	for shard, list := range c.acked {
		byCall := slices.Clone(list)
		slices.SortFunc(byCall, func(a, b ackedRecord) int { return cmp.Compare(a.put.Called, b.put.Called) })
		for _, a := range byCall {
			if must := c.ackedBefore(shard, a.put.Called); a.index <= must {
				c.bad(RealTime, "%s: %q is record %d, but record %d was acknowledged before it was put", shard, a.put.Value, a.index, must)
			}
		}
	}
}

// keyOrder checks the order of each key across shards: if put B began after put A was acknowledged,
// B must be stored after A.
func (c *checker) keyOrder() {
	byKey := make(map[string][]*Put)
	for i := range c.h.Puts {
		byKey[c.h.Puts[i].Key] = append(byKey[c.h.Puts[i].Key], &c.h.Puts[i])
	}
	for key, puts := range byKey {
		slices.SortFunc(puts, func(a, b *Put) int { return cmp.Compare(a.Called, b.Called) })
		ended := slices.Clone(puts)
		slices.SortFunc(ended, func(a, b *Put) int { return cmp.Compare(a.Returned, b.Returned) })
		var last *Put // of the acknowledged puts so far, the one that is stored last
		next := 0
		for _, p := range puts {
			for ; next < len(ended) && ended[next].Returned < p.Called; next++ {
				if q := ended[next]; q.Outcome == Acknowledged && (last == nil || c.before(last.Place, q.Place)) {
					last = q
				}
			}
			for _, place := range c.places[p.Value] {
				if last != nil && last != p && c.before(place, last.Place) {
					c.bad(KeyOrder, "key %q: %q at %v is before %q at %v, which was acknowledged before it was put", key, p.Value, place, last.Value, last.Place)
				}
			}
		}
	}
}

// before reports whether a comes before b. Both must be places of the same key, so that their shards
// are in one line of descent.
func (c *checker) before(a, b Place) bool {
	if a.Shard != b.Shard {
		return c.depth[a.Shard] < c.depth[b.Shard]
	}
	return Less(a.Sequence, b.Sequence)
}

// generations checks that a child shard gets no records before its parents end.
func (c *checker) generations() {
	for _, s := range c.h.Shards {
		log := c.logs[s.ID]
		if len(log) == 0 {
			continue
		}
		for _, p := range s.Parents {
			if parent := c.logs[p]; len(parent) > 0 && parent[len(parent)-1].ArrivalMs > log[0].ArrivalMs {
				c.bad(ParentLast, "%s got a record at %d, but its parent %s got one at %d", s.ID, log[0].ArrivalMs, p, parent[len(parent)-1].ArrivalMs)
			}
		}
	}
}
