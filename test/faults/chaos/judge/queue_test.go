package judge

import (
	"maps"
	"slices"
	"testing"
	"time"
)

// got returns a delivery whose receive takes 1 s and hides the record for 10 s. All times in this file
// are seconds.
func got(at Time, count int, s ...Settlement) Delivery {
	return Delivery{
		ID: "id", Value: "v", Count: count, Settlements: s,
		Called: at * time.Second, Returned: (at + 1) * time.Second, Visibility: 10 * time.Second,
	}
}

func dead(d Delivery) Delivery { d.Dead = true; return d }

func answered(at Time, d Delivery) Delivery { d.Returned = at * time.Second; return d }

func call(a Action, at, visibility Time, o Outcome) Settlement {
	return Settlement{a, visibility * time.Second, at * time.Second, (at + 1) * time.Second, o}
}

func ack(at Time) Settlement { return call(Acknowledge, at, 0, Acknowledged) }

// queued returns a history with one record, and a queue that allows two receives.
func queued(deliveries ...Delivery) *History {
	return &History{
		Puts:     []Put{{Value: "v"}},
		Readings: []Reading{{Final: true, Records: []Record{{Sequence: "1", Value: "v", At: time.Hour}}}},
		Queue:    &Queue{MaxReceives: 2, Deliveries: deliveries},
	}
}

func (h *History) with(change func(*History)) *History { change(h); return h }

func TestQueueChecks(t *testing.T) {
	twice := func() *History { return queued(got(0, 1), got(20, 2, ack(22))) }
	check := func(name string, h *History, want ...string) {
		t.Helper()
		found, counts := h.Check()
		if slices.Sort(want); !slices.Equal(slices.Sorted(maps.Keys(counts)), want) {
			t.Errorf("%s: found %v, want %q", name, found, want)
		}
	}
	check("delivered again after the timeout", twice())
	check("no delivery", queued(), NeverDelivered)
	check("no acknowledgement", queued(got(0, 1)), Forgotten)
	check("an unknown acknowledgement took effect", queued(got(0, 1, call(Acknowledge, 2, 0, Unknown))))
	check("a late acknowledgement took effect", queued(got(0, 1, ack(30))))
	check("an old handle finished the record", queued(got(0, 1, ack(22)), got(20, 2)), Forgotten)

	check("delivered after an acknowledgement", queued(got(0, 1, ack(2)), got(20, 2, ack(22))), AfterAck)
	check("delivered to a poll that began before the acknowledgement", queued(got(0, 1, ack(2)), answered(20, got(0, 2, ack(22)))), AfterAck)
	check("dead after an acknowledgement", queued(got(0, 2, ack(2)), dead(got(20, 3, ack(22)))), AfterAck)
	check("acknowledged within an extension", queued(got(0, 1, call(Hide, 2, 30, Acknowledged), ack(20)), got(40, 2, ack(42))), AfterAck)
	check("an unknown acknowledgement had no effect", queued(got(0, 1, call(Acknowledge, 2, 0, Unknown)), got(20, 2, ack(22))))
	check("a late acknowledgement had no effect", queued(got(0, 1, ack(9)), got(20, 2, ack(22))))
	check("the first answer arrived last", queued(answered(30, got(0, 1)), got(20, 2, ack(22))))

	check("delivered within the timeout", queued(got(0, 1), got(8, 2, ack(10))), HeldTwice)
	check("delivered as the timeout ends", queued(got(0, 1), got(9, 2, ack(11))))
	check("the timeout cannot start before the put", queued(answered(16, got(0, 1)), got(20, 2, ack(22))).
		with(func(h *History) { h.Puts[0].Called = 15 * time.Second }), HeldTwice)
	check("delivered within an extension", queued(got(0, 1, call(Hide, 2, 30, Acknowledged)), got(20, 2, ack(22))), HeldTwice)
	check("an unknown extension had no effect", queued(got(0, 1, call(Hide, 2, 30, Unknown)), got(20, 2, ack(22))))
	check("delivered before the release", queued(got(0, 1, call(Hide, 6, 0, Acknowledged)), got(2, 2, ack(4))), HeldTwice)
	for _, o := range []Outcome{Acknowledged, Unknown, Refused} {
		check("some attempt of a release took effect", queued(got(0, 1, call(Hide, 2, 0, o)), got(4, 2, ack(6))))
	}
	check("an old handle released the record", queued(got(0, 1, call(Hide, 22, 0, Unknown)), got(20, 2), dead(got(24, 3, ack(26)))), HeldTwice)
	check("an extension was refused in time", queued(got(0, 1, call(Hide, 2, 30, Refused), ack(4))), LeaseLost)
	check("a late extension was refused", queued(got(0, 1, call(Hide, 12, 30, Refused), ack(14))))

	restored := dead(got(40, 3, call(Restore, 42, 0, Unknown)))
	check("a count above the maximum", queued(got(0, 3, ack(2))), OverMax)
	check("too many deliveries with low counts", queued(got(0, 1), got(20, 2), got(40, 2, ack(42))), OverMax, Miscounted)
	check("a restore resets the count", queued(got(0, 1), got(20, 2), restored, got(44, 1), got(60, 2, ack(62))))
	check("a restore resets the count only once", queued(got(0, 1), restored, got(44, 1), got(60, 1, ack(62))), Miscounted)
	check("a dead letter came back without a restore", queued(dead(got(0, 3)), got(20, 1, ack(22))), Miscounted)
	check("a count of 0", queued(got(0, 0, ack(2))), Miscounted)
	check("dead below the maximum", queued(got(0, 1), dead(got(20, 2, ack(22)))), DeadEarly)
	check("lost answers used up the receives", queued(dead(got(0, 3, ack(2)))))
	check("failed receives counted", queued(dead(got(0, 3, ack(2)))).with(func(h *History) { h.Queue.Reliable = true }), DeadEarly)

	for name, change := range map[string]func(*History){
		"another key":           func(h *History) { h.Queue.Deliveries[1].Key = "other" },
		"another id":            func(h *History) { h.Queue.Deliveries[1].ID = "other" },
		"another arrival time":  func(h *History) { h.Queue.Deliveries[1].ArrivalMs++ },
		"another first receive": func(h *History) { h.Queue.Deliveries[1].FirstReceivedMs++ },
		"not a final record":    func(h *History) { h.Readings[0].Records = nil },
		"two records share an id": func(h *History) {
			h.Puts = append(h.Puts, Put{Value: "w"})
			h.Readings[0].Records = append(h.Readings[0].Records, Record{Sequence: "2", Value: "w"})
			h.Queue.Deliveries = append(h.Queue.Deliveries, got(0, 1, ack(2)))
			h.Queue.Deliveries[2].Value = "w"
		},
	} {
		check(name, twice().with(change), WrongRecord)
	}
}

func TestQueueTotals(t *testing.T) {
	h := queued(dead(got(0, 3, call(Restore, 2, 0, Acknowledged))), got(4, 1, ack(6)))
	if have, want := h.QueueTotals(), (QueueTotals{Records: 1, Deliveries: 2, DeadLetters: 1, Restores: 1, Finished: 1, OnlyDead: 1}); have != want {
		t.Errorf("got %+v, want %+v", have, want)
	}
	if open := queued().QueueTotals().Open; open != 1 {
		t.Errorf("%d open records, want 1", open)
	}
}
