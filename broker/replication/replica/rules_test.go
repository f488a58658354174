package replica

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"shardstream/broker/storage/recordlog"
	"shardstream/stream"
)

// history describes a log: the offset of its first record, and the epoch of each record.
type history struct {
	start  stream.Offset
	epochs []stream.Epoch
}

func (h history) summary() logSummary {
	t := logSummary{start: h.start, end: h.start + stream.Offset(len(h.epochs))}
	for i, e := range h.epochs {
		if n := len(t.epochs); n == 0 || t.epochs[n-1].Epoch != e {
			t.epochs = append(t.epochs, recordlog.EpochStart{Epoch: e, First: h.start + stream.Offset(i)})
		}
	}
	return t
}

func TestAgreement_I5(t *testing.T) {
	for _, c := range []struct {
		name   string
		a, b   history
		want   stream.Offset
		common bool
	}{
		{"both empty", history{}, history{}, 0, false},
		{"equal logs", history{0, []stream.Epoch{1, 1}}, history{0, []stream.Epoch{1, 1}}, 2, true},
		{"the follower is behind", history{0, []stream.Epoch{1, 1, 2}}, history{0, []stream.Epoch{1}}, 1, true},
		{"the follower has more of an old epoch", history{0, []stream.Epoch{1, 1, 3}}, history{0, []stream.Epoch{1, 1, 1, 1}}, 2, true},
		{"the follower has an epoch that the leader lacks", history{0, []stream.Epoch{1, 1, 3}}, history{0, []stream.Epoch{1, 1, 2, 2}}, 2, true},
		{"no common epoch", history{0, []stream.Epoch{2}}, history{0, []stream.Epoch{1}}, 0, false},
		{"both have a newer epoch after the common one", history{0, []stream.Epoch{1, 1, 4}}, history{0, []stream.Epoch{1, 2, 3}}, 1, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got, common := agreement(c.a.summary(), c.b.summary()); got != c.want || common != c.common {
				t.Errorf("%d, %v, want %d, %v", got, common, c.want, c.common)
			}
		})
	}
}

// TestReconcileGivesAPrefix_I5 draws logs as the protocol writes them: each epoch's leader
// continues a prefix of an earlier log. It checks that reconcile cuts the follower's log
// exactly where the two logs begin to differ.
func TestReconcileGivesAPrefix_I5(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		logs := [][]stream.Epoch{{}}
		for epoch := stream.Epoch(1); epoch <= 6; epoch++ {
			base := logs[rapid.IntRange(0, len(logs)-1).Draw(t, "base")]
			base = base[:rapid.IntRange(0, len(base)).Draw(t, "prefix")]
			written := slices.Clone(base)
			for range rapid.IntRange(0, 4).Draw(t, "records") {
				written = append(written, epoch)
			}
			// A follower may have received only some of these records.
			logs = append(logs, written, written[:rapid.IntRange(len(base), len(written)).Draw(t, "received")])
		}
		l := logs[rapid.IntRange(0, len(logs)-1).Draw(t, "leader")]
		f := logs[rapid.IntRange(0, len(logs)-1).Draw(t, "follower")]
		equal := 0
		for equal < len(l) && equal < len(f) && l[equal] == f[equal] {
			equal++
		}
		to, restart, ok := reconcile(history{0, l}.summary(), history{0, f}.summary(), rapid.Bool().Draw(t, "in sync"))
		if !ok || restart || int(to) != equal {
			t.Fatalf("leader %v, follower %v: cut at %d, restart %v, ok %v; the first %d records are equal", l, f, to, restart, ok, equal)
		}
	})
}

func TestReconcileWithTrimmedLogs_I17(t *testing.T) {
	for _, c := range []struct {
		name             string
		leader, follower history
		inSync           bool
		to               stream.Offset
		restart, ok      bool
	}{
		{"a new replica of a trimmed log", history{7, []stream.Epoch{3}}, history{}, false, 7, true, true},
		{"the follower was down for longer than the retention", history{7, []stream.Epoch{3}}, history{0, []stream.Epoch{1, 1}}, false, 7, true, true},
		{"an in-sync follower can't have been down for that long", history{7, []stream.Epoch{3}}, history{0, []stream.Epoch{1, 1}}, true, 0, false, false},
		{"all records have expired on both", history{5, nil}, history{5, nil}, true, 5, false, true},
		{"the follower has trimmed more", history{2, []stream.Epoch{1, 1, 1}}, history{5, nil}, true, 5, false, true},
		{"the leader has trimmed all records that the follower has", history{3, nil}, history{0, []stream.Epoch{1, 1, 1}}, true, 3, false, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			to, restart, ok := reconcile(c.leader.summary(), c.follower.summary(), c.inSync)
			if to != c.to || restart != c.restart || ok != c.ok {
				t.Errorf("%d, %v, %v, want %d, %v, %v", to, restart, ok, c.to, c.restart, c.ok)
			}
		})
	}
}

func TestContinues_I2(t *testing.T) {
	for _, c := range []struct {
		name           string
		leader, member history
		want           bool
	}{
		{"equal logs", history{0, []stream.Epoch{1}}, history{0, []stream.Epoch{1}}, false},
		{"the leader has more", history{0, []stream.Epoch{1, 1}}, history{0, []stream.Epoch{1}}, false},
		{"the member has more of the epoch", history{0, []stream.Epoch{1}}, history{0, []stream.Epoch{1, 1}}, true},
		{"the member has a later epoch too", history{0, []stream.Epoch{1}}, history{0, []stream.Epoch{1, 2}}, true},
		{"the leader is empty", history{}, history{0, []stream.Epoch{1}}, true},
		{"the member has trimmed all that the leader has", history{0, []stream.Epoch{1}}, history{3, []stream.Epoch{2}}, true},
		{"the logs differ, and the member has the later epoch", history{0, []stream.Epoch{1, 1}}, history{0, []stream.Epoch{1, 2, 2}}, false},
		{"the logs differ, and the leader has the later epoch", history{0, []stream.Epoch{1, 2}}, history{0, []stream.Epoch{1, 1, 1}}, false},
		{"the logs differ from the start", history{0, []stream.Epoch{1}}, history{0, []stream.Epoch{2, 2}}, false},
	} {
		if got := continues(c.leader.summary(), c.member.summary()); got != c.want {
			t.Errorf("%s: %v", c.name, got)
		}
	}
}

func TestQuorumReached_I2(t *testing.T) {
	ends := map[stream.ReplicaID]stream.Offset{1: 10, 2: 7, 3: 9}
	durable := func(id stream.ReplicaID) (stream.Offset, bool) { end, ok := ends[id]; return end, ok }
	for _, c := range []struct {
		set   []stream.ReplicaID
		spare int
		want  stream.Offset
		known bool
	}{
		{[]stream.ReplicaID{1, 2, 3}, 0, 7, true},
		{[]stream.ReplicaID{1, 3}, 0, 9, true},
		{[]stream.ReplicaID{1}, 0, 10, true},
		{[]stream.ReplicaID{1, 4}, 0, 0, false},
		{nil, 0, 0, false},
		{[]stream.ReplicaID{1, 2, 3}, 1, 9, true},
		{[]stream.ReplicaID{1, 2, 4}, 1, 7, true},
		{[]stream.ReplicaID{1, 2, 3, 4}, 1, 7, true},
		{[]stream.ReplicaID{1, 4, 5}, 1, 0, false},
	} {
		if got, known := (quorum{c.set, c.spare}).reached(durable); got != c.want || known != c.known {
			t.Errorf("%v, spare %d: %d, %v, want %d, %v", c.set, c.spare, got, known, c.want, c.known)
		}
	}
}

func TestNextInSync_I1(t *testing.T) {
	for _, c := range []struct {
		name      string
		set       []stream.ReplicaID
		minInSync int
		others    []candidate
		want      []stream.ReplicaID
		added     stream.ReplicaID
	}{
		{"all members are healthy", []stream.ReplicaID{1, 2, 3}, 2, []candidate{{id: 2, member: true}, {id: 3, member: true}}, nil, 0},
		{"a member stalls", []stream.ReplicaID{1, 2, 3}, 2, []candidate{{id: 2, member: true, stalled: true}, {id: 3, member: true}}, []stream.ReplicaID{1, 3}, 0},
		{"a stalled member stays if the set has its minimum size", []stream.ReplicaID{1, 2}, 2, []candidate{{id: 2, member: true, stalled: true}}, nil, 0},
		{"a ready replica replaces a stalled member", []stream.ReplicaID{1, 2}, 2, []candidate{{id: 2, member: true, stalled: true}, {id: 3, ready: true}}, []stream.ReplicaID{1, 3}, 3},
		{"a replica has caught up", []stream.ReplicaID{1, 2}, 2, []candidate{{id: 2, member: true}, {id: 3, ready: true}}, []stream.ReplicaID{1, 2, 3}, 3},
		{"a barred replica waits", []stream.ReplicaID{1, 2}, 2, []candidate{{id: 2, member: true}, {id: 3, ready: true, barred: true}}, nil, 0},
		{"a barred replica replaces a stalled member", []stream.ReplicaID{1, 2}, 2, []candidate{{id: 2, member: true, stalled: true}, {id: 3, ready: true, barred: true}}, []stream.ReplicaID{1, 3}, 3},
		{"a barred replica joins if a member is dead", []stream.ReplicaID{1, 2}, 2, []candidate{{id: 2, member: true, down: true}, {id: 3, ready: true, barred: true}}, []stream.ReplicaID{1, 2, 3}, 3},
		{"a barred replica joins if the set is too small", []stream.ReplicaID{1}, 2, []candidate{{id: 3, ready: true, barred: true}}, []stream.ReplicaID{1, 3}, 3},
		{"a replica that is not barred joins first", []stream.ReplicaID{1}, 2, []candidate{{id: 3, ready: true, barred: true}, {id: 4, ready: true}}, []stream.ReplicaID{1, 4}, 4},
		{"of two stalled members, the dead one is evicted first", []stream.ReplicaID{1, 2, 3}, 2, []candidate{{id: 2, member: true, stalled: true}, {id: 3, member: true, stalled: true, down: true}}, []stream.ReplicaID{1, 2}, 0},
		{"of two stalled members, the one with fewer records is evicted", []stream.ReplicaID{1, 2, 3}, 2, []candidate{{id: 2, member: true, stalled: true, end: 4}, {id: 3, member: true, stalled: true, down: true, end: 5}}, []stream.ReplicaID{1, 3}, 0},
		{"a ready replica replaces two stalled members", []stream.ReplicaID{1, 2, 3}, 2, []candidate{{id: 2, member: true, stalled: true}, {id: 3, member: true, stalled: true}, {id: 4, ready: true}}, []stream.ReplicaID{1, 4}, 4},
		{"a replica has not caught up", []stream.ReplicaID{1, 2}, 2, []candidate{{id: 2, member: true}, {id: 3}}, nil, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			set, added, change := nextInSync(c.set, c.minInSync, c.others)
			if change && !slices.Equal(set, c.want) || added != c.added || change != (c.want != nil) {
				t.Errorf("%v, added %d, want %v, %d", set, added, c.want, c.added)
			}
		})
	}
}
