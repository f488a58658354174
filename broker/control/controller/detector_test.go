package controller

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"shardstream/broker/membership/link"
	pb "shardstream/proto/shardstream/v1"
)

type detectorWorld struct {
	t          testing.TB
	d          *detector
	start      time.Time
	now        time.Time
	brokers    []*pb.Broker
	silent     map[string]bool
	fenced     []string // in the order of fencing
	probed     []string
	last       probe
	readmitted []string
}

// newDetectorWorld returns a world with n live brokers a, b, c and so on. The detector
// runs on a.
func newDetectorWorld(t testing.TB, n int, previousLeader string) *detectorWorld {
	start := time.Unix(1_000_000, 0)
	w := &detectorWorld{t: t, d: newDetector("a", start), start: start, now: start, silent: map[string]bool{}}
	for i := range n {
		w.brokers = append(w.brokers, &pb.Broker{
			NodeId: string(rune('a' + i)), Incarnation: 1, State: stateLive,
		})
	}
	w.watch(previousLeader)
	return w
}

func (w *detectorWorld) watch(previousLeader string) {
	unchanged := func(b *pb.Broker) time.Duration { return w.now.Sub(time.UnixMilli(b.ChangedMs)) }
	w.d.update(w.now, unchanged, w.brokers, previousLeader)
}

func (w *detectorWorld) set(node string, state pb.BrokerState, incarnation uint64) {
	for i, b := range w.brokers {
		if b.NodeId == node {
			w.brokers[i] = &pb.Broker{NodeId: node, Incarnation: incarnation, State: state, ChangedMs: w.now.UnixMilli()}
		}
	}
	w.watch("")
}

func (w *detectorWorld) incarnation(node string) uint64 {
	for _, b := range w.brokers {
		if b.NodeId == node {
			return b.Incarnation
		}
	}
	return 0
}

func (w *detectorWorld) beat(node string, lag time.Duration) bool {
	return w.d.beat(w.now, beat{node: node, incarnation: w.incarnation(node), lag: lag})
}

// tick calls the detector once, and changes the metadata as the verdict says.
func (w *detectorWorld) tick() verdict {
	v := w.d.tick(w.now)
	for _, p := range v.probe {
		w.probed = append(w.probed, p.node)
		w.last = p
	}
	for _, f := range v.fence {
		w.fenced = append(w.fenced, f.node)
		w.set(f.node, stateFenced, f.incarnation)
	}
	for _, f := range v.unfence {
		w.readmitted = append(w.readmitted, f.node)
		w.set(f.node, stateLive, f.incarnation)
	}
	return v
}

// run lets time pass, with a tick every 25 ms. All brokers that are not silent send a
// beat every 100 ms.
func (w *detectorWorld) run(d time.Duration) {
	for end := w.now.Add(d); w.now.Before(end); {
		w.now = w.now.Add(tickEvery)
		if w.now.Sub(w.start)%link.HeartbeatEvery == 0 {
			for _, b := range w.brokers {
				if !w.silent[b.NodeId] {
					w.beat(b.NodeId, 0)
				}
			}
		}
		w.tick()
	}
}

// until runs until a node is fenced, and returns how long that took.
func (w *detectorWorld) until(node string, limit time.Duration) time.Duration {
	w.t.Helper()
	from := w.now
	for !slices.Contains(w.fenced, node) {
		if w.now.Sub(from) > limit {
			w.t.Fatalf("%s is not fenced after %v", node, limit)
		}
		w.run(tickEvery)
	}
	return w.now.Sub(from)
}

// Otherwise the restart check would pass just after a Raft election.
func TestBrokerCountsAsRestoringUntilItsFirstBeat(t *testing.T) {
	w := newDetectorWorld(t, 3, "")
	w.set("c", stateFenced, 1)
	w.beat("a", 0)
	if got := w.d.restoring(); !slices.Equal(got, []string{"b"}) {
		t.Errorf("before its first beat: got %v, want b", got)
	}
	w.beat("b", 0)
	if got := w.d.restoring(); len(got) != 0 {
		t.Errorf("after its first beat: got %v, want none", got)
	}
}

func TestSilentNodeIsFencedAfterItsLimit(t *testing.T) {
	for _, c := range []struct {
		lag, least, most time.Duration
	}{
		{0, 600 * time.Millisecond, 650 * time.Millisecond},
		{100 * time.Millisecond, time.Second, 1050 * time.Millisecond},
		{time.Minute, 2500 * time.Millisecond, 2550 * time.Millisecond},
		{-time.Second, 600 * time.Millisecond, 650 * time.Millisecond}, // a negative lag counts as none
	} {
		w := newDetectorWorld(t, 3, "")
		w.run(5 * time.Second)
		w.beat("b", c.lag)
		w.silent["b"] = true
		if took := w.until("b", 5*time.Second); took < c.least || took > c.most {
			t.Errorf("reported lag %v: fenced after %v, want %v to %v", c.lag, took, c.least, c.most)
		}
		if len(w.fenced) != 1 {
			t.Errorf("fenced: %v", w.fenced)
		}
	}
}

func TestRefusedConnectionMeansDeath(t *testing.T) {
	w := newDetectorWorld(t, 3, "")
	w.run(time.Second)
	w.d.connectionBroken("b", 1)
	v := w.tick()
	if len(v.probe) != 1 || v.probe[0].node != "b" {
		t.Fatalf("%+v", v)
	}
	w.d.probeResult(v.probe[0], probeRefused)
	if v := w.tick(); len(v.fence) != 1 || v.fence[0].node != "b" {
		t.Fatalf("%+v", v)
	}
	if v := w.tick(); len(v.fence) != 0 {
		t.Fatalf("fenced twice: %+v", v)
	}
}

func TestBeatRefutesAProbe(t *testing.T) {
	for _, when := range []string{"before the result", "after it", "other incarnation"} {
		w := newDetectorWorld(t, 3, "")
		w.run(time.Second)
		w.d.connectionBroken("b", 1)
		p := w.tick().probe[0]
		switch when {
		case "before the result":
			w.beat("b", 0)
		case "other incarnation":
			p.incarnation = 7
		}
		w.d.probeResult(p, probeRefused)
		if when == "after it" {
			w.beat("b", 0)
		}
		if v := w.tick(); len(v.fence) != 0 {
			t.Errorf("a beat %s: %+v", when, v)
		}
	}
}

func TestAnsweredOrSilentProbeProvesNothing(t *testing.T) {
	for _, outcome := range []probeOutcome{probeAnswered, probeSilent} {
		w := newDetectorWorld(t, 3, "")
		w.run(time.Second)
		w.silent["b"] = true
		w.d.connectionBroken("b", 1)
		w.d.probeResult(w.tick().probe[0], outcome)
		if took := w.until("b", 5*time.Second); took < 500*time.Millisecond {
			t.Errorf("outcome %d: fenced after %v", outcome, took)
		}
	}
}

// TestSilentNodeIsProbedBeforeItsLimit checks that a probe finds a dead process at half
// of the limit, even if its connection has not broken.
func TestSilentNodeIsProbedBeforeItsLimit(t *testing.T) {
	w := newDetectorWorld(t, 3, "")
	w.run(time.Second)
	w.silent["b"] = true
	w.run(350 * time.Millisecond)
	if !slices.Equal(w.probed, []string{"b"}) {
		t.Fatalf("probed %v", w.probed)
	}
	w.d.probeResult(w.last, probeRefused)
	if took := w.until("b", time.Second); took > 2*tickEvery {
		t.Fatalf("fenced after %v", took)
	}
}

func TestNewControllerProbesThePreviousRaftLeader(t *testing.T) {
	for _, c := range []struct {
		outcome     probeOutcome
		least, most time.Duration
	}{
		{probeSilent, 0, 50 * time.Millisecond},
		{probeRefused, 0, 50 * time.Millisecond},
		{probeAnswered, 550 * time.Millisecond, 700 * time.Millisecond},
	} {
		w := newDetectorWorld(t, 5, "b")
		w.silent["b"], w.silent["c"] = true, true
		v := w.tick()
		if len(v.probe) != 1 || v.probe[0].node != "b" {
			t.Fatalf("%+v", v)
		}
		w.d.probeResult(v.probe[0], c.outcome)
		if took := w.until("b", 2*time.Second); took < c.least || took > c.most {
			t.Errorf("outcome %d: the previous raft leader is fenced after %v", c.outcome, took)
		}
		w.until("c", 2*time.Second)
		if took := w.now.Sub(w.start); took < silenceLimit || took > silenceLimit+4*tickEvery {
			t.Errorf("another silent node is fenced after %v", took)
		}
	}
}

func TestAtMostHalfIsFencedWithinAWindow(t *testing.T) {
	for n, most := range map[int]int{1: 0, 2: 1, 3: 1, 4: 2, 5: 2, 9: 4} {
		w := newDetectorWorld(t, n, "")
		for _, b := range w.brokers {
			w.silent[b.NodeId] = b.NodeId != "a"
		}
		w.run(fenceWindow)
		if len(w.fenced) != most {
			t.Errorf("%d of %d nodes are fenced within the window: %v", len(w.fenced), n, w.fenced)
		}
		if slices.Contains(w.fenced, "a") {
			t.Error("the controller fenced itself")
		}
	}
}

// TestNodesBeyondHalfAreFencedLater checks that the other silent nodes are fenced when
// fenceWindow has passed.
func TestNodesBeyondHalfAreFencedLater(t *testing.T) {
	w := newDetectorWorld(t, 5, "")
	w.silent["b"], w.silent["c"], w.silent["d"] = true, true, true
	w.run(2 * fenceWindow)
	if len(w.fenced) != 3 {
		t.Fatalf("fenced: %v", w.fenced)
	}
}

func TestCertainlyDeadNodesAreFencedFirst(t *testing.T) {
	w := newDetectorWorld(t, 3, "")
	w.run(time.Second)
	w.silent["b"], w.silent["c"] = true, true
	w.d.connectionBroken("c", 1)
	w.run(silenceLimit) // b and c are now at their limit, and c was probed
	w.d.probeResult(w.last, probeRefused)
	w.run(2 * tickEvery)
	if !slices.Equal(w.fenced, []string{"c"}) {
		t.Fatalf("fenced: %v", w.fenced)
	}
}

func TestFencedNodeIsReadmittedAfterTwoBeats(t *testing.T) {
	w := newDetectorWorld(t, 3, "")
	w.run(time.Second)
	w.silent["b"] = true
	w.until("b", time.Second)
	w.run(time.Minute)
	if len(w.readmitted) != 0 {
		t.Fatal("readmitted without a beat")
	}
	if w.d.beat(w.now, beat{node: "b", incarnation: 9}) {
		t.Fatal("the detector accepts a beat of another incarnation")
	}
	if !w.beat("b", 0) {
		t.Fatal("the detector refuses a beat of a fenced node")
	}
	if v := w.tick(); len(v.unfence) != 0 {
		t.Fatal("readmitted after one beat, which may be from before the fence")
	}
	w.silent["b"] = false
	w.run(3 * link.HeartbeatEvery)
	if !slices.Equal(w.readmitted, []string{"b"}) {
		t.Fatalf("readmitted: %v", w.readmitted)
	}
	if len(w.fenced) != 1 {
		t.Fatalf("fenced again: %v", w.fenced)
	}
}

func TestFencedNodeWithAStalledDiskStaysFenced(t *testing.T) {
	w := newDetectorWorld(t, 3, "")
	w.run(time.Second)
	w.set("b", stateFenced, 1)
	w.silent["b"] = true
	for range 10 {
		w.now = w.now.Add(link.HeartbeatEvery)
		w.d.beat(w.now, beat{node: "b", incarnation: 1, health: link.Health{Stalled: true}})
		w.tick()
	}
	if len(w.readmitted) != 0 {
		t.Fatal("readmitted")
	}
}

// TestDetectorTicksOftenOnlyWhileABrokerIsLate also checks that the long pauses don't count as the
// detector's own delay.
func TestDetectorTicksOftenOnlyWhileABrokerIsLate(t *testing.T) {
	w := newDetectorWorld(t, 3, "")
	w.run(time.Second)
	if w.d.pause != link.HeartbeatEvery {
		t.Errorf("the detector pauses for %v although no broker is late", w.d.pause)
	}
	from := w.now
	for len(w.fenced) == 0 {
		w.now = w.now.Add(w.d.pause)
		w.beat("c", 0)
		w.tick()
	}
	if took := w.now.Sub(from); took > silenceLimit+2*tickEvery {
		t.Errorf("b is fenced after %v", took)
	}
}

func TestLeadershipsMoveBackLaterEachTime(t *testing.T) {
	w := newDetectorWorld(t, 3, "")
	w.run(time.Minute)
	if !w.d.eligibleForLeaderships("b", w.now) {
		t.Fatal("a node that was always well is not eligible")
	}
	for i, want := range []time.Duration{3 * time.Second, 6 * time.Second, 12 * time.Second, 24 * time.Second, 48 * time.Second, 96 * time.Second, 192 * time.Second, 5 * time.Minute, 5 * time.Minute} {
		w.set("b", stateFenced, 1)
		if w.d.eligibleForLeaderships("b", w.now) {
			t.Fatal("a fenced node is eligible")
		}
		w.run(time.Second)
		from := w.now.Add(-time.Second) // the node kept sending beats, so it was readmitted at once
		for !w.d.eligibleForLeaderships("b", w.now) {
			w.run(100 * time.Millisecond)
		}
		if took := w.now.Sub(from); took < want || took > want+time.Second {
			t.Fatalf("return %d: eligible after %v, want %v", i, took, want)
		}
	}
	w.run(forgetAfter)
	w.set("b", stateLive, 2) // restarted
	w.run(time.Second)
	if w.d.eligibleForLeaderships("b", w.now) {
		t.Fatal("a restarted node is eligible at once")
	}
}

// TestShortReturnsDontEndAnAbsence checks that a process which crashes soon after each
// start counts as away all the time.
func TestShortReturnsDontEndAnAbsence(t *testing.T) {
	w := newDetectorWorld(t, 3, "")
	w.run(time.Minute)
	began := w.now
	for i := range uint64(10) {
		w.silent["b"] = true
		w.set("b", stateFenced, i+1)
		w.run(20 * time.Second)
		w.silent["b"] = false
		w.set("b", stateLive, i+2)
		w.run(returnDelay - time.Second)
		if got, want := w.d.away("b", w.now), w.now.Sub(began); got != want {
			t.Fatalf("return %d: away for %v, want %v", i+1, got, want)
		}
	}
	w.run(returnDelayMax)
	if got := w.d.away("b", w.now); got != 0 {
		t.Fatalf("away for %v, although it stays up", got)
	}
	w.silent["b"] = true
	w.set("b", stateFenced, 11)
	w.run(time.Second)
	if got := w.d.away("b", w.now); got != time.Second {
		t.Fatalf("away for %v, want 1s", got)
	}
}

func TestOldReturnsAreForgotten(t *testing.T) {
	w := newDetectorWorld(t, 3, "")
	w.run(time.Minute)
	for range 3 {
		w.set("b", stateFenced, 1)
		w.run(time.Second)
	}
	w.run(forgetAfter)
	w.set("b", stateFenced, 1)
	w.run(returnDelay + time.Second)
	if !w.d.eligibleForLeaderships("b", w.now) {
		t.Fatal("old returns still delay leaderships")
	}
}

// TestRareRestartsDontDelayLeaderships checks that the return delay does not grow if restarts are
// at least forgetAfter apart.
func TestRareRestartsDontDelayLeaderships(t *testing.T) {
	for name, fences := range map[string]bool{"fenced in between": true, "back at once": false} {
		t.Run(name, func(t *testing.T) {
			w := newDetectorWorld(t, 3, "")
			for life := uint64(1); life < 6; life++ {
				w.run(forgetAfter)
				w.set("b", pb.BrokerState_BROKER_STATE_STOPPING, life)
				w.run(time.Second)
				if fences {
					w.silent["b"] = true
					w.set("b", stateFenced, life)
					w.run(time.Second)
					w.silent["b"] = false
				}
				w.set("b", stateLive, life+1)
				w.run(returnDelay + time.Second)
				if !w.d.eligibleForLeaderships("b", w.now) {
					t.Fatalf("not eligible after restart %d", life)
				}
			}
		})
	}
}

func TestUnhealthyNodeGetsNoLeaderships(t *testing.T) {
	w := newDetectorWorld(t, 3, "")
	w.run(time.Minute)
	for _, h := range []link.Health{{Stalled: true}, {Full: true}, {Stopping: true}} {
		w.d.beat(w.now, beat{node: "b", incarnation: 1, health: h})
		if w.d.eligibleForLeaderships("b", w.now) {
			t.Errorf("%+v is eligible", h)
		}
		if w.d.healthOf("b") != h {
			t.Errorf("healthOf returns %+v, want %+v", w.d.healthOf("b"), h)
		}
	}
}

// TestDelayedDetector_Property delays the detector at random. The detector must fence no node whose
// beats arrive within the limit. It must fence a silent node after the limit plus the time for
// which the detector was delayed.
func TestDelayedDetector_Property(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		w := newDetectorWorld(t, 3, "")
		lag := time.Duration(rapid.IntRange(0, 800).Draw(rt, "lagMs")) * time.Millisecond
		limit := min(silenceLimit+lagFactor*lag, silenceMax)
		dies := w.start.Add(time.Duration(rapid.IntRange(0, 3000).Draw(rt, "diesMs")) * time.Millisecond)
		const life = 6 * time.Second

		// readLate is how many ticks late the detector may read a beat that has arrived. One tick is
		// always harmless. More are harmless only if the beats leave that much room below the limit.
		readLate := rapid.SampledFrom([]int{1, 3}).Draw(rt, "readLate")
		slack := time.Duration(readLate-1) * 2 * tickEvery

		// arrivals has the times at which b's beats arrive. The first beat arrives at once.
		arrivals := []time.Time{w.start}
		for {
			gap := limit - slack // the longest gap finds the most bugs
			if rapid.Bool().Draw(rt, "sooner") {
				gap = time.Duration(rapid.Int64Range(int64(time.Millisecond), int64(gap)).Draw(rt, "gap"))
			}
			next := arrivals[len(arrivals)-1].Add(gap)
			if next.After(dies) {
				break
			}
			arrivals = append(arrivals, next)
		}
		last := arrivals[len(arrivals)-1]

		// The detector ticks every 25 ms, but after each tick it may be frozen for a
		// while. It reads the beats that arrive meanwhile some ticks later.
		var frozen time.Duration
		next := 0
		oneIn := rapid.SampledFrom([]int{3, 10, 40, 1000}).Draw(rt, "frozenOneIn")
		read := func(upTo time.Time) {
			for next < len(arrivals) && !arrivals[next].After(upTo) {
				w.beat("b", lag)
				next++
			}
		}
		ticks := slices.Repeat([]time.Time{w.start}, readLate) // times of the last ticks, the oldest first
		for w.now.Before(w.start.Add(life)) {
			delay := time.Duration(0)
			if rapid.IntRange(1, oneIn).Draw(rt, "frozen") == oneIn {
				delay = time.Duration(rapid.IntRange(0, 3000).Draw(rt, "forMs")) * time.Millisecond
			}
			due := w.now.Add(tickEvery)
			w.now = due
			w.beat("c", 0)
			read(ticks[0])
			w.now = due.Add(delay)
			if late := rapid.IntRange(0, readLate).Draw(rt, "late"); late > 0 {
				read(ticks[readLate-late])
			} else {
				read(w.now)
			}
			if !w.now.After(last) {
				frozen = 0
			}
			frozen += delay
			copy(ticks, ticks[1:])
			ticks[readLate-1] = w.now
			w.tick()
			fenced := slices.Contains(w.fenced, "b")
			if fenced && w.now.Before(last.Add(limit)) {
				rt.Fatalf("fenced at %v; its beats came at %v, its limit is %v", w.now.Sub(w.start), ago(arrivals, w.start), limit)
			}
			if deadline := last.Add(limit + frozen + time.Duration(readLate+6)*tickEvery); !fenced && w.now.After(deadline) {
				rt.Fatalf("not fenced at %v, although silent since %v; its limit is %v, and the detector was frozen for %v", w.now.Sub(w.start), last.Sub(w.start), limit, frozen)
			}
		}
	})
}

func ago(times []time.Time, start time.Time) (text string) {
	for _, at := range times {
		text += fmt.Sprint(at.Sub(start), " ")
	}
	return text
}

// TestFencedRaftLeaderIsReadmitted checks that the detector readmits its own node. The previous
// raft leader may have fenced that node just before losing the leadership.
func TestFencedRaftLeaderIsReadmitted(t *testing.T) {
	w := newDetectorWorld(t, 3, "")
	w.set("a", stateFenced, 1)
	w.run(time.Second)
	if !slices.Equal(w.readmitted, []string{"a"}) {
		t.Errorf("readmitted: %v, want a", w.readmitted)
	}
}

func TestNoProbesWhileMostBrokersAreLate(t *testing.T) {
	for late, probes := range map[int]int{4: 4, 5: 0} {
		w := newDetectorWorld(t, 9, "")
		w.run(time.Second)
		for _, b := range w.brokers[1 : 1+late] {
			w.silent[b.NodeId] = true
		}
		w.run(silenceLimit - tickEvery)
		if len(w.probed) != probes {
			t.Errorf("%d of 9 brokers are late, and %v are probed", late, w.probed)
		}
		w.until("b", 4*tickEvery)
	}
}
