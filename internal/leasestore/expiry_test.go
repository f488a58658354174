package leasestore

import (
	"fmt"
	"math"
	"testing"

	pb "shardstream/proto/shardstream/v1"
)

const today = 1_800_000_000 // Unix seconds

func expireBy(table string, enabled bool) *pb.UpdateTable {
	return &pb.UpdateTable{Name: table, TimeToLive: &pb.TimeToLive{Attribute: "at", Enabled: enabled}}
}

func TestOnlyARecentTimeInSecondsExpires(t *testing.T) {
	for _, c := range []struct {
		at      any
		expires bool
	}{
		{today - 1, true},
		{today - maxOverdue, true},
		{today - maxOverdue - 1, false},
		{today, false},
		{0, false},
		{(today - 1) * 1000, false},
		{fmt.Sprint(today - 1), false},
		{[]any{today - 1}, false},
	} {
		s := NewStore(DefaultLimits)
		must(t, s, definition("t"), put("t", obj{"k": "a", "at": c.at}), expireBy("t", true), expireBy("t", false))
		if changes, _ := s.Expire(today * 1000); len(changes) > 0 {
			t.Errorf("%v expires without a time to live", c.at)
		}
		must(t, s, expireBy("t", true))
		if changes, _ := s.Expire(today * 1000); (len(changes) > 0) != c.expires {
			t.Errorf("%v: %v", c.at, changes)
		}
	}
}

func TestSweepIsBoundedAndReachesEveryItem_L3(t *testing.T) {
	const items = 5000 // of each table; one call can't look at all of them
	s := NewStore(DefaultLimits)
	for table, every := range map[string]int{"dense": 2, "sparse": 100} {
		must(t, s, definition(table), expireBy(table, true))
		for i := range items {
			must(t, s, put(table, obj{"k": fmt.Sprint(i), "o": "me", "at": today - 1 + i%every}))
		}
	}
	dump, _ := s.Dump(new(Cursor), math.MaxInt)
	follower, sparseCalls := replay(t, NewStore(Limits{}), dump), 0
	for done := false; !done; done = s.sweep == (Cursor{}) {
		changes, more := s.Expire(today * 1000)
		if len(changes) > sweepDeletions || more != (len(changes) == sweepDeletions) {
			t.Fatalf("%d deletions, more %t", len(changes), more)
		}
		if replay(t, follower, changes); s.sweep.table == "sparse" {
			sparseCalls++
		}
	}
	if want := 2*items - items/2 - items/100; s.used.items != want || sparseCalls == 0 {
		t.Errorf("%d items are left, want %d; %d calls stopped in the sparse table", s.used.items, want, sparseCalls)
	}
	if state(follower) != state(s) {
		t.Error("the replay differs")
	}
}

func TestFullStoreTakesATimeToLive(t *testing.T) {
	s := sampleStore(t, DefaultLimits)
	s.limits.Bytes, s.limits.TableBytes = s.used.bytes, s.used.bytes
	must(t, s, expireBy("t", true), &pb.UpdateTable{Name: "t", Settings: map[string]string{"recovery": "35"}})
	refused(t, s, put("t", obj{"k": "b"}), "bytes of memory")
}
