//go:build linux

package run

import (
	"testing"
	"time"

	"shardstream/test/faults/chaos/judge"
	"shardstream/test/faults/chaos/load"
	"shardstream/test/faults/chaos/pace"
)

func TestFindStall(t *testing.T) {
	started := time.Now()
	// Shards should accept writes through the second gateway, except from 40 s to 70 s. The
	// first gateway is always cut off.
	writable := make([][]time.Time, 2)
	for at := time.Duration(0); at < 100*time.Second; at += pace.Beat {
		if at < 40*time.Second || at >= 70*time.Second {
			writable[1] = append(writable[1], started.Add(at))
		}
	}
	through := func(gateway int, at time.Duration, o judge.Outcome) judge.Put {
		return judge.Put{Key: load.ProbeKey("0", gateway), Called: at - time.Millisecond, Returned: at, Outcome: o}
	}
	put := func(at time.Duration, o judge.Outcome) judge.Put { return through(1, at, o) }
	const s = time.Second
	for _, c := range []struct {
		name string
		puts []judge.Put
		want time.Duration
	}{
		{"no stall", []judge.Put{put(1*s, judge.Acknowledged), put(2*s, judge.Refused), put(3*s, judge.Acknowledged)}, s},
		{"a stall ends", []judge.Put{put(1*s, judge.Acknowledged), put(10*s, judge.Unknown), put(21*s, judge.Acknowledged)}, 20 * s},
		{"a stall never ends", []judge.Put{put(1*s, judge.Acknowledged), put(10*s, judge.Unknown), put(31*s, judge.Unknown)}, 30 * s},
		{"no majority could serve", []judge.Put{put(39*s, judge.Acknowledged), put(71*s, judge.Acknowledged)}, 2 * s},
		{"a gateway that is cut off", []judge.Put{through(0, 1*s, judge.Acknowledged), through(0, 30*s, judge.Acknowledged)}, 0},
		{"puts of other clients", []judge.Put{{Key: "w1", Returned: s}, {Key: "w1", Returned: 30 * s}}, 0},
	} {
		r := &Result{Counts: make(map[string]int)}
		r.findStall(&judge.History{Puts: c.puts}, writable, started, maxStall)
		if r.LongestStall != c.want || (r.Counts[Stalled] > 0) != (c.want > maxStall) {
			t.Errorf("%s: the longest stall is %s, want %s; %v", c.name, r.LongestStall, c.want, r.Violations)
		}
	}
}

func TestFindQueueStall(t *testing.T) {
	const s = time.Second
	started := time.Now()
	var beats []time.Time // a majority can serve for 40 s
	for at := time.Duration(0); at < 40*s; at += pace.Beat {
		beats = append(beats, started.Add(at))
	}
	for second, want := range map[time.Duration]time.Duration{25 * s: 15 * s, 35 * s: 25 * s} {
		r := &Result{Counts: make(map[string]int)}
		q := &judge.Queue{Deliveries: []judge.Delivery{{Returned: 10 * s}, {Returned: second}, {Returned: 100 * s}}}
		r.findQueueStall(&judge.History{Queue: q}, [][]time.Time{nil, beats}, started, maxQueueStall)
		if r.QueueStall != want || (r.Counts[Stalled] > 0) != (want > maxQueueStall) {
			t.Errorf("the longest stall is %s, want %s; %v", r.QueueStall, want, r.Violations)
		}
	}
}
