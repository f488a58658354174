package gray

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"shardstream/internal/wait"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const (
	// maxAge is how long a broker's evidence, or a response of the Raft leader, stays current.
	maxAge = 2 * time.Second
	// A verdict outlasts its evidence by a cool-down, because a broker can look well merely since it has lost its work. The
	// cool-down doubles if the broker is slow again within relapseWindow.
	minCoolDown   = 10 * time.Second
	maxCoolDown   = 80 * time.Second
	relapseWindow = 10 * time.Minute
)

// JudgeConfig connects a Judge with its broker.
type JudgeConfig struct {
	Node     string
	Evidence func() *pb.SlowEvidence // this node's own
	Brokers  func() []*pb.Broker     // from the current metadata
	Leads    func() map[string]int   // how many shards each broker leads
	Logger   *slog.Logger
}

// A Judge holds the cluster's verdicts on which brokers are slow. The Raft leader's Judge decides, and the others adopt its
// verdicts, so the next Raft leader continues from them. A Judge that gets no verdicts decides from the evidence that it has.
//
// The zero Judge finds no broker slow until Run is called. Its methods may be called concurrently.
type Judge struct {
	verdicts atomic.Pointer[pb.SlowVerdicts] // nil before Run; the message never changes
	decided  atomic.Int64

	mu        sync.Mutex
	cfg       JudgeConfig
	brokers   map[string]*brokerState
	load      loadTracker
	adoptedAt time.Time
}

// brokerState is what a Judge knows about one process of a broker.
type brokerState struct {
	incarnation uint64
	isFenced    bool

	evidence       *pb.SlowEvidence // what the broker reports about itself and others
	reportedAt     time.Time
	slowDiskRounds int // consecutive rounds in which its disk was an outlier

	verdict     *pb.SlowBroker // nil unless the broker is slow
	confirmedAt time.Time      // when a verdict last had evidence
	coolDown    time.Duration
}

// Verdicts returns the current verdicts, or nil before Run. The caller must not change them.
func (j *Judge) Verdicts() *pb.SlowVerdicts { return j.verdicts.Load() }

// IsSlow reports whether a broker is far slower than its peers. It takes no lock.
func (j *Judge) IsSlow(node stream.NodeID) bool { return verdictOn(j.Verdicts(), string(node)) != nil }

// Decided returns how often this Judge has declared a broker slow. Adopted verdicts do not count.
func (j *Judge) Decided() int64 { return j.decided.Load() }

func verdictOn(verdicts *pb.SlowVerdicts, node string) *pb.SlowBroker {
	for _, v := range verdicts.GetBrokers() {
		if v.NodeId == node {
			return v
		}
	}
	return nil
}

// Report stores the evidence from a broker's heartbeat. It is nil if the broker collects none.
func (j *Judge) Report(node string, evidence *pb.SlowEvidence) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if b := j.brokers[node]; b != nil {
		b.evidence, b.reportedAt = evidence, time.Now()
	}
}

// Adopt takes over the verdicts of another node that leads Raft. They are nil if that node makes none.
func (j *Judge) Adopt(verdicts *pb.SlowVerdicts) {
	if verdicts == nil || j.Verdicts() == nil {
		return
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.adoptedAt = time.Now()
	// Adopt runs for each response to a heartbeat. Usually no broker is or was slow, so it skips the loop over all brokers.
	if len(verdicts.Brokers) > 0 || len(j.Verdicts().Brokers) > 0 {
		for node := range j.brokers {
			j.setLocked(node, verdictOn(verdicts, node))
		}
	}
	j.load.adopt(verdicts.LoadedDisks)
	j.publishLocked(verdicts)
}

func (j *Judge) publishLocked(verdicts *pb.SlowVerdicts) {
	before := j.verdicts.Swap(verdicts)
	switch was, is := anySaturated(before), anySaturated(verdicts); {
	case is && !was:
		j.cfg.Logger.Warn("the disks are saturated: high fsync latency follows the shard leaders, so the cluster stops moving them")
	case was && !is:
		j.cfg.Logger.Info("the disks no longer count as saturated")
	}
}

// Run reviews the verdicts once a second, until ctx ends.
func (j *Judge) Run(ctx context.Context, cfg JudgeConfig) {
	j.mu.Lock()
	j.cfg, j.load = cfg, make(loadTracker)
	j.mu.Unlock()
	for ctx.Err() == nil {
		j.Report(cfg.Node, cfg.Evidence())
		j.review()
		_ = wait.For(ctx, untilNextSecond()+time.Second/2) // by then, that second's evidence has arrived
	}
}

// review runs one round. Every Judge observes the load, because the verdicts do not say when shard leaders moved, and this Judge
// may have to decide next. A Judge that has current verdicts of the Raft leader stops there: the remaining steps would change
// the verdicts and the loaded disks that it has adopted.
func (j *Judge) review() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.updateBrokersLocked()
	j.load.observe(j.brokers, j.cfg.Leads())
	if time.Since(j.adoptedAt) < maxAge {
		return
	}
	j.load.review()
	j.decideLocked()
	verdicts := &pb.SlowVerdicts{LoadedDisks: j.load.disks()}
	verdicts.ProbeDisks = anySaturated(verdicts)
	for _, b := range j.brokers {
		if b.verdict != nil {
			verdicts.Brokers = append(verdicts.Brokers, b.verdict)
		}
		if b.verdict != nil || b.slowDiskRounds > 0 {
			verdicts.ProbeDisks = true
		}
	}
	j.publishLocked(verdicts)
}

// updateBrokersLocked follows the metadata, and drops outdated evidence.
func (j *Judge) updateBrokersLocked() {
	current := make(map[string]*brokerState)
	for _, m := range j.cfg.Brokers() {
		if m.State == pb.BrokerState_BROKER_STATE_GONE {
			continue
		}
		b := j.brokers[m.NodeId]
		if b == nil || b.incarnation != m.Incarnation {
			b = &brokerState{incarnation: m.Incarnation}
		}
		b.isFenced = m.State == pb.BrokerState_BROKER_STATE_FENCED
		if b.isFenced || time.Since(b.reportedAt) > maxAge {
			b.evidence, b.slowDiskRounds = nil, 0
		}
		current[m.NodeId] = b
	}
	j.brokers = current
}

// decideLocked begins, confirms and ends verdicts. Findings about a broker's own disk or link come first, because they locate
// the fault. A late acknowledgement can also be the fault of the leader that reports it.
func (j *Judge) decideLocked() {
	nodes := slices.Sorted(maps.Keys(j.brokers))
	found := make(map[string]bool)
	// Only a round's first accepted finding about a broker counts. One that load causes is ignored: load on the broker's disk
	// (explains) or on its peers' disks too (isOverloadLocked), because avoiding the broker would then not make puts faster.
	accept := func(finding *pb.SlowBroker) {
		if finding != nil && !found[finding.NodeId] && !j.load.explains(finding) && !j.isOverloadLocked(finding) {
			found[finding.NodeId] = true
			j.confirmLocked(finding)
		}
	}
	for _, node := range nodes {
		accept(j.reviewDiskLocked(node))
		accept(j.brokers[node].evidence.GetLink())
	}
	for _, node := range nodes {
		if leader := j.brokers[node]; leader.verdict == nil && !found[node] {
			for _, finding := range leader.evidence.GetFollowers() {
				accept(finding)
			}
		}
	}
	for node, b := range j.brokers {
		if b.isFenced || time.Since(b.confirmedAt) >= b.coolDown {
			j.setLocked(node, nil)
		}
	}
}

// confirmLocked turns a finding into a verdict, unless more than half of the brokers would then be slow. A verdict moves
// work to other brokers, so enough of them must remain. The half is rounded down, and is that of all brokers that are not gone.
// Fenced brokers count in that total although they get no verdict, so more than half of the running brokers can be slow.
func (j *Judge) confirmLocked(finding *pb.SlowBroker) {
	b := j.brokers[finding.NodeId]
	if b == nil || b.isFenced {
		return
	}
	if b.verdict == nil {
		if j.countSlowLocked() >= len(j.brokers)/2 && !j.makeRoomLocked(finding) {
			return
		}
		j.decided.Add(1)
	}
	j.setLocked(finding.NodeId, finding)
	j.load.track(finding.NodeId)
}

// makeRoomLocked ends another kind of verdict in favour of a finding about a link, and reports whether it did. A bad link
// can stop a leader's puts altogether, and can make that leader blame a healthy follower first.
func (j *Judge) makeRoomLocked(finding *pb.SlowBroker) bool {
	if finding.Signal != pb.SlowSignal_SLOW_SIGNAL_LINK {
		return false
	}
	for node, b := range j.brokers {
		if b.verdict != nil && b.verdict.Signal != finding.Signal {
			j.setLocked(node, nil)
			return true
		}
	}
	return false
}

func (j *Judge) countSlowLocked() (n int) {
	for _, b := range j.brokers {
		if b.verdict != nil {
			n++
		}
	}
	return n
}

// setLocked stores the verdict on a broker, or with nil ends it.
func (j *Judge) setLocked(node string, verdict *pb.SlowBroker) {
	b := j.brokers[node]
	switch {
	case b.verdict != nil && verdict == nil:
		j.cfg.Logger.Info("a broker no longer counts as slow", "broker", node)
	case b.verdict == nil && verdict != nil:
		if time.Since(b.confirmedAt) > relapseWindow {
			b.coolDown = minCoolDown
		} else {
			b.coolDown = min(2*b.coolDown, maxCoolDown)
		}
		j.cfg.Logger.Warn("a broker is far slower than its peers, so puts avoid it", "broker", node, "signal", verdict.Signal.String(),
			"took", time.Duration(verdict.TookNs), "peers", verdict.Peers, "peers_took", time.Duration(verdict.PeersTookNs))
	}
	b.verdict = verdict
	if verdict != nil {
		b.confirmedAt = time.Now()
	}
}
