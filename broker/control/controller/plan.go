package controller

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"shardstream/admin/avoided"
	"shardstream/broker/membership/link"
	"shardstream/metadata"
	"shardstream/placement"
	pb "shardstream/proto/shardstream/v1"
)

const (
	defaultReplaceAfter = 10 * time.Minute
	// slotsPerNode limits what a broker copies at the same time, to 16 large replicas or 256 empty ones. The catch-up rate
	// bounds the traffic. This limit lets some shards finish early.
	slotsPerNode = 16 * placement.LargeCopy
	// copiesPerStep is how many copies one plan begins on a broker. The broker creates them in one step, which delays puts.
	copiesPerStep = 32
	// itemsPerCommand bounds the size of a raft entry: an item has about 30 bytes.
	itemsPerCommand = 20_000
	// retryShortage is the time between two plans while copies wait for space.
	retryShortage = 5 * time.Second
)

// planView is what a plan needs besides the metadata: what the raft leader knows from heartbeats,
// its clock and its settings. The maps are by node.
type planView struct {
	nowMs        int64 // the cluster's time
	startedMs    int64 // the cluster's time at which this process began to serve
	replaceAfter time.Duration
	eligible     map[string]bool // leaderships may move to these brokers to balance the cluster
	health       map[string]link.Health
	avoided      avoided.Set // replicas that have caught up, but stay out of their in-sync sets because their brokers are slow
	// away is how long each broker has been away. Short returns don't end an absence. So a broker
	// that crashes soon after each start can be away and LIVE.
	away   map[string]time.Duration
	holds  func(stream uint64) bool // reports whether this node's disk has replicas of a stream
	inRaft map[string]bool          // brokers that have a raft server
	// balance allows moves of leaderships that only balance the cluster.
	balance bool
	// leaders returns those moves.
	leaders func([]placement.Shard) []placement.Move

	disks       map[string]diskReport
	awaitsDisks bool    // a running broker has not reported its disk yet, so no copy may begin
	highWater   float64 // see Config
	autoBalance bool    // shards leave disks above highWater by themselves
	rebalance   rebalanceStart
	dryRun      bool // plan as if an operator had asked for a rebalance
}

// planned is the result of a plan.
type planned struct {
	commands []*pb.Command
	next     time.Duration // time until the next plan, if the state does not change
	examined int           // shards
	balances bool          // the plan moves leaderships to balance them
	aborts   int           // copies that no longer fit
	outlook  *outlook      // nil while the disks are unknown
	survey   *survey       // nil if only a full plan can follow

	leadersWait bool // the plan leaves moves of leaderships to later plans
}

// fullPlan compares the metadata with what it should be, and returns the commands that close the
// difference. Shard changes of one kind share a command, up to itemsPerCommand. fullPlan is pure.
//
// A plan can be outdated when its commands are applied. That is harmless: each item has the version
// of its shard, and the metadata refuses the item if the shard has changed. For the same reason, no
// shard is in two commands of a plan.
func fullPlan(state *metadata.State, view planView) planned {
	p := newPlanner(state, view)
	p.examine()
	p.balance()
	if view.awaitsDisks {
		p.next = min(p.next, time.Second)
	} else {
		p.repair()
		p.moveShards()
	}
	if len(p.space.Shortages()) > 0 {
		p.next = min(p.next, retryShortage)
	}
	p.purge()
	result := planned{
		commands: p.commands(), next: p.next, examined: p.examined,
		balances: len(p.balanceMoves) > 0, aborts: len(p.aborted),
	}
	if !view.awaitsDisks {
		result.outlook = &outlook{p.space, p.backlog.waitingMoves()}
		result.survey = p.survey()
	}
	result.leadersWait = len(p.backlog.leaders) > 0
	return result
}

// examine plans the changes of brokers and streams, and those of shards that need no new replica.
func (p *planner) examine() {
	state := p.state
	p.beginStops()
	p.giveUpBrokers()
	p.repeatStops(p.storedShards)
	p.forgetBrokers()
	for _, s := range state.Streams() {
		next := p.next
		p.stream(s)
		if isChanging(s) {
			p.next = next // the urgent plan waits for the next step of this stream
		}
	}
	// Placement sorts the shards by id. That costs little if they are sorted already.
	slices.SortFunc(p.changeable, func(x, y *pb.Stream) int { return cmp.Compare(x.Id, y.Id) })
	for shard := range p.storedShards {
		p.countReplicas(shard, +1)
	}
	p.counted = maps.Clone(p.replicas)
	for shard := range p.changeableShards {
		p.countCopies(shard)
	}
	p.measureSpace()
	p.chooseGroups()
	for shard := range p.changeableShards {
		p.shard(shard)
	}
}

func (p *planner) changeableShards(yield func(*pb.Shard) bool) {
	for _, s := range p.changeable {
		for _, shard := range p.state.Shards(s.Id) {
			if !yield(shard) {
				return
			}
		}
	}
}

func newPlanner(state *metadata.State, view planView) *planner {
	p := &planner{
		state:   state,
		view:    view,
		next:    idle,
		brokers: make(map[string]*pb.Broker),
		givenUp: make(map[string]bool),
		scope:   scope{touched: make(map[string]bool)},
		census:  census{replicas: make(map[string]int), slots: make(map[string]int), backlog: newBacklog()},
	}
	for _, b := range state.Brokers() {
		p.brokers[b.NodeId] = b
		if b.State == pb.BrokerState_BROKER_STATE_LIVE {
			p.live++
		}
	}
	return p
}

// planner makes one plan, and is then discarded. It decides about brokers and streams first, which
// limits its scope. Then it takes a census of the shards, chooses their layout, and decides about
// each shard. All maps in it are by node, unless their comments say otherwise.
type planner struct {
	state   *metadata.State
	view    planView
	brokers map[string]*pb.Broker
	live    int             // number of live brokers
	givenUp map[string]bool // brokers away for too long, whose replicas must be replaced

	scope
	census
	layout
	decisions
	next time.Duration // time until the next plan, if the state does not change
}

// scope is which shards a plan may change. No shard may be in two commands of a plan, so the plan
// leaves a shard alone if a command for its broker or its stream changes it.
type scope struct {
	touched    map[string]bool // brokers whose shards an urgent command changes
	changeable []*pb.Stream    // streams that no urgent command changes as a whole
	skipped    []uint64        // ids of the other streams, except those that are being deleted

	// isIncremental means that the plan may not visit all shards. So it must use neither balancer.
	isIncremental bool
}

// census is what a plan has found out about the shards. A copy is a replica that is still catching up.
type census struct {
	counted    map[string]int // how many replicas that stay each broker has before the plan
	replicas   map[string]int // counted, less the replicas that the plan drops
	slots      map[string]int // taken by each broker's copies; see placement.Slots
	joining    int            // how many avoided replicas must join their in-sync sets to finish a move
	examined   int            // how many shards the plan has looked at
	incomplete []*pb.Shard    // examined shards that need another replica
	steady     []*pb.Shard    // examined shards that need no change
	backlog    *backlog       // the copies that run or wait
}

// layout is where replicas should be, and where they fit. A group is a set of brokers that hold the
// replicas of the same shards.
type layout struct {
	groups  []placement.Group        // of the brokers that stay; the urgent plan has none
	weights map[string]int64         // the brokers' relative capacities, from which the groups were made
	byCount *placement.CountBalancer // see countBalancer
	byDisk  *placement.DiskBalancer  // see diskBalancer

	space       *placement.Space // nil if no disk is known
	storedBytes int64            // of one replica of each shard
	aborted     map[uint64]bool  // replica ids of the copies that no longer fit
}

// decisions are the planned changes, in the order of their commands.
type decisions struct {
	urgent        []*pb.Command       // steps of brokers and streams, for which callers wait
	moves         []*pb.ReplicaChange // new leaders for shards whose leaders must go
	unformedDrops []*pb.ReplicaChange // replicas that keep new shards from forming
	grouping      *pb.Grouping        // nil if the stored one is right
	factors       []*pb.FactorChange  // higher replication factors
	places        []*pb.ReplicaPlace  // new replicas
	drops         []*pb.ReplicaChange // surplus, corrupt and aborted replicas
	balanceMoves  []*pb.ReplicaChange // new leaders that only balance the cluster
	purges        []*pb.Command       // deleted streams whose time for an undelete is over
}

// commands returns the commands of the plan, the most urgent first.
func (p *planner) commands() []*pb.Command {
	all := p.urgent
	all = inParts(all, p.moves, moveCommand)
	all = inParts(all, p.unformedDrops, dropCommand)
	if p.grouping != nil {
		all = append(all, &pb.Command{Op: &pb.Command_SetGrouping{SetGrouping: &pb.SetGrouping{Grouping: p.grouping}}})
	}
	all = inParts(all, p.factors, factorCommand)
	all = inParts(all, p.places, addCommand)
	all = inParts(all, p.drops, dropCommand)
	all = inParts(all, p.balanceMoves, moveCommand)
	return append(all, p.purges...)
}

// inParts appends the items to all, in commands of at most itemsPerCommand items.
func inParts[T any](all []*pb.Command, items []T, command func([]T) *pb.Command) []*pb.Command {
	for part := range slices.Chunk(items, itemsPerCommand) {
		all = append(all, command(part))
	}
	return all
}

// isDue reports whether the cluster's time has reached ms.
func (p *planner) isDue(ms int64) bool { return ms <= p.view.nowMs }

// planAgainAt schedules the next plan for the cluster's time ms at the latest, unless that is due already.
func (p *planner) planAgainAt(ms int64) {
	if wait := time.Duration(ms-p.view.nowMs) * time.Millisecond; wait > 0 {
		p.next = min(p.next, wait)
	}
}

// proposeAt adds an urgent command if ms is due. Otherwise it schedules a plan for that time.
func (p *planner) proposeAt(ms int64, c *pb.Command) {
	p.planAgainAt(ms)
	if p.isDue(ms) {
		p.urgent = append(p.urgent, c)
	}
}
