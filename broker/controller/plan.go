package controller

import (
	"cmp"
	"slices"
	"time"

	"shardstream/admin/avoided"
	"shardstream/broker/link"
	"shardstream/metadata"
	"shardstream/placement"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const (
	defaultReplaceAfter = 10 * time.Minute
	// addsPerNode is how many replicas a broker copies at the same time. Another limit bounds the
	// bytes; this limit keeps a new broker from opening all its replicas at once.
	addsPerNode = 16
	// itemsPerCommand bounds the size of a raft entry: an item has about 30 bytes.
	itemsPerCommand = 20_000
	// retryShortage is the time between two plans while copies wait for space.
	retryShortage = 5 * time.Second
)

// planView is what a plan needs besides the metadata. The maps are by node.
type planView struct {
	nowMs        int64 // the cluster's time
	startedMs    int64 // the cluster's time at which this process began to serve
	replaceAfter time.Duration
	eligible     map[string]bool // leaderships may move to these brokers to balance the cluster
	health       map[string]link.Health
	avoided      avoided.Set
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

type planned struct {
	commands []*pb.Command
	next     time.Duration // time until the next plan, if the state does not change
	balances bool          // the plan moves leaderships to balance them
	aborts   int           // copies that no longer fit
	outlook  *outlook      // nil while the disks are unknown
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
	var left *outlook
	if view.awaitsDisks {
		p.next = min(p.next, time.Second)
	} else {
		p.repair()
		p.moveShards()
		left = &outlook{p.space, p.waitingMoves}
	}
	if len(p.space.Shortages()) > 0 {
		p.next = min(p.next, retryShortage)
	}
	p.purge()
	return planned{commands: p.commands(), next: p.next, balances: len(p.balanceMoves) > 0, aborts: len(p.aborted), outlook: left}
}

// examine plans the changes of brokers and streams, and those of shards that need no new replica.
func (p *planner) examine() {
	state := p.state
	p.beginStops()
	p.giveUpBrokers()
	p.repeatStops()
	p.forgetBrokers()
	for _, s := range state.Streams() {
		next := p.next
		if p.stream(s); isChanging(s) {
			p.next = next // the urgent plan waits for the next step of this stream
		}
	}
	// Placement sorts the shards by id. That costs little if they are sorted already.
	slices.SortFunc(p.changeable, func(x, y *pb.Stream) int { return cmp.Compare(x.Id, y.Id) })
	p.countReplicas()
	p.measureSpace()
	p.chooseGroups()
	for _, s := range p.changeable {
		for _, shard := range state.Shards(s.Id) {
			p.shard(shard)
		}
	}
}

func newPlanner(state *metadata.State, view planView) *planner {
	p := &planner{
		state: state, view: view, next: idle, brokers: make(map[string]*pb.Broker),
		catchingUp: make(map[string]int), replicas: make(map[string]int), touched: make(map[string]bool), givenUp: make(map[string]bool),
	}
	for _, b := range state.Brokers() {
		p.brokers[b.NodeId] = b
		if b.State == pb.BrokerState_BROKER_STATE_LIVE {
			p.live++
		}
	}
	return p
}

// planner collects the changes of one plan. The maps are by node.
type planner struct {
	state   *metadata.State
	view    planView
	brokers map[string]*pb.Broker
	live    int             // number of live brokers
	givenUp map[string]bool // brokers away for too long, whose replicas must be replaced
	next    time.Duration   // time until the next plan, if the state does not change

	touched    map[string]bool // brokers whose shards an urgent command changes
	changeable []*pb.Stream    // streams that no urgent command changes as a whole
	replicas   map[string]int  // how many replicas each broker has
	catchingUp map[string]int  // how many replicas each broker is still copying
	joining    int             // how many avoided replicas must join their in-sync sets to finish a move
	incomplete []*pb.Shard     // shards that need another replica
	steady     []*pb.Shard     // shards that need no change

	groups       []placement.Group        // of the brokers that stay; only the full plan sets them
	byCount      *placement.CountBalancer // see mover
	weights      map[string]int64         // of the groups
	byDisk       *placement.DiskBalancer  // see balancer
	waitingMoves []placement.Relocation

	space       *placement.Space // nil if no disk is known
	storedBytes int64            // of one replica of each shard
	aborted     map[uint64]bool  // ids of the copies that no longer fit

	// These are the planned changes, in the order of their commands.
	urgent        []*pb.Command
	moves         []*pb.ReplicaChange
	unformedDrops []*pb.ReplicaChange // replicas of shards that wait for their first replicas
	grouping      *pb.Grouping        // nil if the stored one is right
	factors       []*pb.FactorChange
	places        []*pb.ReplicaPlace
	drops         []*pb.ReplicaChange
	balanceMoves  []*pb.ReplicaChange
	purges        []*pb.Command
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

// dueOrSchedule reports whether the cluster's time has reached ms. If not, it schedules
// the next plan for that time.
func (p *planner) dueOrSchedule(ms int64) bool {
	wait := time.Duration(ms-p.view.nowMs) * time.Millisecond
	if wait <= 0 {
		return true
	}
	p.next = min(p.next, wait)
	return false
}

// beginStops moves leaderships away from brokers that report that they are stopping.
func (p *planner) beginStops() {
	for _, b := range p.state.Brokers() {
		up := b.State == pb.BrokerState_BROKER_STATE_LIVE || b.State == pb.BrokerState_BROKER_STATE_DRAINING
		if up && p.view.health[b.NodeId].Stopping {
			p.changeBroker(b, stopCommand(b))
		}
	}
}

// repeatStops repeats the commands for stopping and fenced brokers whose remaining leaderships or
// in-sync memberships can end now.
func (p *planner) repeatStops() {
	stopAgain, fenceAgain := p.leftovers()
	for _, b := range p.state.Brokers() {
		switch {
		case stopAgain[b.NodeId]:
			p.changeBroker(b, stopCommand(b))
		case fenceAgain[b.NodeId]:
			c := fenceCommand(decision{b.NodeId, b.Incarnation, b.Reason})
			c.GetFenceBroker().Again = true
			p.changeBroker(b, c)
		}
	}
}

// changeBroker adds a command that changes all shards with a replica on the broker.
func (p *planner) changeBroker(b *pb.Broker, c *pb.Command) {
	p.touched[b.NodeId] = true
	p.urgent = append(p.urgent, c)
}

// leftovers returns the stopping brokers that lead a shard which another broker could lead
// now, and the stopping and fenced brokers in an in-sync set that may shrink now.
func (p *planner) leftovers() (stopAgain, fenceAgain map[string]bool) {
	stopping := make(map[string]bool)
	fenced := make(map[string]bool)
	some := false
	for node, b := range p.brokers {
		stopping[node] = b.State == pb.BrokerState_BROKER_STATE_STOPPING
		fenced[node] = b.State == pb.BrokerState_BROKER_STATE_FENCED
		some = some || stopping[node] || fenced[node]
	}
	stopAgain, fenceAgain = make(map[string]bool), make(map[string]bool)
	if !some {
		return stopAgain, fenceAgain
	}
	for shard := range p.storedShards {
		if shard.Leader == 0 {
			continue
		}
		mayShrink := metadata.AboveMinInSync(shard)
		for _, r := range shard.Replicas {
			switch {
			case stopping[r.NodeId] && (r.Id == shard.Leader && p.successor(shard, nil) != 0 || r.Id != shard.Leader && mayShrink && inSync(shard, r)):
				stopAgain[r.NodeId] = true
			case fenced[r.NodeId] && mayShrink && inSync(shard, r):
				fenceAgain[r.NodeId] = true
			}
		}
	}
	return stopAgain, fenceAgain
}

// successor returns the first healthy replica that can take over the shard's leadership,
// 0 if there is none. It skips brokers for which unfit returns true; unfit may be nil.
func (p *planner) successor(shard *pb.Shard, unfit func(node string) bool) uint64 {
	for _, r := range shard.Replicas {
		if r.Id != shard.Leader && p.healthy(shard, r) && (unfit == nil || !unfit(r.NodeId)) {
			return r.Id
		}
	}
	return 0
}

func inSync(shard *pb.Shard, r *pb.Replica) bool { return slices.Contains(shard.InSync, r.Id) }

// stream plans the next step of a stream. CREATING can end once the first replicas of all shards
// are on their disks.
//
// DELETING tells the brokers to delete their replicas (I16). It can end once this node has deleted
// its replicas. It does not wait for other brokers, because clients may need the stream's name
// again. A broker that is down deletes its replicas when it returns.
func (p *planner) stream(s *pb.Stream) {
	if s.Status == pb.StreamStatus_STREAM_STATUS_DELETING {
		switch {
		case !p.dueOrSchedule(s.TransitionAfterMs):
		case p.view.holds(s.Id):
			p.next = min(p.next, retryAfter)
		default:
			p.urgent = append(p.urgent, removeCommand(s.Id))
		}
		return
	}
	if metadata.HoldsName(s) && p.dueOrSchedule(s.Deletion.TransitionAfterMs) {
		p.urgent = append(p.urgent, removeCommand(s.Id)) // a kept stream only loses its name
	}
	awaitsReplicas := s.Status == pb.StreamStatus_STREAM_STATUS_CREATING && !metadata.IsRestoring(s)
	if awaitsReplicas && allFormed(p.state.Shards(s.Id)) && p.dueOrSchedule(s.TransitionAfterMs) {
		p.urgent = append(p.urgent, &pb.Command{Op: &pb.Command_ActivateStream{ActivateStream: &pb.ActivateStream{StreamId: s.Id}}})
		return // the command changes the stream's shards
	}
	p.consumers(s)
	p.deliveries(s)
	if s.Status == pb.StreamStatus_STREAM_STATUS_UPDATING && s.Reshard == nil && p.dueOrSchedule(s.TransitionAfterMs) {
		p.urgent = append(p.urgent, &pb.Command{Op: &pb.Command_EndUpdate{EndUpdate: &pb.EndUpdate{StreamId: s.Id}}})
	}
	if !p.reshard(s) {
		p.changeable = append(p.changeable, s)
	}
}

// purge ends the kept streams whose time is over. The metadata checks the time again, because only a command reveals a
// jump of the clock as a gap.
func (p *planner) purge() {
	for _, s := range p.changeable {
		if metadata.IsSoftDeleted(s) && p.dueOrSchedule(metadata.SoftDeletedUntil(p.state.Cluster(), s, p.view.nowMs)) {
			p.purges = append(p.purges, purgeCommand(s.Id))
		}
	}
}

// consumers ends the states CREATING and DELETING of a stream's consumers.
func (p *planner) consumers(s *pb.Stream) {
	due := false
	for _, c := range s.Consumers {
		if c.Status != pb.ConsumerStatus_CONSUMER_STATUS_ACTIVE && p.dueOrSchedule(c.TransitionAfterMs) {
			due = true
		}
	}
	if due {
		p.urgent = append(p.urgent, &pb.Command{Op: &pb.Command_AdvanceConsumers{AdvanceConsumers: &pb.AdvanceConsumers{StreamId: s.Id}}})
	}
}

// deliveries ends the passing states of a stream's deliveries.
func (p *planner) deliveries(s *pb.Stream) {
	for _, t := range metadata.DeliveryTransitions(s) {
		if p.dueOrSchedule(t.AfterMs) {
			p.urgent = append(p.urgent, t.End)
		}
	}
}

// canCatchUp reports whether a new replica of a shard can become in sync. The replica needs a
// leader to copy from, and followers can't copy past a hole in the leader's log.
func canCatchUp(state *metadata.State, shard *pb.Shard) bool {
	return shard.Leader != 0 && !state.HasHole(shard)
}

func allFormed(shards []*pb.Shard) bool {
	return !slices.ContainsFunc(shards, func(s *pb.Shard) bool { return !metadata.IsFormed(s) })
}

func (p *planner) countReplicas() {
	for _, s := range p.changeable {
		for _, shard := range p.state.Shards(s.Id) {
			for _, r := range shard.Replicas {
				if p.stays(r) {
					p.replicas[r.NodeId]++
				}
				switch {
				case p.isAvoided(shard, r):
					if len(shard.Replicas) > int(shard.ReplicationFactor) {
						p.joining++
					}
				case !inSync(shard, r) && canCatchUp(p.state, shard) && p.brokers[r.NodeId].GetState() == pb.BrokerState_BROKER_STATE_LIVE:
					p.catchingUp[r.NodeId]++
				}
			}
		}
	}
}

// shard plans only the most urgent change that a shard needs.
func (p *planner) shard(shard *pb.Shard) {
	if shard.State == pb.ShardState_SHARD_STATE_EXPIRED || len(p.touched) > 0 && slices.ContainsFunc(shard.Replicas, func(r *pb.Replica) bool { return p.touched[r.NodeId] }) {
		return
	}
	switch {
	case !metadata.IsFormed(shard):
		p.replaceUnformed(shard)
	case shard.Leader == 0:
		// Without a leader, there is nothing to copy, and each replica may be needed. But an operator can
		// only recover a shard from a replica, so it needs at least an empty one.
		if p.stayingReplicas(shard) == 0 {
			p.incomplete = append(p.incomplete, shard)
		}
	case p.moveLeader(shard):
	case p.abortCopies(shard):
	case p.replaceSuspect(shard):
	case p.raiseFactor(shard):
	case p.finishMove(shard):
	case p.dropSurplus(shard):
	case p.stayingReplicas(shard) < neededReplicas(shard):
		p.incomplete = append(p.incomplete, shard)
	default:
		p.steady = append(p.steady, shard)
	}
}

// replaceUnformed drops or replaces a replica that keeps a new shard from forming, because the
// replica is damaged or its broker is down.
func (p *planner) replaceUnformed(shard *pb.Shard) {
	var stuck *pb.Replica
	usable := 0
	for _, r := range shard.Replicas {
		switch p.brokers[r.NodeId].GetState() {
		case pb.BrokerState_BROKER_STATE_LIVE, pb.BrokerState_BROKER_STATE_DRAINING, pb.BrokerState_BROKER_STATE_STOPPING:
			switch r.State {
			case pb.ReplicaState_REPLICA_STATE_LOST:
			case pb.ReplicaState_REPLICA_STATE_SUSPECT:
				stuck = r
			default:
				usable++
			}
		default:
			if r.State != pb.ReplicaState_REPLICA_STATE_CREATED {
				stuck = r
			}
		}
	}
	switch {
	case stuck == nil:
	case len(shard.Replicas) <= int(shard.MinInSync) && stuck.State != pb.ReplicaState_REPLICA_STATE_SUSPECT:
		p.incomplete = append(p.incomplete, shard) // the shard must not form on a single disk (I1)
	case usable > 0:
		p.unformedDrops = append(p.unformedDrops, change(shard, stuck.Id))
	default:
		p.incomplete = append(p.incomplete, shard)
	}
}

func change(shard *pb.Shard, replica uint64) *pb.ReplicaChange {
	return &pb.ReplicaChange{StreamId: shard.StreamId, Shard: shard.Number, Version: shard.Version, ReplicaId: replica}
}

// moveLeader moves the shard's leadership if the leader's broker is unfit, and reports whether it
// did. The new leader need not be eligible: any fit broker is better, unless it would refuse retries.
func (p *planner) moveLeader(shard *pb.Shard) bool {
	leader := metadata.LeaderNode(shard)
	if !p.unfit(leader) {
		return false
	}
	to := p.successor(shard, p.unready)
	if to == 0 && p.mustNotLead(leader) {
		to = p.successor(shard, p.mustNotLead) // even a slow or restoring broker is better
	}
	if to == 0 {
		return false
	}
	p.moves = append(p.moves, change(shard, to))
	return true
}

// unfit reports whether a broker should lead no shards.
func (p *planner) unfit(node string) bool { return p.view.health[node].Slow || p.mustNotLead(node) }

// unready reports whether a broker should get no more shard leaders.
func (p *planner) unready(node string) bool { return p.unfit(node) || p.restoring(node) }

// mustNotLead reports whether a broker's disk hangs or is full, it is being drained or in maintenance, or it can't stay up.
func (p *planner) mustNotLead(node string) bool {
	h, b := p.view.health[node], p.brokers[node]
	return h.Stalled || h.Full || b.GetState() == pb.BrokerState_BROKER_STATE_DRAINING || b.GetMaintenance() || p.givenUp[node]
}

// raiseFactor raises the shard's replication factor when brokers have joined: to three, or to the
// number of live brokers if there are fewer. The factor never falls by itself.
func (p *planner) raiseFactor(shard *pb.Shard) bool {
	want := uint32(min(defaultReplicationFactor, p.live))
	// When an operator has recovered a shard, its in-sync set can be smaller than
	// MinInSync. Until the shard has another replica, the metadata refuses to change its
	// factor.
	if shard.ReplicationFactor >= want || len(shard.InSync) < int(shard.MinInSync) {
		return false
	}
	p.factors = append(p.factors, &pb.FactorChange{
		StreamId: shard.StreamId, Shard: shard.Number, Version: shard.Version, ReplicationFactor: want,
	})
	return true
}

// stays reports whether a replica needs no replacement: it is neither damaged nor leaving, and its
// broker is not drained, removed or given up.
func (p *planner) stays(r *pb.Replica) bool {
	switch r.State {
	case pb.ReplicaState_REPLICA_STATE_LOST, pb.ReplicaState_REPLICA_STATE_LEAVING, pb.ReplicaState_REPLICA_STATE_SUSPECT:
		return false
	}
	return p.brokerStays(r.NodeId)
}

func (p *planner) brokerStays(node string) bool {
	b := p.brokers[node]
	switch b.GetState() {
	case pb.BrokerState_BROKER_STATE_LIVE, pb.BrokerState_BROKER_STATE_FENCED, pb.BrokerState_BROKER_STATE_STOPPING:
		return !b.Draining && !p.givenUp[node]
	}
	return false
}

// giveUpBrokers sets givenUp, and schedules a plan for when the next broker has been away
// for too long.
func (p *planner) giveUpBrokers() {
	for node, b := range p.brokers {
		away := p.view.away[node]
		switch {
		case b.Maintenance, b.State == pb.BrokerState_BROKER_STATE_GONE, b.State == pb.BrokerState_BROKER_STATE_LIVE && away == 0:
			continue
		case b.State != pb.BrokerState_BROKER_STATE_LIVE:
			away = max(away, unchanged(p.state, b, p.view.nowMs))
		}
		if b.MaintenanceChangedMs != 0 { // the time in maintenance does not count
			away = min(away, metadata.Uptime(p.state.Cluster(), b.MaintenanceChangedMs, p.view.nowMs))
		}
		// The whole cluster may have been down before this process started. An outage of up to
		// MaxStep leaves no gap in the metadata, so that much of the earlier time does not count.
		away = min(away, max(away-metadata.MaxStep, time.Duration(p.view.nowMs-p.view.startedMs)*time.Millisecond))
		p.givenUp[node] = p.dueOrSchedule(p.view.nowMs + (p.view.replaceAfter - away).Milliseconds())
	}
}

// unchanged returns how long a broker has been in its state. It ignores the metadata's gaps, in
// which the whole cluster was down. So after a power cut, brokers that start a little later than
// the others keep their replicas.
func unchanged(state *metadata.State, b *pb.Broker, nowMs int64) time.Duration {
	return metadata.Uptime(state.Cluster(), b.ChangedMs, nowMs)
}

// staysIn reports whether a replica of this shard needs no replacement.
func (p *planner) staysIn(shard *pb.Shard, r *pb.Replica) bool {
	isLive := p.brokers[r.NodeId].GetState() == pb.BrokerState_BROKER_STATE_LIVE
	return p.stays(r) && (isLive || p.canWaitForBrokers(shard))
}

// canWaitForBrokers reports whether a shard keeps its replicas on brokers that are down, until these are given up. It does not if a
// drain would have to wait for that, or its puts: a shard that was created while a broker was down has no replica to spare.
func (p *planner) canWaitForBrokers(shard *pb.Shard) bool {
	isBeingDrained := slices.ContainsFunc(shard.Replicas, func(r *pb.Replica) bool { return p.brokers[r.NodeId].GetDraining() })
	needsEachReplica := shard.Leader != 0 && shard.ReplicationFactor <= shard.MinInSync
	return !isBeingDrained && !needsEachReplica
}

// neededReplicas returns how many replicas a shard should have. MinInSync can be above the
// factor if the shard has formed with an additional replica.
func neededReplicas(shard *pb.Shard) int {
	return int(max(shard.ReplicationFactor, shard.MinInSync))
}

// stayingReplicas returns how many replicas of a shard need no replacement.
func (p *planner) stayingReplicas(shard *pb.Shard) int {
	return metadata.CountReplicas(shard, p.staysIn)
}

// dropSurplus drops a replica if the shard has enough others, and reports whether it did. It prefers a
// replica that will not return, then a lagging replica, then a full disk, then the most crowded zone, then
// the broker with the most replicas. If it chooses the leader, it only moves the leadership. If the shard has a hole, so
// that new replicas can't catch up, it only drops replicas that will not return.
func (p *planner) dropSurplus(shard *pb.Shard) bool {
	present, hole := 0, p.state.HasHole(shard)
	for _, r := range shard.Replicas {
		if p.healthy(shard, r) || hole && p.staysIn(shard, r) {
			present++
		}
	}
	factor := int(shard.ReplicationFactor)
	if present < factor || len(shard.Replicas) <= factor {
		return false
	}
	zones := make(map[string]int)
	for _, r := range shard.Replicas {
		if p.healthy(shard, r) {
			zones[p.brokers[r.NodeId].GetZone()]++
		}
	}
	rank := func(r *pb.Replica) int {
		switch {
		case !p.stays(r):
			return 0
		case !p.healthy(shard, r):
			return 1
		case p.full(r.NodeId):
			return 2
		}
		return 3
	}
	leads := map[uint64]int{shard.Leader: 1}
	var worst *pb.Replica
	for _, r := range shard.Replicas {
		if r.Id == shard.Leader && !p.rebalancing() || inSync(shard, r) && !metadata.AboveMinInSync(shard) {
			continue
		}
		if worst == nil || cmp.Or(
			cmp.Compare(rank(r), rank(worst)),
			-cmp.Compare(zones[p.brokers[r.NodeId].GetZone()], zones[p.brokers[worst.NodeId].GetZone()]),
			-cmp.Compare(p.replicas[r.NodeId], p.replicas[worst.NodeId]),
			cmp.Compare(leads[r.Id], leads[worst.Id]),
			cmp.Compare(r.Id, worst.Id)) < 0 {
			worst = r
		}
	}
	switch {
	case worst == nil, p.healthy(shard, worst) && present == factor, hole && p.stays(worst):
		return false
	case p.rebalancing() && p.stays(worst) && !p.healthy(shard, worst) && (!p.full(worst.NodeId) || isAdded(shard, worst)):
		return false // a rebalance has added this replica as a replacement
	}
	if worst.Id == shard.Leader { // the next plan drops the replica
		to := p.successor(shard, p.unready)
		if to != 0 {
			p.moves = append(p.moves, change(shard, to))
		}
		return to != 0
	}
	p.replicas[worst.NodeId]--
	p.drops = append(p.drops, change(shard, worst.Id))
	return true
}

// isAdded reports whether the shard has as many replicas as it needs that are older than r.
func isAdded(shard *pb.Shard, r *pb.Replica) bool {
	older := metadata.CountReplicas(shard, func(_ *pb.Shard, other *pb.Replica) bool { return other.Id < r.Id })
	return older >= int(shard.ReplicationFactor)
}

// healthy reports whether a replica is undamaged and in sync, and its broker is live.
func (p *planner) healthy(shard *pb.Shard, r *pb.Replica) bool {
	return metadata.IsIntactMember(shard, r) &&
		p.brokers[r.NodeId].GetState() == pb.BrokerState_BROKER_STATE_LIVE
}

// Behind returns how many replicas on a node are neither in sync nor avoided, but can catch up.
func Behind(state *metadata.State, avoidedReplicas avoided.Set, node string) (n int) {
	for _, s := range state.Streams() {
		for _, shard := range state.Shards(s.Id) {
			r := metadata.ReplicaOn(shard, stream.NodeID(node))
			if r != nil && avoidedReplicas.IsBehind(shard, r) && s.Status != pb.StreamStatus_STREAM_STATUS_DELETING && canCatchUp(state, shard) {
				n++
			}
		}
	}
	return n
}
