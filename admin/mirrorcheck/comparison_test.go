package mirrorcheck

import (
	"slices"
	"testing"

	"shardstream/stream"
)

func number(o stream.Offset) stream.SequenceNumber { return stream.RecordSequence(0, 100, o, 200) }

func comparisonWith(start, end stream.Offset, there []stream.SequenceNumber) ShardComparison {
	return ShardComparison{
		Start: start, End: end,
		NumberAt: func(o stream.Offset) (stream.SequenceNumber, error) { return number(o), nil },
		FirstFrom: func(number string) (SourceRecord, bool, error) {
			i := slices.IndexFunc(there, func(n stream.SequenceNumber) bool { return n.String() >= number })
			if i < 0 {
				return SourceRecord{}, false, nil
			}
			return SourceRecord{Number: there[i], Ordinal: uint64(i) + 1}, true, nil
		},
	}
}

// TestComparisonNeverCountsTooFew tries each subset of the local records as the source's copy.
func TestComparisonNeverCountsTooFew(t *testing.T) {
	const start, end = 2, 12
	for subset := range 1 << end {
		var there []stream.SequenceNumber
		var common uint64
		for o := range stream.Offset(end) {
			if subset>>o&1 == 1 {
				there = append(there, number(o))
				if o >= start {
					common++
				}
			}
		}
		c := comparisonWith(start, end, there)
		from, to, _ := c.Shared()
		kept, known, err := c.CountAtSource(from, to)
		if hasLast := subset>>(end-1) == 1; err != nil || !known || kept > common || hasLast && kept != common {
			t.Fatalf("copy %012b: %d records count as kept, and the source has %d; known %t, %v", subset, kept, common, known, err)
		}
	}
}

// TestComparisonFindsTheSharedRecords tries each range of local records that a source can have copied.
func TestComparisonFindsTheSharedRecords(t *testing.T) {
	const start, end = 3, 20
	for copiedFrom := range stream.Offset(end + 1) {
		for copiedTo := copiedFrom; copiedTo <= end; copiedTo++ {
			for own := range stream.Offset(2) {
				var there []stream.SequenceNumber
				for o := copiedFrom; o < copiedTo; o++ {
					there = append(there, number(o))
				}
				for o := range own { // with the counters of the diverged records
					there = append(there, stream.RecordSequence(0, 300, copiedTo+o, 200))
				}
				c := comparisonWith(start, end, there)
				wantFrom, wantTo := max(start, copiedFrom), copiedTo
				if wantFrom >= wantTo { // all count as diverged
					wantFrom, wantTo = start, start
				}
				if from, to, err := c.Shared(); from != wantFrom || to != wantTo || err != nil {
					t.Errorf("the source has [%d, %d) and %d own: got [%d, %d), %v", copiedFrom, copiedTo, own, from, to, err)
				}
			}
		}
	}
}

// TestRangesHaveEachMissingRecordOnce tries each subset of the local records as the source's copy.
func TestRangesHaveEachMissingRecordOnce(t *testing.T) {
	const end = 9
	for subset := range 1 << end {
		var there []stream.SequenceNumber
		for o := range stream.Offset(end) {
			if subset>>o&1 == 1 {
				there = append(there, number(o))
			}
		}
		c := comparisonWith(0, end, there)
		from, to, _ := c.Shared()
		ranges, err := c.RecordRanges(nil, from, to, from < to)
		for o := range stream.Offset(end) {
			got, want := 0, 0
			for _, r := range ranges {
				if n := number(o).String(); r.First <= n && n <= r.Last {
					got++
				}
			}
			if subset>>o&1 == 0 || o >= to { // a gap can make shared end early
				want = 1
			}
			if got != want || err != nil {
				t.Fatalf("copy %09b: record %d is in %d of the ranges %v, %v", subset, o, got, ranges, err)
			}
		}
	}
}
