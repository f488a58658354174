//go:build linux

package run

import (
	"fmt"
	"time"

	"shardstream/test/faults/chaos/judge"
)

// LeaseTotals counts the calls to the lease store.
type LeaseTotals struct {
	Calls, Written, Refused, Unknown int
	Stall                            time.Duration // longest time without a write while a majority of the brokers could serve
}

// judgeLeases checks that the calls are linearizable, and that writes never stalled for longer than most.
func (r *Result) judgeLeases(ops []judge.LeaseOp, writable [][]time.Time, most time.Duration) {
	report := func(check, text string) {
		r.Counts[check]++
		r.Violations = append(r.Violations, judge.Violation{Check: check, Text: text})
	}
	if text := judge.CheckLeases(ops, time.Minute); text != "" {
		report(judge.LeasesLinearizable, text)
	}
	t := &r.Leases
	var lastWrite, stallBegan judge.Time
	for _, op := range ops {
		t.Calls++
		if len(op.Writes) == 0 {
			continue
		}
		for _, beats := range writable {
			if stall := between(beats, r.Started.Add(lastWrite), r.Started.Add(op.Returned)); stall > t.Stall {
				t.Stall, stallBegan = stall, lastWrite
			}
		}
		switch op.Outcome {
		case judge.Acknowledged:
			t.Written++
			lastWrite = max(lastWrite, op.Returned)
		case judge.Refused:
			t.Refused++
		default:
			t.Unknown++
		}
	}
	if t.Stall > most || t.Written == 0 {
		report(Stalled, fmt.Sprintf("from %s on, no lease was written for %s in which a majority of brokers could serve", stallBegan, t.Stall))
	}
}
