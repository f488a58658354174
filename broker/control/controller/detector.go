package controller

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"shardstream/broker/membership/link"
	pb "shardstream/proto/shardstream/v1"
)

// On a machine with 16 busy processes on two cores, a live broker can be silent for 0.6 s or more.
// So a broker that reports a high scheduling lag may be silent for longer, and the detector
// subtracts its own lag from each silence.
const (
	tickEvery    = 25 * time.Millisecond   // while a broker is late; otherwise once per beat
	silenceLimit = 600 * time.Millisecond  // longest silence of a broker that reports no lag
	lagFactor    = 4                       // the limit grows by this multiple of the reported lag
	silenceMax   = 2500 * time.Millisecond // upper bound of the limit
	// fenceWindow is the time within which the detector fences at most half of the
	// brokers. If more fall silent together, this node is probably cut off itself.
	fenceWindow = silenceMax

	// After a broker has returned, no leaderships move back to it for returnDelay. The
	// delay doubles with each further return, up to returnDelayMax. Once the broker has
	// been up for forgetAfter, the delay starts again at returnDelay.
	returnDelay    = 3 * time.Second
	returnDelayMax = 5 * time.Minute
	forgetAfter    = 10 * time.Minute
	// returnBeats is how many beats a fenced broker must send before it is readmitted.
	// A single beat may have been sent before the broker was fenced.
	returnBeats = 2

	probeTimeout = 150 * time.Millisecond // how long a probe may take if this node has no scheduling lag
)

// probeOutcome is the result of a call to a broker over a new connection.
type probeOutcome uint8

const (
	probeAnswered probeOutcome = iota // the broker is alive
	probeRefused                      // nobody listens at its address: the process is dead
	probeSilent                       // no answer in time, which proves nothing
)

// detector decides which brokers are dead. It does no I/O and has no goroutine and no clock. The
// controller passes it the beats, calls tick, and carries out the verdict. It is not safe for
// concurrent use.
//
// The detector may be wrong. Epochs and in-sync sets keep records safe if a broker that it declares
// dead is alive.
type detector struct {
	self  string
	nodes map[string]*watched
	// lag is the sum of all delays of ticks up to lastTick. The detector may not see
	// beats while it is delayed, so it subtracts the growth of lag from each silence.
	lag      time.Duration
	lastTick time.Time
	pause    time.Duration // longest planned time from lastTick to the next tick
}

// watched is what the detector knows about one broker.
type watched struct {
	incarnation uint64
	state       pb.BrokerState
	since       time.Time // when alive() or the incarnation last changed

	lastBeat    time.Time     // time of the last beat; before the first beat, when the watch began
	lagAtBeat   time.Duration // totalLag at lastBeat
	beats       int           // number of beats since the last change of alive() or incarnation
	reportedLag time.Duration // lag that the last beat reported
	health      link.Health

	probeDue bool // the next tick asks for a probe
	probed   bool // there was a probe since the last beat
	// wasLeader means that the broker led raft before this controller, and has neither
	// sent a beat nor been probed since. Its silence has probably caused the election, so
	// one probe without an answer is enough to declare it dead.
	wasLeader   bool
	deathReason string // set if a probe has shown that the broker is dead; a beat clears it
	overdue     bool   // the last tick found the broker silent for too long
	pending     bool   // tick has returned a decision that the metadata does not show yet

	fencedAt   time.Time
	returns    int       // number of recent returns
	eligibleAt time.Time // when leaderships may begin to move to the broker
	// awayAt is when the broker went away. A return counts only once the broker is
	// eligible again, so a process that crashes soon after each start stays away.
	awayAt time.Time
}

type beat struct {
	node        string
	incarnation uint64
	lag         time.Duration // scheduling lag of the broker's machine
	health      link.Health
}

// decision names a broker to fence or readmit.
type decision struct {
	node        string
	incarnation uint64
	reason      string // why the broker is fenced; "" if it is readmitted
}

// probe asks the controller to call a broker. beats is the number of beats at that time: if more
// beats arrive, the result is outdated.
type probe struct {
	node        string
	incarnation uint64
	beats       int
}

// verdict is what the controller has to do after a tick. Each list is sorted by node.
type verdict struct {
	probe   []probe
	fence   []decision
	unfence []decision
}

// newDetector returns the detector of a controller on the node self. The controller must
// pass it the brokers with update, and call tick again within pause.
func newDetector(self string, now time.Time) *detector {
	return &detector{self: self, nodes: make(map[string]*watched), lastTick: now, pause: tickEvery}
}

// totalLag returns the sum of all delays of ticks so far, including the current delay of an overdue
// tick.
func (d *detector) totalLag(now time.Time) time.Duration {
	return d.lag + max(0, now.Sub(d.lastTick)-d.pause)
}

// update takes the brokers from the metadata. A new broker has the full limit to send its
// first beat. previousLeader, which led raft before this controller, is probed at once.
// unchanged returns for how long a broker has been in its state.
func (d *detector) update(now time.Time, unchanged func(*pb.Broker) time.Duration, brokers []*pb.Broker, previousLeader string) {
	known := make(map[string]bool, len(brokers))
	for _, b := range brokers {
		if b.State == pb.BrokerState_BROKER_STATE_GONE {
			continue
		}
		known[b.NodeId] = true
		d.updateOne(now, unchanged, b, previousLeader)
	}
	maps.DeleteFunc(d.nodes, func(node string, _ *watched) bool { return !known[node] })
}

// updateOne replaces a broker's entry if its state or incarnation has changed, and carries over what is still valid. The
// beats and the health belong to one process. The history of absences (awayAt, returns, eligibleAt) belongs to the node.
//
// When a running broker stops running or restarts, an absence begins, unless the broker had not settled since the previous
// one. When a broker returns, its return delay begins. The shift that doubles the delay is capped, so that it can't overflow.
func (d *detector) updateOne(now time.Time, unchanged func(*pb.Broker) time.Duration, b *pb.Broker, previousLeader string) {
	old := d.nodes[b.NodeId]
	if old != nil && old.incarnation == b.Incarnation && old.state == b.State {
		return
	}
	w := &watched{incarnation: b.Incarnation, state: b.State, since: now, lastBeat: now, lagAtBeat: d.totalLag(now)}
	d.nodes[b.NodeId] = w
	switch {
	case old == nil:
		// The previous controller may have readmitted the broker a moment ago.
		ago := unchanged(b)
		w.eligibleAt = now.Add(min(max(0, returnDelay-ago), returnDelay))
		if !w.alive() {
			w.awayAt = now.Add(-max(0, ago))
		}
		w.wasLeader = b.NodeId == previousLeader
		w.probeDue = w.wasLeader && w.alive()
		return
	case old.incarnation == b.Incarnation:
		w.reportedLag, w.health = old.reportedLag, old.health
		w.lastBeat, w.lagAtBeat = old.lastBeat, old.lagAtBeat
	}
	w.fencedAt, w.awayAt = old.fencedAt, old.awayAt
	w.returns, w.eligibleAt = old.returns, old.eligibleAt
	switch {
	case old.incarnation == b.Incarnation && old.alive() == w.alive():
		w.since, w.beats = old.since, old.beats
	case old.alive():
		if old.awayAt.IsZero() || old.settled(now) {
			w.awayAt = now
		}
		if now.Sub(old.since) >= forgetAfter {
			w.returns = 0
		}
	}
	switch {
	case !w.alive():
		if old.alive() {
			w.fencedAt = now
		}
	case !old.alive() || old.incarnation != b.Incarnation:
		w.lastBeat, w.lagAtBeat = now, d.totalLag(now)
		w.eligibleAt = now.Add(min(returnDelay<<min(w.returns, 10), returnDelayMax))
		w.returns++
	}
}

// alive reports whether the broker is running, as far as the metadata knows. Only then can
// the detector declare it dead.
func (w *watched) alive() bool {
	switch w.state {
	case pb.BrokerState_BROKER_STATE_LIVE, pb.BrokerState_BROKER_STATE_DRAINING, pb.BrokerState_BROKER_STATE_STOPPING:
		return true
	}
	return false
}

// beat records a beat. It returns false if the detector does not know this incarnation of
// the broker.
func (d *detector) beat(now time.Time, b beat) bool {
	w := d.nodes[b.node]
	if w == nil || w.incarnation != b.incarnation {
		return false
	}
	w.lastBeat, w.lagAtBeat = now, d.totalLag(now)
	w.beats++
	w.reportedLag, w.health = b.lag, b.health
	w.probed, w.probeDue = false, false
	w.wasLeader, w.overdue = false, false
	w.deathReason = ""
	return true
}

// connectionBroken asks for a probe, because a broker's session has ended and the broker has not
// opened a new session. If the broker's process is dead, the probe finds out within milliseconds.
func (d *detector) connectionBroken(node string, incarnation uint64) {
	if w := d.nodes[node]; w != nil && w.incarnation == incarnation && w.alive() && node != d.self {
		w.probeDue = true
	}
}

// probeResult records the outcome of a probe, unless a beat has arrived since.
func (d *detector) probeResult(p probe, outcome probeOutcome) {
	w := d.nodes[p.node]
	if w == nil || w.incarnation != p.incarnation || w.beats != p.beats || !w.alive() {
		return
	}
	switch {
	case outcome == probeRefused:
		w.deathReason = "its process is gone: the connection broke and a new one is refused"
	case outcome == probeSilent && w.wasLeader:
		w.deathReason = "it led raft until the election, and does not respond to a call"
	}
	w.wasLeader = false
}

// retry lets the next tick decide about a broker again, because the last decision could
// not be carried out.
func (d *detector) retry(node string) {
	if w := d.nodes[node]; w != nil {
		w.pending = false
	}
}

// tick decides about all brokers. It may be called early.
func (d *detector) tick(now time.Time) verdict {
	d.lag = d.totalLag(now)
	d.lastTick, d.pause = now, link.HeartbeatEvery
	var v verdict
	var dead []decision
	mostAreLate := d.mostAreLate(now)
	for _, node := range slices.Sorted(maps.Keys(d.nodes)) {
		w := d.nodes[node]
		switch {
		case w.state == pb.BrokerState_BROKER_STATE_FENCED:
			// The fenced broker can be the detector's own node, if the previous controller fenced it.
			recent := d.silence(w, now) < silenceLimit
			if w.beats >= returnBeats && recent && !w.health.Stalled && !w.pending {
				w.pending = true
				v.unfence = append(v.unfence, decision{node: node, incarnation: w.incarnation})
			}
		case node == d.self:
		case w.alive():
			if d.silence(w, now) > 2*link.HeartbeatEvery {
				d.pause = tickEvery
			}
			// A probe finds a dead process before its limit. If most brokers are late, probes would only add to an overload.
			if d.isLate(w, now) && !w.probed && !mostAreLate {
				w.probeDue = true
			}
			if reason := d.judge(w, now); reason != "" && !w.pending {
				dead = append(dead, decision{node, w.incarnation, reason})
			}
			if w.probeDue && !w.pending {
				w.probeDue, w.probed = false, true
				v.probe = append(v.probe, probe{node, w.incarnation, w.beats})
			}
		}
	}
	v.fence = d.atMostHalf(now, dead)
	for _, f := range v.fence {
		d.nodes[f.node].pending = true
	}
	return v
}

// silence returns the time since the broker's last beat, without the time for which the
// detector itself was delayed.
func (d *detector) silence(w *watched, now time.Time) time.Duration {
	return now.Sub(w.lastBeat) - (d.lag - w.lagAtBeat)
}

// limit returns how long the broker may be silent.
func (w *watched) limit() time.Duration {
	return min(silenceLimit+lagFactor*max(0, w.reportedLag), silenceMax)
}

// isLate reports whether the broker has been silent for half of its limit.
func (d *detector) isLate(w *watched, now time.Time) bool { return d.silence(w, now) > w.limit()/2 }

// mostAreLate reports whether more than half of the running brokers are late.
func (d *detector) mostAreLate(now time.Time) bool {
	running, late := 0, 0
	for _, w := range d.nodes {
		if !w.alive() {
			continue
		}
		running++
		if d.isLate(w, now) {
			late++
		}
	}
	return late > running/2
}

// judge returns the reason why the broker is dead, or "" if it may be alive.
func (d *detector) judge(w *watched, now time.Time) string {
	if w.deathReason != "" {
		return w.deathReason
	}
	silent := d.silence(w, now)
	// A beat may have arrived that another goroutine has not passed to the detector
	// yet. So the broker counts as dead only if the previous tick found it overdue too.
	before := w.overdue
	w.overdue = silent > w.limit()
	if !w.overdue || !before {
		return ""
	}
	return fmt.Sprintf("no beat for %v; its limit is %v", silent.Round(time.Millisecond), w.limit())
}

// atMostHalf returns as many of the dead brokers as may be fenced now, so that at most half of all
// brokers are fenced within fenceWindow. It prefers brokers whose death is certain, and then those
// that have been silent longest. The next tick decides about the others again.
func (d *detector) atMostHalf(now time.Time, dead []decision) []decision {
	if len(dead) == 0 {
		return nil
	}
	total, fenced := 0, 0
	for _, w := range d.nodes {
		switch {
		case w.alive():
			total++
			if w.pending {
				fenced++
			}
		case !w.fencedAt.IsZero() && now.Sub(w.fencedAt) < fenceWindow:
			total++
			fenced++
		}
	}
	slices.SortStableFunc(dead, func(a, b decision) int {
		x, y := d.nodes[a.node], d.nodes[b.node]
		return cmp.Or(
			cmp.Compare(min(1, len(y.deathReason)), min(1, len(x.deathReason))),
			x.lastBeat.Compare(y.lastBeat))
	})
	dead = dead[:min(len(dead), max(0, total/2-fenced))]
	slices.SortFunc(dead, func(a, b decision) int { return cmp.Compare(a.node, b.node) })
	return dead
}

// eligibleForLeaderships reports whether leaderships may move to the broker to balance
// the cluster. Elections after a failure ignore this.
func (d *detector) eligibleForLeaderships(node string, now time.Time) bool {
	w := d.nodes[node]
	return w != nil && w.state == pb.BrokerState_BROKER_STATE_LIVE && w.health == (link.Health{}) && w.deathReason == "" &&
		!w.overdue && !now.Before(w.eligibleAt)
}

// settled reports whether the broker is alive and its return delay has passed.
func (w *watched) settled(now time.Time) bool { return w.alive() && !now.Before(w.eligibleAt) }

// away returns for how long the broker has been away, including short returns. It returns
// 0 if the broker is up and has settled.
func (d *detector) away(node string, now time.Time) time.Duration {
	w := d.nodes[node]
	if w == nil || w.awayAt.IsZero() || w.settled(now) {
		return 0
	}
	return now.Sub(w.awayAt)
}

// heard reports whether the broker's beats arrive at present.
func (d *detector) heard(node string, incarnation uint64, now time.Time) bool {
	w := d.nodes[node]
	return w != nil && w.incarnation == incarnation && w.beats > 0 && w.deathReason == "" && d.silence(w, now) <= w.limit()
}

// restoring returns the brokers that may be rebuilding their deduplication tables, in no order. That includes a running
// broker whose first beat has not arrived, as after a Raft election.
func (d *detector) restoring() []string {
	var nodes []string
	for node, w := range d.nodes {
		awaitsFirstBeat := w.alive() && w.beats == 0
		if w.health.Restoring || awaitsFirstBeat {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// healthOf returns the health that the broker reported last.
func (d *detector) healthOf(node string) link.Health {
	if w := d.nodes[node]; w != nil {
		return w.health
	}
	return link.Health{}
}
