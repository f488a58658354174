package link

import (
	"testing"
	"time"

	"shardstream/metadata"
)

type fakeClock struct {
	Clock
	ms      int64
	elapsed time.Duration
	noted   int64 // the time in the metadata
}

func newFakeClock() *fakeClock {
	f := &fakeClock{ms: 1_000_000_000}
	f.Clock.Wall = func() int64 { return f.ms }
	f.Clock.Since = func() time.Duration { return f.elapsed }
	f.Clock.Metadata = func() int64 { return f.noted }
	return f
}

func (f *fakeClock) pass(d time.Duration) {
	f.ms += d.Milliseconds()
	f.elapsed += d
}

const (
	testHour = int64(3_600_000)
	testYear = 365 * 24 * testHour
)

// TestTimeContinuesFromMetadataUntilLeaderReportsIt_I17 checks that a node does not use its own
// clock while it waits for the agreed time after a start.
func TestTimeContinuesFromMetadataUntilLeaderReportsIt_I17(t *testing.T) {
	for _, wrong := range []int64{-testYear, 0, testYear} {
		f := newFakeClock()
		f.noted = f.ms
		f.ms += wrong
		f.observe(0, 0)
		began := f.ClusterMs()
		f.pass(time.Minute)
		if began != f.noted || f.ClusterMs() != f.noted+60_000 || f.AgreedMs() != f.ClusterMs() {
			t.Errorf("clock wrong by %d: %d, then %d", wrong, began-f.noted, f.ClusterMs()-f.noted)
		}
	}
	f := newFakeClock() // a new cluster has no time yet
	if f.ClusterMs() != f.ms || f.AgreedMs() != f.ms {
		t.Error(f.ClusterMs())
	}
}

// TestArrivalsAfterAnOutage_I20 checks that after an outage, new records do not look older than they
// are, even before the nodes agree on the time. But a clock that is wrong by days must not count (I20).
func TestArrivalsAfterAnOutage_I20(t *testing.T) {
	for _, c := range []struct{ outage, want time.Duration }{
		{0, 0},
		{10 * time.Minute, 10 * time.Minute},
		{10 * 24 * time.Hour, clockSlack},
		{-time.Hour, -clockSlack},
	} {
		f := newFakeClock()
		f.noted = f.ms
		f.ms += c.outage.Milliseconds()
		if got := f.ArrivalMs() - f.noted; got != c.want.Milliseconds() {
			t.Errorf("after an outage of %v, a record's arrival time is %d ms after the last command", c.outage, got)
		}
	}
}

// TestAgreedTimeAfterLongOutage_I17 reports the agreed time to a node that was down for days. The
// node must not follow the jump before the metadata does.
func TestAgreedTimeAfterLongOutage_I17(t *testing.T) {
	f := newFakeClock()
	f.noted = f.ms
	f.ms += 10 * 24 * testHour
	f.observe(f.ms, f.elapsed)
	if f.ClusterMs() != f.noted {
		t.Errorf("the time is off by %d ms", f.ClusterMs()-f.noted)
	}
}

// TestAgreedTimeCountsWhenTheMetadataHasIt_I17 checks that a node follows a forward jump of the
// agreed time only after the metadata has recorded the jump.
func TestAgreedTimeCountsWhenTheMetadataHasIt_I17(t *testing.T) {
	for _, lone := range []bool{false, true} {
		f := newFakeClock()
		f.noted, f.Lone = f.ms, lone
		f.ClusterMs()
		right := f.ms
		f.pass(time.Minute)
		f.ms += testYear
		if !lone {
			f.observe(f.ms, f.elapsed)
		}
		if f.ClusterMs() != right+60_000 || f.AgreedMs() != right+60_000+testYear {
			t.Errorf("lone %v: %d, agreed %d", lone, f.ClusterMs()-right, f.AgreedMs()-right)
		}
		f.pass(24 * time.Hour) // without a command
		if got := f.ClusterMs() - right; got != 24*testHour+60_000 {
			t.Errorf("lone %v: the time went on by %d ms", lone, got)
		}
		if got := f.ExpiryMs(f.Metadata()) - right; got != metadata.MaxStep.Milliseconds() {
			t.Errorf("lone %v: records expire by a time that is %d ms ahead of the metadata", lone, got)
		}
		f.noted = f.ms
		if f.ClusterMs() != f.ms {
			t.Errorf("lone %v: %d", lone, f.ClusterMs()-f.ms)
		}
		f.ms -= testYear // the clock is corrected
		if !lone {
			f.observe(f.ms, f.elapsed)
		}
		if f.ClusterMs() != f.ms || f.AgreedMs() != f.ms {
			t.Errorf("lone %v: %d", lone, f.ClusterMs()-f.ms)
		}
	}
}

// TestTimeGoesOnWithoutTheRaftLeader_I17 checks that an isolated broker's time advances. A broker
// can serve shards for days without the raft leader, if their whole in-sync sets are on its side of
// a partition. If its time stood still, its records would expire too early, and gateways would
// refuse requests because of their date.
func TestTimeGoesOnWithoutTheRaftLeader_I17(t *testing.T) {
	f := newFakeClock()
	f.noted = f.ms
	f.observe(f.ms, f.elapsed)
	for range 48 {
		if f.ClusterMs() != f.ms || f.ArrivalMs() != f.ms {
			t.Fatalf("the time is off by %d ms, arrival times by %d ms", f.ClusterMs()-f.ms, f.ArrivalMs()-f.ms)
		}
		f.pass(time.Hour)
	}
}

// TestWrongClockIsHeldToTheClusters_I20 checks that a wrong clock moves arrival times by at most a
// second.
func TestWrongClockIsHeldToTheClusters_I20(t *testing.T) {
	const year = 365 * 24 * time.Hour
	for _, jump := range []time.Duration{-year, -time.Hour, -1500 * time.Millisecond, -300 * time.Millisecond, 0, 300 * time.Millisecond, 1500 * time.Millisecond, time.Hour, year} {
		f := newFakeClock()
		f.noted = f.ms
		f.observe(f.ms, f.elapsed)
		want := f.ms + 100
		f.ms += jump.Milliseconds()
		f.pass(100 * time.Millisecond)
		if got := f.ClusterMs(); got != want {
			t.Errorf("jump %v: the cluster's time moved by %d ms", jump, got-want)
		}
		held := max(-time.Second, min(jump, time.Second))
		if got := f.ArrivalMs(); got != want+held.Milliseconds() {
			t.Errorf("jump %v: arrival times are off by %d ms", jump, got-want)
		}
		if f.Skew() != jump {
			t.Errorf("jump %v: Skew returns %v", jump, f.Skew())
		}
	}
}

func TestAgreedTimeIsReadInTheMiddleOfTheRoundTrip(t *testing.T) {
	f := newFakeClock()
	f.pass(100 * time.Millisecond)
	f.observe(5_000, 0)
	if got := f.ClusterMs(); got != 5_050 {
		t.Fatal(got)
	}
	f.pass(time.Second)
	f.observe(9_000, f.elapsed-time.Second) // a slow answer is less exact than the known time
	if got := f.ClusterMs(); got != 6_050 {
		t.Fatal(got)
	}
	f.pass(time.Minute) // now the known time is old, and the slow answer is better
	f.observe(99_000, f.elapsed-time.Second)
	if got := f.ClusterMs(); got != 99_500 {
		t.Fatal(got)
	}
}

func TestOldMetadataIsNoClockSkew(t *testing.T) {
	f := newFakeClock()
	f.noted = f.ms - testHour
	if skew := f.Skew(); skew != 0 {
		t.Errorf("before the Raft leader has reported the time: %v", skew)
	}
	f.observe(f.noted, 0)
	if skew := f.Skew(); skew != time.Hour {
		t.Errorf("afterwards: %v", skew)
	}
}
