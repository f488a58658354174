package mirrors

import (
	"slices"
	"testing"

	"shardstream/gateway/mirrors/source"
	"shardstream/stream"
)

// TestComparisonFindsTheSharedRecords tries each range of local records that a source can have copied.
func TestComparisonFindsTheSharedRecords(t *testing.T) {
	const start, end = 3, 20
	number := func(o stream.Offset) stream.SequenceNumber { return stream.RecordSequence(0, 100, o, 200) }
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
				c := shardComparison{
					start: start, end: end,
					numberAt: func(o stream.Offset) (stream.SequenceNumber, error) { return number(o), nil },
					firstFrom: func(p source.Position) (stream.SequenceNumber, bool, error) {
						i := slices.IndexFunc(there, func(n stream.SequenceNumber) bool { return n.String() >= p.Number })
						if i < 0 {
							return stream.SequenceNumber{}, false, nil
						}
						return there[i], true, nil
					},
				}
				wantFrom, wantTo := max(start, copiedFrom), copiedTo
				if wantFrom >= wantTo { // all count as diverged
					wantFrom, wantTo = start, start
				}
				if from, to, err := c.shared(); from != wantFrom || to != wantTo || err != nil {
					t.Errorf("the source has [%d, %d) and %d own: got [%d, %d), %v", copiedFrom, copiedTo, own, from, to, err)
				}
			}
		}
	}
}
