package metadata

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const (
	minuteMs = 60_000
	hourMs   = 60 * minuteMs
)

// newJumpingWorld returns a cluster whose commands have TimeMayJump set.
func newJumpingWorld(tb testing.TB, nodes ...string) *world {
	w := newCluster(tb, nodes...)
	w.now = 1_000 * dayMs
	w.must(noFrames())
	w.jumps = true
	return w
}

func TestLivedSince(t *testing.T) {
	for _, c := range []struct {
		now, lived int64
		gaps       []int64
		want       int64
	}{
		{100, 30, nil, 70},
		{100, 30, []int64{10, 20}, 70},          // the gap is long before the result
		{100, 30, []int64{60, 70}, 70},          // the gap ends at the result
		{100, 30, []int64{80, 90}, 60},          // the gap is inside the span
		{100, 30, []int64{60, 71}, 59},          // the gap overlaps the start of the span
		{100, 30, []int64{40, 50, 80, 100}, 50}, // the last gap ends now
		{100, 30, []int64{40, 51, 80, 100}, 39},
		{60, 30, []int64{50, 90}, -10}, // the caller's time lags the metadata
	} {
		if got := livedSince(c.now, c.lived, c.gaps); got != c.want {
			t.Errorf("%+v: %d", c, got)
		}
	}
}

func TestGapsAreBounded(t *testing.T) {
	gaps := withGap(nil, 100, 200, stream.AWSRetentions)
	if gaps = withGap(gaps, 200, 300, stream.AWSRetentions); !slices.Equal(gaps, []int64{100, 300}) {
		t.Errorf("adjacent gaps were not joined: %v", gaps)
	}
	if gaps = mergeGaps([]int64{10, 20, 50, 60, 65, 70, 100, 110}); !slices.Equal(gaps, []int64{10, 20, 55, 70, 100, 110}) {
		t.Errorf("merged: %v", gaps)
	}
	// Simulate a machine that sleeps every night for two years.
	gaps = nil
	now := int64(0)
	for range 730 {
		now += 16 * hourMs
		gaps = withGap(gaps, now, now+8*hourMs, stream.AWSRetentions)
		now += 8 * hourMs
	}
	if len(gaps) > 2*maxGaps {
		t.Errorf("%d gaps", len(gaps)/2)
	}
	for _, days := range []int64{1, 7, 200, 365} {
		// The cluster ran 16 of 24 hours, so records stay 1.5 times their
		// retention. Merged gaps may only extend that time.
		if age := now - livedSince(now, days*dayMs, gaps); age < days*dayMs*3/2-dayMs || age > days*dayMs*3/2+200*dayMs {
			t.Errorf("a retention of %d days keeps records for %d days", days, age/dayMs)
		}
	}
}

// TestRetentionCountsLivedTime_I17 makes clocks jump at random while records arrive. No record may
// expire before the cluster has run for the whole retention. With correct clocks, records expire
// exactly then.
func TestRetentionCountsLivedTime_I17(tb *testing.T) {
	rapid.Check(tb, func(t *rapid.T) {
		w := newJumpingWorld(tb, "a")
		id := w.active("s", 1, "a")
		trueClocks := rapid.Bool().Draw(t, "true clocks")
		type record struct{ arrival, lived int64 }
		var records []record
		lived := int64(0) // real running time, in ms
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			// Stay below MaxStep, as the controller does.
			passed := rapid.Int64Range(1, MaxStep.Milliseconds()-minuteMs).Draw(t, "passed")
			w.now += passed
			lived += passed
			w.must(noFrames())
			if rapid.IntRange(0, 9).Draw(t, "long") == 0 {
				for range rapid.IntRange(1, 5*24).Draw(t, "hours") {
					for range 6 {
						w.now += 10 * minuteMs
						lived += 10 * minuteMs
						w.must(noFrames())
					}
				}
			}
			if !trueClocks && rapid.IntRange(0, 3).Draw(t, "jump") == 0 {
				w.now += rapid.SampledFrom([]int64{-20 * dayMs, -dayMs, -3 * hourMs, hourMs, 3 * dayMs, 10 * dayMs, 400 * dayMs}).Draw(t, "by")
			}
			w.must(noFrames())
			last := int64(0)
			if n := len(records); n > 0 {
				last = records[n-1].arrival
			}
			records = append(records, record{max(w.now, last), lived})
			expired := ExpiredBefore(w.s.Cluster(), w.s.Stream(id), w.now)
			for _, r := range records {
				age := lived - r.lived
				if r.arrival < expired && age < dayMs {
					t.Fatalf("a record has expired after %d min", age/minuteMs)
				}
				if trueClocks && r.arrival >= expired && age > dayMs {
					t.Fatalf("a record is still there after %d min", age/minuteMs)
				}
			}
		}
	})
}

// noFrames returns the empty command with which the controller refreshes the
// time.
func noFrames() *pb.Command {
	return &pb.Command{Op: &pb.Command_NoteFrames{NoteFrames: &pb.NoteFrames{}}}
}

func TestOutageDoesNotCount_I17(t *testing.T) {
	w := newJumpingWorld(t, "a")
	id := w.active("s", 1, "a")
	w.now += 2000
	w.resharded(split(id, 0, stream.HashKey{Hi: 9}), "a")
	closed := w.s.Shard(id, 0).GetClosedMs()
	w.now = closed + 3*dayMs               // all nodes were down
	w.yields("WRONG_STATE", expire(id, 0)) // a shard that was closed before the outage
	for range 24*6 - 1 {
		w.now += 10 * minuteMs
		w.must(noFrames())
	}
	w.yields("WRONG_STATE", expire(id, 0)) // 10 minutes too early
	w.now += 10 * minuteMs
	w.yields("NONE", expire(id, 0))
}

func TestTimeThatWasAheadIsCorrected(t *testing.T) {
	w := newJumpingWorld(t, "a", "b")
	old := w.active("old", 1, "a")
	right := w.now
	w.now += 10 * dayMs
	id := w.active("s", 1, "a")
	w.must(commit(true))
	w.must(fence("b", 1))
	c := registerConsumer(id, "c", w.now+1000)
	w.must(c)
	w.must(setMode(old, pb.StreamMode_STREAM_MODE_ON_DEMAND, 2))
	w.must(deleteName("old", w.now+2000))
	created := w.s.Shard(id, 0).GetCreatedMs()

	w.now = right + 30_000
	w.must(noFrames())
	if now := w.s.Cluster().GetNowMs(); now != w.now {
		t.Fatalf("the time is still ahead by %d ms", now-w.now)
	}
	if got := w.s.Cluster().GetGapsMs(); !slices.Equal(got, []int64{right, w.now}) {
		t.Errorf("gaps %v", got)
	}
	if b := w.s.Broker("b"); b.GetChangedMs() != w.now {
		t.Errorf("a dead broker's replicas would be replaced late: %v", b)
	}
	if m := w.s.Cluster().GetCommitment(); m.GetEarliestEndMs() != w.now+dayMs {
		t.Errorf("the commitment lasts until %d", m.GetEarliestEndMs()-w.now)
	}
	w.must(advanceConsumers(id))
	if c := w.s.Stream(id).GetConsumers()[0]; c.GetStatus() != pb.ConsumerStatus_CONSUMER_STATUS_ACTIVE {
		t.Errorf("a consumer is still being created: %v", c)
	}
	w.must(remove(old))

	// A stream created at the wrong time can be split at once. The children still
	// start after their parent.
	w.resharded(split(id, 0, stream.HashKey{Hi: 9}), "a")
	if now := w.s.Cluster().GetNowMs(); now != w.now {
		t.Errorf("the reshard moved the time by %d ms", now-w.now)
	}
	if sh := w.s.Shard(id, 1); sh.GetCreatedMs() != (created/1000+1)*1000 || w.s.Shard(id, 0).GetClosedMs() != sh.GetCreatedMs()-1 {
		t.Errorf("wrong times for child %v of parent %v", sh, w.s.Shard(id, 0))
	}
	if s := w.s.Stream(w.active("new", 1, "a")); s.GetCreatedMs() != w.now {
		t.Errorf("a new stream was created at %d, now is %d", s.GetCreatedMs(), w.now)
	}
}

func TestSmallClockDifferences(t *testing.T) {
	w := newJumpingWorld(t, "a")
	w.must(noFrames())
	began := w.now
	w.now -= TimeSlack.Milliseconds()
	w.must(noFrames())
	if now := w.s.Cluster().GetNowMs(); now != began {
		t.Errorf("went back by %d", began-now)
	}
	w.now = began + MaxStep.Milliseconds()
	w.must(noFrames())
	if c := w.s.Cluster(); c.GetNowMs() != w.now || len(c.GetGapsMs()) != 0 {
		t.Errorf("%v", c)
	}
	w.now += MaxStep.Milliseconds() + 1
	w.must(noFrames())
	if c := w.s.Cluster(); len(c.GetGapsMs()) != 2 {
		t.Errorf("%v", c)
	}
}

// TestRetentionLoweredAndRaised checks that records whose data key is gone stay expired.
func TestRetentionLoweredAndRaised(t *testing.T) {
	w := newJumpingWorld(t, "a")
	id := w.active("s", 1, "a")
	live := func(days int) {
		for range days * 24 * 6 {
			w.now += 10 * minuteMs
			w.must(noFrames())
		}
	}
	w.must(retention(id, 240, true))
	w.must(startEncryption(id, "one"))
	live(1)
	w.must(startEncryption(id, "two"))
	first := w.now // no record of the first key arrives later
	live(5)
	w.must(retention(id, 24, false))
	w.must(startEncryption(id, "three"))
	w.must(retention(id, 240, true))
	var keys []string
	for _, k := range w.s.Stream(id).GetDataKeys() {
		keys = append(keys, k.GetKeyId())
	}
	if expired := ExpiredBefore(w.s.Cluster(), w.s.Stream(id), w.now); fmt.Sprint(keys) != "[two three]" || expired <= first {
		t.Errorf("keys %v; records of the last %d min are visible, and the first key was used until %d min ago",
			keys, (w.now-expired)/minuteMs, (w.now-first)/minuteMs)
	}
}

func TestLivedUntil(t *testing.T) {
	c := &pb.ClusterInfo{NowMs: 60 * hourMs, GapsMs: []int64{10 * hourMs, 20 * hourMs, 30 * hourMs, 50 * hourMs}}
	for name, h := range map[string]struct{ from, lived, now, want int64 }{
		"before the gaps":             {1, 5, 60, 6},
		"across one gap":              {5, 10, 60, 25},
		"a gap leads into the next":   {5, 16, 60, 51},
		"from within a gap":           {15, 5, 60, 25},
		"after the gaps":              {55, 24, 60, 79},
		"an outage is in progress":    {55, 24, 100, 119},
		"over before the last outage": {55, 2, 100, 57},
	} {
		if got := AddUptime(c, h.from*hourMs, time.Duration(h.lived)*time.Hour, h.now*hourMs); got != h.want*hourMs {
			t.Errorf("%s: got hour %v, want %d", name, float64(got)/hourMs, h.want)
		}
	}
	if got := RetentionUsed(c, &pb.Stream{RetentionHours: 40}, 60*hourMs, 60*hourMs); got != 0.75 {
		t.Errorf("after 30 hours of life and 30 of gaps, a record has used %v of 40 hours", got)
	}
}
