package run

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"shardstream/test/faults/chaos/judge"
	"shardstream/test/faults/chaos/load"
	"shardstream/test/faults/chaos/pace"
)

// Stalled is the check that shards accept writes, and the queue delivers, while a majority of the
// brokers can serve.
const Stalled = "stalled"

const (
	// maxStall is how long a hash key may accept no writes through a gateway that reaches
	// a majority of the brokers. Most failovers take 1 to 4 s.
	maxStall = 10 * time.Second
	// maxQueueStall is how long the queue may deliver nothing. It needs new records and its own leader.
	maxQueueStall = 2 * maxStall
	// hungDisk is the time that a broker needs to notice a hung disk. It is a value for Nemesis.Stall.
	hungDisk = 10 * time.Second
	// longStall is the shortest stall for which the logs of a passing episode are kept.
	longStall = 7 * time.Second
)

// findStall finds the longest time in which a prober's puts failed although all shards
// should have accepted writes. It reports a violation if that time is longer than most.
// writable has, by gateway, the beats at which shards should accept writes. Time in which
// this machine was too slow has no beats.
func (r *Result) findStall(h *judge.History, writable [][]time.Time, started time.Time, most time.Duration) {
	since := make(map[string]judge.Time) // by prober: when its last put with a known outcome returned
	text := ""
	for _, p := range h.Puts { // the puts of a prober are in order
		gateway, is := load.ProbedThrough(p.Key)
		if !is {
			continue
		}
		from, ok := since[p.Key]
		if !ok {
			from = p.Called
		}
		if stall := between(writable[gateway], started.Add(from), started.Add(p.Returned)); stall > r.LongestStall {
			r.LongestStall = stall
			text = fmt.Sprintf("%s accepted no writes from %s to %s; for %s of that time, a majority of brokers could serve", p.Key, from, p.Returned, stall)
		}
		if since[p.Key] = from; p.Outcome != judge.Unknown {
			since[p.Key] = p.Returned
		}
	}
	if r.LongestStall > most {
		r.Counts[Stalled]++
		r.Violations = append(r.Violations, judge.Violation{Check: Stalled, Text: text})
	}
}

// findQueueStall is like findStall, for the time between two deliveries to any workers.
func (r *Result) findQueueStall(h *judge.History, writable [][]time.Time, started time.Time, most time.Duration) {
	var from judge.Time
	text := ""
	for _, d := range h.Queue.Deliveries {
		for _, beats := range writable {
			if stall := between(beats, started.Add(from), started.Add(d.Returned)); stall > r.QueueStall {
				r.QueueStall = stall
				text = fmt.Sprintf("the queue delivered nothing from %s to %s; for %s of that time, a majority of brokers could serve", from, d.Returned, stall)
			}
		}
		from = max(from, d.Returned)
	}
	if r.QueueStall > most {
		r.Counts[Stalled]++
		r.Violations = append(r.Violations, judge.Violation{Check: Stalled, Text: text})
	}
}

// between returns the duration of the beats between two times.
func between(beats []time.Time, from, to time.Time) time.Duration {
	i, _ := slices.BinarySearchFunc(beats, from, time.Time.Compare)
	j, _ := slices.BinarySearchFunc(beats, to, time.Time.Compare)
	return time.Duration(j-i) * pace.Beat
}

// measure computes the times of a result: the longest time without writes, the time that
// each shard needed after a fault, and the figures of each second.
func (r *Result) measure(h *judge.History) {
	acks := make(map[string][]judge.Put) // by shard, in the order of Returned
	var last judge.Time
	for _, p := range h.Puts {
		last = max(last, p.Returned)
		if p.Outcome == judge.Acknowledged {
			acks[p.Place.Shard] = append(acks[p.Place.Shard], p)
		}
	}
	for _, list := range acks {
		slices.SortFunc(list, func(a, b judge.Put) int { return cmp.Compare(a.Returned, b.Returned) })
		for i := 1; i < len(list); i++ {
			r.LongestGap = max(r.LongestGap, list[i].Returned-list[i-1].Returned)
		}
	}
	for _, e := range r.Events {
		for _, shard := range e.Led {
			list := acks[shard]
			i, _ := slices.BinarySearchFunc(list, e.At, func(p judge.Put, at judge.Time) int { return cmp.Compare(p.Returned, at) })
			if i == 0 || i == len(list) {
				continue // the shard was created later, or was closed
			}
			// Take the first acknowledgement after the fault, even if its put began before.
			r.Failovers = append(r.Failovers, list[i].Returned-e.At)
		}
	}
	r.Timeline = timeline(h, last)
}

func timeline(h *judge.History, last judge.Time) []Second {
	seconds := make([]Second, int(last/time.Second)+1)
	took := make([][]time.Duration, len(seconds))
	for _, p := range h.Puts {
		i := int(p.Returned / time.Second)
		switch p.Outcome {
		case judge.Acknowledged:
			seconds[i].Acknowledged++
		case judge.Unknown:
			seconds[i].Unknown++
		}
		took[i] = append(took[i], p.Returned-p.Called)
	}
	for i, t := range took {
		if len(t) > 0 {
			slices.Sort(t)
			seconds[i].Median, seconds[i].Longest = t[len(t)/2], t[len(t)-1]
		}
	}
	return seconds
}

// Percentile returns the q-quantile of the durations, 0 if there are none.
func Percentile(d []time.Duration, q float64) time.Duration {
	if len(d) == 0 {
		return 0
	}
	d = slices.Sorted(slices.Values(d))
	return d[min(len(d)-1, int(q*float64(len(d))))]
}
