// Package controller decides for the whole cluster while its node is the raft leader: which brokers are dead, where replicas
// and leaderships go, who votes in raft, and how many shards on-demand streams have.
//
// These terms recur:
//   - A beat is a broker's heartbeat. An incarnation is the number of one process of a broker, and grows with each start.
//   - To fence a broker is to declare it dead in the metadata, which elects other leaders for its shards. A broker that stays
//     away for Config.ReplaceAfter is given up, and its replicas are replaced.
//   - A plan compares the metadata with what it should be, and returns commands. The full plan examines all shards (plan.go),
//     an incremental plan only the changed ones (incremental.go), and the urgent plan only what callers wait for (urgent.go).
//   - A group is a set of brokers that hold the replicas of the same shards.
//   - A copy is a replica that is still catching up. A repair adds a replica that a shard lacks. A move adds replicas in
//     another group, and then drops the old ones. A rebalance is an operator's request to even out all groups.
//   - A replica stays if it needs no replacement. It is healthy if it is intact and in sync, on a live broker.
//   - A new shard is formed once its first replicas are on their disks.
//   - A hole is a range of records whose loss an operator has accepted. No follower can copy past a hole.
package controller

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"shardstream/admin/avoided"
	"shardstream/broker/membership/link"
	"shardstream/broker/replication/gray"
	"shardstream/internal/wait"
	"shardstream/metadata"
	"shardstream/placement"
	"shardstream/placement/ondemand"
	pb "shardstream/proto/shardstream/v1"
)

const (
	// idle is the time until the next plan if no change is due.
	idle = time.Hour
	// balanceEvery is the shortest time between two rounds of leadership balancing, except during a
	// rebalance and when a group must spread or gather.
	balanceEvery = 5 * time.Second
	// probesAtOnce is how many brokers the controller probes at the same time.
	probesAtOnce = 16
	// retryAfter is how long the controller waits after a failed proposal.
	retryAfter = 100 * time.Millisecond
)

type Config struct {
	// ReplaceAfter is how long a broker must be away before its replicas are copied to
	// other brokers. Default 10 min.
	ReplaceAfter time.Duration
	// SpreadLeaders keeps leaderships evenly spread at any load. By default they follow the load.
	SpreadLeaders bool
	// HighWater is the usage above which a disk gets no new shards. With AutoBalance, shards also leave such a disk.
	HighWater   float64
	AutoBalance bool
	OnDemand    ondemand.Rules
	// Holds reports whether this node's disk has replicas of a stream.
	Holds func(stream uint64) bool
	// Slow decides which brokers are slow. Nil means that only their own reports count.
	Slow *gray.Judge
	// Lag returns this node's scheduling lag. Nil means that the node has no lag.
	Lag    func() time.Duration
	Logger *slog.Logger

	started time.Time       // when this process began to serve; Lead sets it
	avoided *avoided.Finder // Lead sets it
}

// controller works for one term of this node as raft leader. It receives the brokers'
// beats, fences dead brokers, and proposes the commands of its plans.
//
// A controller may not know yet that its node has lost the raft leadership. That is
// harmless, because the metadata checks each command again when it applies it.
type controller struct {
	control        *link.Control
	servers        raftServers // nil if this node runs alone
	cfg            Config
	term           uint64
	previousLeader string        // node that led raft before, "" if none is known
	done           chan struct{} // closed when run ends
	wakes          chan struct{} // capacity 1; wakes run
	probes         chan struct{} // has one element per running probe
	scaler         *scaler

	mu             sync.Mutex // guards the fields below; nobody blocks while holding it
	detector       *detector
	clocks         clockTable
	clocksExpected int               // number of brokers whose clocks count
	seen           *metadata.State   // newest state that the detector has
	sessions       map[string]uint64 // number of each node's newest session
	lastSession    uint64            // number of the newest session
	frames         frameKeeper
	healthChanged  bool // a broker's health or disk usage has changed since the last plan
	voters         voterKeeper
	disks          diskTable
	avoided        avoided.Set // replaced, never changed
	rebalance      rebalanceStart
	loads          map[string]*pb.BrokerLoad // of each node's last beat
	groups         placement.LeaderGroups    // of the last plan that could balance; nil before the first

	outlook atomic.Pointer[outlook] // of the last plan that knew the disks

	votersLock chan struct{}          // capacity 1: held while a voter changes or a broker is removed
	votersWait atomic.Pointer[string] // why the next change of the voters waits; "" or nil if none waits

	// The goroutine of run owns these fields.
	tasks       sync.WaitGroup
	urgent      schedule
	full        schedule
	incremental schedule
	survey      *survey       // of the last plan; nil while a full or incremental plan runs, or if only a full plan can follow
	changing    changing      // used by the goroutine of the urgent plan while it runs
	balancedAt  time.Time     // when a plan last balanced leaderships
	lookedAt    time.Time     // when lookAtLoads last looked
	leadersDue  bool          // a group must spread or gather, or moves wait, so the next full plan may balance
	voting      chan struct{} // closed when the running change of the voters ends; nil if none runs
	scaling     chan struct{} // closed when the running scale goroutine ends; nil if none runs
	nextScale   time.Time
	refreshedAt time.Time // when the metadata's time was refreshed last
	notedAt     time.Time // when the last NoteFrames was proposed
	resignAt    time.Time // when this node gives up the Raft leadership, if it is slow until then
}

func newController(ctl *link.Control, servers raftServers, cfg Config, previousLeader string) *controller {
	cfg.ReplaceAfter = cmp.Or(cfg.ReplaceAfter, defaultReplaceAfter)
	cfg.Slow = cmp.Or(cfg.Slow, new(gray.Judge))
	now := time.Now()
	return &controller{
		control: ctl, servers: servers, cfg: cfg, term: ctl.Meta.Status().Term, previousLeader: previousLeader,
		done: make(chan struct{}), wakes: make(chan struct{}, 1), probes: make(chan struct{}, probesAtOnce),
		detector: newDetector(ctl.Node, now), clocks: clockTable{}, sessions: make(map[string]uint64), loads: make(map[string]*pb.BrokerLoad),
		balancedAt: now, notedAt: now, voters: voterKeeper{}, votersLock: make(chan struct{}, 1), scaler: newScaler(cfg.OnDemand),
		disks: newDiskTable(now), resignAt: now.Add(resignDelay),
	}
}

// run works until the context is cancelled or this node's term as raft leader ends. Then it
// waits for everything that it has started.
func (c *controller) run(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer func() {
		cancel()
		c.tasks.Wait()
		close(c.done)
	}()
	level := slog.LevelInfo
	if c.servers == nil {
		level = slog.LevelDebug // a lone node always leads
	}
	c.cfg.Logger.Log(ctx, level, "this node is the raft leader and controls the cluster", "term", c.term, "previous", c.previousLeader)
	defer c.cfg.Logger.Log(ctx, level, "this node no longer controls the cluster", "term", c.term)
	if c.servers != nil {
		c.tasks.Go(func() { c.watchAvoided(ctx) })
	}
	timer := time.NewTimer(tickEvery)
	defer timer.Stop()
	for c.control.Meta.IsLeader() && c.control.Meta.Status().Term == c.term {
		state, changed := c.control.Meta.Watch()
		now := time.Now()
		c.judge(ctx, now, state)
		c.lookAtLoads(now, state)
		c.plan(ctx, now, state)
		c.keepVoters(ctx, now, state)
		c.resignIfSlow(ctx, now, state)
		c.noteFrames(ctx, now, state)
		c.scale(ctx, now, state)
		timer.Reset(c.untilNextLook(now, state))
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-changed:
		case <-c.wakes:
		case out := <-c.urgent.planning:
			c.urgent.end(time.Now(), out)
		case out := <-c.full.planning:
			c.endFullPlan(time.Now(), out)
		case out := <-c.incremental.planning:
			c.endIncrementalPlan(time.Now(), out)
		case <-c.voting:
			c.voting = nil
		case <-c.scaling:
			c.scaling = nil
		}
	}
}

// untilNextLook returns how long run may wait if nothing happens. Without other brokers,
// the detector has nothing to do, so run waits longer and an idle node uses little CPU.
func (c *controller) untilNextLook(now time.Time, state *metadata.State) time.Duration {
	next := time.Second
	hasPeers := len(state.Brokers()) > 1 || (c.servers != nil && len(c.servers.Servers()) > 1)
	if hasPeers {
		c.mu.Lock()
		next = min(c.detector.pause, link.UntilHeartbeat())
		c.mu.Unlock()
	}
	for _, s := range []*schedule{&c.urgent, &c.full, &c.incremental} {
		if c.mayBegin(s) { // otherwise the end of a running plan wakes run
			next = min(next, s.dueAt(state).Sub(now))
		}
	}
	return max(next, time.Millisecond)
}

func (c *controller) wake() {
	wait.Wake(c.wakes)
}

// judge calls the detector and carries out its verdict.
func (c *controller) judge(ctx context.Context, now time.Time, state *metadata.State) {
	c.mu.Lock()
	c.updateBrokersLocked(now, state)
	verdict := c.detector.tick(now)
	c.mu.Unlock()
	for _, p := range verdict.probe {
		c.tasks.Go(func() { c.probe(ctx, p) })
	}
	for _, d := range verdict.fence {
		c.cfg.Logger.Warn("fencing a broker that seems dead: other brokers take over its shards",
			"node", d.node, "incarnation", d.incarnation, "reason", d.reason)
		c.tasks.Go(func() { c.proposeDecision(ctx, d, fenceCommand(d)) })
	}
	for _, d := range verdict.unfence {
		c.cfg.Logger.Info("readmitting a fenced broker: it responds again", "node", d.node, "incarnation", d.incarnation)
		c.tasks.Go(func() { c.proposeDecision(ctx, d, unfenceCommand(d)) })
	}
}

// updateBrokersLocked passes the brokers of a state to the detector, unless the detector
// already has a newer state.
func (c *controller) updateBrokersLocked(now time.Time, state *metadata.State) {
	if c.seen != nil && state.Index() <= c.seen.Index() {
		return
	}
	previousLeader := ""
	if c.seen == nil { // the detector has no brokers yet
		previousLeader = c.previousLeader
	}
	c.seen = state
	clusterMs := c.control.Clock.ClusterMs()
	c.detector.update(now, func(b *pb.Broker) time.Duration { return unchanged(state, b, clusterMs) }, state.Brokers(), previousLeader)
	counted := make(map[string]bool)
	for _, b := range state.Brokers() {
		if b.State != pb.BrokerState_BROKER_STATE_FENCED && b.State != pb.BrokerState_BROKER_STATE_GONE {
			counted[b.NodeId] = true
		}
	}
	// Fenced brokers can keep raft alive. The clock of the only unfenced broker must not decide alone.
	c.clocksExpected = max(len(counted), c.countVoters())
	c.clocks.keep(counted)
	maps.DeleteFunc(c.loads, func(node string, _ *pb.BrokerLoad) bool { return !counted[node] })
}

// proposeDecision proposes to fence or to readmit a broker. If that fails, the detector
// decides again.
func (c *controller) proposeDecision(ctx context.Context, d decision, cmd *pb.Command) {
	ctx, cancel := context.WithTimeout(ctx, link.ProposeTimeout)
	defer cancel()
	result, err := c.control.Here.Propose(ctx, cmd)
	if err == nil && result.Error == pb.ErrorKind_ERROR_KIND_NONE {
		return
	}
	if ctx.Err() == nil {
		c.cfg.Logger.Warn("could not fence or readmit a broker yet; the controller decides again", "node", d.node, "error", err, "detail", result.GetDetail())
	}
	_ = wait.For(ctx, retryAfter)
	c.mu.Lock()
	c.detector.retry(d.node)
	c.mu.Unlock()
	c.wake()
}

// clockTable records how many ms each node's clock is ahead of the raft leader's
// monotonic clock. So if one clock jumps, even the leader's, only one entry changes.
type clockTable map[string]int64

// set records a node's offset. clock and monotonic are readings of the same moment, in ms.
func (t clockTable) set(node string, clock, monotonic int64) { t[node] = clock - monotonic }

func (t clockTable) keep(live map[string]bool) {
	maps.DeleteFunc(t, func(node string, _ int64) bool { return !live[node] })
}

// median returns how many ms the cluster's time is ahead of the monotonic clock. ok is
// false until the table has more than half of the nodes. If the number of clocks is even,
// median chooses the middle clock that is nearer to current, the last median.
func (t clockTable) median(nodes int, current int64) (offset int64, ok bool) {
	if len(t) == 0 || len(t)*2 <= nodes {
		return 0, false
	}
	offsets := slices.Sorted(maps.Values(t))
	low, high := offsets[(len(offsets)-1)/2], offsets[len(offsets)/2]
	if current-low <= high-current {
		return low, true
	}
	return high, true
}
