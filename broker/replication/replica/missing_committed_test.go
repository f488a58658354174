package replica

import (
	"testing"

	"shardstream/broker/storage/recordlog"
	"shardstream/stream"
)

// A copy learns of an epoch from its first batch. So after a hole or damage, two tables of one history differ.
func TestEpochThatBeginsInAHoleIsNoProof_I29(t *testing.T) {
	type epochs = []recordlog.EpochStart
	leader := logSummary{end: 40, epochs: epochs{{Epoch: 1}, {Epoch: 2, First: 10}, {Epoch: 3, First: 20}, {Epoch: 5, First: 30}}}
	for _, table := range []epochs{{{Epoch: 1}, {Epoch: 2, First: 15}, {Epoch: 3, First: 20}}, {{Epoch: 1}, {Epoch: 3, First: 25}}} {
		for _, leader.start = range []stream.Offset{0, 38} {
			if proof := missingCommitted(leader, logSummary{end: 30, hw: 30, epochs: table}); proof != nil {
				t.Errorf("%v, leader from %d: a prefix gives the proof %v", table, leader.start, proof)
			}
			if proof := missingCommitted(leader, logSummary{end: 33, hw: 33, epochs: table}); proof.GetStart() != 30 {
				t.Errorf("%v, leader from %d: got the proof %v, want it from 30", table, leader.start, proof)
			}
		}
	}
}

// An older disk can bring back uncommitted records of an earlier epoch than that of the lost ones.
func TestSkippedEpochIsProof_I29(t *testing.T) {
	leader := logSummary{end: 20, epochs: []recordlog.EpochStart{{Epoch: 1}, {Epoch: 3, First: 10}}}
	other := logSummary{end: 8, hw: 8, epochs: []recordlog.EpochStart{{Epoch: 1}, {Epoch: 2, First: 5}}}
	for _, leader.start = range []stream.Offset{0, 12} {
		if proof := missingCommitted(leader, other); proof.GetStart() != 5 {
			t.Errorf("leader from %d: got the proof %v, want it from 5", leader.start, proof)
		}
	}
}
