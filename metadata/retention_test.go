package metadata

import (
	"strings"
	"testing"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const yearHours = stream.HoursPerYear

// newUpgradedWorld is like newJumpingWorld, but its broker has FeatureRetention.
func newUpgradedWorld(t *testing.T) *world {
	w := newJumpingWorld(t, "a")
	w.must(w.atLevel("a", FeatureRetention))
	w.must(unfence("a", w.s.Broker("a").GetIncarnation()))
	return w
}

// live lets time pass without a gap.
func (w *world) live(ms int64) {
	w.now, w.jumps = w.now+ms, false
	w.must(noFrames())
	w.jumps = true
}

func TestRetentionOutsideAWSsRangeWaitsForTheUpgrade(t *testing.T) {
	w, mirror := mirrorWorld(t, 20)
	id := w.active("s", 1, "a")
	followTo := func(hours uint32) *pb.Command {
		return follow(&pb.FollowSource{StreamId: mirror, Mode: pb.StreamMode_STREAM_MODE_ON_DEMAND, MaxRecordKib: 1024, RetentionHours: hours})
	}
	createWith := func(hours uint32) *pb.Command {
		c := create("new", 1, "a")
		c.GetCreateStream().RetentionHours = hours
		return c
	}
	w.must(w.atLevel("a", MinLevel))
	w.refuses(stream.Invalid, retention(id, 23, false))
	w.refuses(stream.Invalid, retention(id, yearHours+1, true))
	for _, c := range []*pb.Command{createWith(23), followTo(yearHours + 1)} {
		if why := w.refuses(stream.Invalid, c).GetDetail(); !strings.HasSuffix(why, UntilUpgraded) {
			t.Errorf("%v: %s", c, why)
		}
	}
	w.must(followTo(1)) // the mirror keeps its longer period

	w.must(w.atLevel("a", FeatureRetention))
	for _, c := range []*pb.Command{retention(id, 0, false), retention(id, 100*yearHours+1, true), followTo(100*yearHours + 1)} {
		w.refuses(stream.Invalid, c)
	}
	for _, c := range []*pb.Command{retention(id, 1, false), retention(id, 100*yearHours, true), followTo(100 * yearHours), createWith(1)} {
		w.must(c)
	}
	if got := ExpiredBefore(w.s.Cluster(), w.s.Stream(id), w.now); got != 0 {
		t.Errorf("with 100 years, the records before %d have expired", got)
	}
}

func TestOutageOfLongAgoDoesNotCount_I17(t *testing.T) {
	w := newUpgradedWorld(t)
	id := w.active("s", 1, "a")
	w.must(retention(id, 10*yearHours, true))
	arrival := w.now
	for range 2 {
		w.now += 30 * dayMs
		w.must(noFrames())
		w.live(5*yearHours*hourMs - hourMs)
	}
	if got := ExpiredBefore(w.s.Cluster(), w.s.Stream(id), w.now); got > arrival {
		t.Errorf("a record has expired %d days early", (got-arrival)/dayMs)
	}
}

func TestCorrectedClockRevivesNoRecordOfAShortRetention(t *testing.T) {
	w := newUpgradedWorld(t)
	id := w.active("s", 1, "a")
	w.must(retention(id, 1, false))
	arrival := w.now
	w.live(2 * hourMs)
	w.must(retention(id, 48, true))
	w.now -= 5 * minuteMs
	w.must(noFrames())
	if got := ExpiredBefore(w.s.Cluster(), w.s.Stream(id), w.now); got <= arrival {
		t.Error("an expired record is visible again")
	}
}
