package judge

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// These constants name the checks of a queue, for Violation.Check.
const (
	NeverDelivered = "never delivered"                 // a final record reached no worker (Q1)
	Forgotten      = "forgotten"                       // a record did not come back, although its last holder did not acknowledge it (Q1, Q6, Q7)
	AfterAck       = "delivered after acknowledgement" // Q2
	HeldTwice      = "held by two"                     // a record was delivered before the timeout of another delivery could end (Q4, Q7)
	LeaseLost      = "lease lost"                      // the queue refused a handle before its timeout could end (Q3)
	OverMax        = "over MaxReceiveCount"            // Q5
	DeadEarly      = "dead too early"                  // a record became a dead letter before it reached MaxReceiveCount (Q5)
	Miscounted     = "receive count"                   // a ReceiveCount did not increase, and no restore explains that
	WrongRecord    = "wrong record"                    // a delivery differs from the final record or from another delivery, or two records share an id (Q11)
)

// rounding is how early a timeout may end because the queue counts whole milliseconds.
const rounding = 2 * time.Millisecond

// Queue is the history of a queue that began before the first put and was drained after the last.
//
// It lacks the deliveries whose answers were lost. So no check assumes that two known deliveries of a
// record had no other delivery between them.
type Queue struct {
	MaxReceives int
	// Reliable is set if no fault kept gateways from returning records to the queue. Then no record
	// may use up all its receives without reaching a worker.
	Reliable   bool
	Deliveries []Delivery
}

// Delivery is one record in the answer to a receive.
type Delivery struct {
	ID, Key, Value             string
	ArrivalMs, FirstReceivedMs int64
	Count                      int
	Dead                       bool // the receive asked for dead letters
	Called, Returned           Time // of the receive, including all its retries
	Visibility                 time.Duration
	Settlements                []Settlement // the calls with this delivery's handle
}

// Action is what a worker does with a handle.
type Action string

const (
	Acknowledge Action = "acknowledge"
	Hide        Action = "hide" // sets the visibility timeout
	Restore     Action = "restore"
)

// Settlement is one entry of a call with handles. SDKs and gateways repeat calls. So whatever the
// outcome is, another attempt may take effect at any time after Called.
type Settlement struct {
	Action           Action
	Visibility       time.Duration // for Hide
	Called, Returned Time
	Outcome          Outcome // Acknowledged if the entry was successful
}

// lease is a delivery, and what its settlements prove.
type lease struct {
	*Delivery
	until Time // the earliest time at which the queue may deliver the record again
}

// newLease returns the lease of a delivery. put is when the put of the record began.
func newLease(d *Delivery, put Time) lease {
	var ends []Time
	replaced := false // the timeout of the receive
	for _, s := range d.Settlements {
		if s.Action != Acknowledge {
			ends = append(ends, s.Called+s.Visibility)
		}
		replaced = replaced || s.Action == Hide && s.Outcome == Acknowledged
	}
	if !replaced {
		ends = append(ends, max(d.Called, put)+d.Visibility)
	}
	return lease{d, slices.Min(ends) - rounding}
}

// mayPrecede reports whether the queue may have granted b after the end of l.
func (l lease) mayPrecede(b lease) bool { return l.until <= b.Returned }

// tried reports whether the holder has sent an action.
func (l lease) tried(a Action) bool {
	return slices.ContainsFunc(l.Settlements, func(s Settlement) bool { return s.Action == a })
}

// finished reports whether an acknowledgement has certainly finished the record, and when its call
// began. After the timeout, success proves nothing: an older handle succeeds without an effect.
func (l lease) finished() (called Time, is bool) {
	for _, s := range l.Settlements {
		if s.Action == Acknowledge && s.Outcome == Acknowledged && s.Returned < l.until {
			return s.Called, true
		}
	}
	return 0, false
}

// life has the leases of one record, in the order of Returned. The order of the grants may differ.
type life []lease

func (h *History) lives() map[string]life {
	put := make(map[string]Time, len(h.Puts))
	for _, p := range h.Puts {
		put[p.Value] = p.Called
	}
	lives := make(map[string]life, len(h.Puts))
	for i := range h.Queue.Deliveries {
		d := &h.Queue.Deliveries[i]
		lives[d.Value] = append(lives[d.Value], newLease(d, put[d.Value]))
	}
	for _, f := range lives {
		slices.SortStableFunc(f, func(a, b lease) int { return cmp.Compare(a.Returned, b.Returned) })
	}
	return lives
}

// mayBeFinished reports whether a holder that may be the last one has sent an acknowledgement.
func (f life) mayBeFinished() bool {
	for i, a := range f {
		if a.tried(Acknowledge) && !slices.ContainsFunc(f[i+1:], func(b lease) bool { return !b.mayPrecede(a) }) {
			return true
		}
	}
	return false
}

// countsFit reports whether the counts allow that the queue granted a before b.
func (f life) countsFit(a, b lease) bool {
	return a.Count < b.Count || slices.ContainsFunc(f, func(r lease) bool {
		return r != b && r.tried(Restore) && (r == a || a.mayPrecede(r)) && r.mayPrecede(b)
	})
}

func (f life) String() string {
	var b strings.Builder
	for _, l := range f {
		fmt.Fprintf(&b, "\n\t%.3f-%.3fs: count %d, dead %t, for %s", l.Called.Seconds(), l.Returned.Seconds(), l.Count, l.Dead, l.Visibility)
		for _, s := range l.Settlements {
			fmt.Fprintf(&b, "; %.3f-%.3fs: %s", s.Called.Seconds(), s.Returned.Seconds(), s.Action)
			if s.Action == Hide {
				fmt.Fprintf(&b, " for %s", s.Visibility)
			}
			b.WriteString([]string{Unknown: " (unknown)", Refused: " (refused)"}[s.Outcome])
		}
	}
	return b.String()
}

// QueueTotals counts the records and deliveries that the checks covered.
type QueueTotals struct {
	Records, Deliveries   int
	DeadLetters, Restores int // deliveries
	Finished              int // records with an acknowledgement that rules out further deliveries
	Open                  int // records that the queue certainly still has to deliver
	OnlyDead              int // records that reached workers first as dead letters
}

// QueueTotals counts the final records and their deliveries. The history must have a queue.
func (h *History) QueueTotals() (t QueueTotals) {
	count := func(n *int, is bool) {
		if is {
			*n++
		}
	}
	lives := h.lives()
	for _, r := range h.Readings {
		if !r.Final {
			continue
		}
		for _, rec := range r.Records {
			f := lives[rec.Value]
			t.Records++
			t.Deliveries += len(f)
			count(&t.Open, !f.mayBeFinished())
			count(&t.OnlyDead, len(f) > 0 && f[0].Dead)
			for _, l := range f {
				_, finished := l.finished()
				count(&t.Finished, finished)
				count(&t.DeadLetters, l.Dead)
				count(&t.Restores, l.tried(Restore))
			}
		}
	}
	return t
}

// queue runs the checks of the queue. Each check counts a record at most once.
func (c *checker) queue() {
	lives := c.h.lives()
	for value, places := range c.places {
		if lives[value] == nil {
			c.bad(NeverDelivered, "%q at %v", value, places)
		}
	}
	owners := make(map[string]string) // values by record id
	for value, f := range lives {
		places := c.places[value]
		if len(places) > 1 {
			continue // reported as Duplicated; the deliveries belong to several records
		}
		broken := slices.Concat(f.checkPairs(), f.checkLeases(c.h.Queue))
		if len(places) == 0 || owners[f[0].ID] != "" || !f.equals(c.logs[places[0].Shard][c.at[places[0]]]) {
			broken = append(broken, WrongRecord)
		}
		owners[f[0].ID] = value
		if !f.mayBeFinished() {
			broken = append(broken, Forgotten)
		}
		slices.Sort(broken)
		for _, check := range slices.Compact(broken) {
			c.bad(check, "%q at %v:%s", value, places, f)
		}
	}
}

// equals reports whether all deliveries agree with the final record and with each other.
func (f life) equals(r Record) bool {
	return !slices.ContainsFunc(f, func(l lease) bool {
		return l.Key != r.Key || l.ArrivalMs != r.ArrivalMs || l.ID != f[0].ID || l.FirstReceivedMs != f[0].FirstReceivedMs
	})
}

// checkPairs returns the checks that two deliveries break in whichever order they were granted.
func (f life) checkPairs() (broken []string) {
	for i, a := range f {
		for _, b := range f[i+1:] {
			if check := f.checkOrder(a, b); check != "" && f.checkOrder(b, a) != "" {
				broken = append(broken, check)
			}
		}
	}
	return broken
}

// checkOrder returns the check that is broken if the queue granted a before b, or "".
func (f life) checkOrder(a, b lease) string {
	switch called, finished := a.finished(); {
	case finished && called < b.Returned:
		return AfterAck
	case !a.mayPrecede(b):
		return HeldTwice
	case !f.countsFit(a, b):
		return Miscounted
	}
	return ""
}

// checkLeases returns the checks that a single delivery or the number of deliveries breaks.
func (f life) checkLeases(q *Queue) (broken []string) {
	left := q.MaxReceives // does not rely on the counts that the queue reports
	for _, l := range f {
		if !l.Dead {
			left--
		}
		switch {
		case !l.Dead && (left < 0 || l.Count > q.MaxReceives):
			broken = append(broken, OverMax)
		case l.Dead && (l.Count <= q.MaxReceives || q.Reliable && l == f[0]):
			broken = append(broken, DeadEarly)
		case l.Count < 1:
			broken = append(broken, Miscounted)
		}
		if l.tried(Restore) {
			left += q.MaxReceives
		}
		for _, s := range l.Settlements {
			if s.Outcome == Refused && s.Returned < l.until {
				broken = append(broken, LeaseLost)
			}
			if s.Action == Acknowledge {
				break // the record may be finished
			}
		}
	}
	return broken
}
