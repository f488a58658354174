package controller

import (
	"context"
	"time"

	"shardstream/broker/membership/link"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file has when each kind of plan runs, and how its commands are proposed.

const (
	// planPause is the length of the pause after a plan, as a multiple of the time that the plan
	// took. So each kind of plan uses at most a twentieth of one core, unless longestPause ends the pause.
	planPause = 20
	// longestPause bounds the delay of a reaction to a failure, if the cluster is huge or this node was starved during a plan.
	longestPause = 3 * time.Second
	// reviewPerShard is how long incremental plans replace the full plan, for each shard of the cluster. The full plan then
	// balances the shard leaders, and notices what changes with time or with the shards' sizes.
	reviewPerShard = time.Millisecond
	// incrementalPause is the shortest pause between two incremental plans, which leaves the brokers time for puts.
	incrementalPause = 70 * time.Millisecond
)

// schedule decides when the next plan of one kind is due: when the state has changed, or at a time
// that the last plan has set.
type schedule struct {
	planned   *metadata.State  // state of the last plan
	again     bool             // plan again after the rest, even for the same state
	next      time.Time        // when to plan again for the same state
	reviewAt  time.Time        // until this time, a change of the state is no reason to plan
	restUntil time.Time        // no plan before this time
	planning  chan planOutcome // capacity 1; nil if no plan is being carried out
}

// dueAt returns when the next plan for this state is due.
func (s *schedule) dueAt(state *metadata.State) time.Time {
	due := s.next
	if state != s.planned && s.reviewAt.Before(due) {
		due = s.reviewAt
	}
	if s.again || due.Before(s.restUntil) {
		return s.restUntil
	}
	return due
}

// begin runs carryOut in a new goroutine, which sends the outcome to s.planning.
func (s *schedule) begin(c *controller, carryOut func() planOutcome) {
	out := make(chan planOutcome, 1)
	s.planning, s.again = out, false
	c.tasks.Go(func() { out <- carryOut() })
}

// end records a plan's outcome and schedules the next plan.
func (s *schedule) end(now time.Time, out planOutcome) {
	s.planning = nil
	s.planned, s.next = out.state, now.Add(out.next)
	pause := min(planPause*out.took, longestPause)
	if out.failed {
		s.again, pause = true, max(pause, retryAfter)
	}
	s.restUntil = now.Add(pause)
}

type planOutcome struct {
	state    *metadata.State
	next     time.Duration // time until the next plan of this kind, if the state does not change
	nextFull time.Duration // of an incremental plan: the longest time until the next full plan
	took     time.Duration // how long it took to make the plan
	survey   *survey       // nil if only a full plan can follow
	balanced bool          // the plan moved leaderships to balance them
	failed   bool

	leadersWait bool // see planned
}

// plan starts the plans that are due. Clients and stopping brokers wait for the urgent plan, so its cost must not grow
// with the cluster.
func (c *controller) plan(ctx context.Context, now time.Time, state *metadata.State) {
	c.mu.Lock()
	if c.healthChanged {
		c.healthChanged, c.urgent.again, c.full.again = false, true, true
	}
	c.mu.Unlock()
	isDue := func(s *schedule) bool { return c.mayBegin(s) && !now.Before(s.dueAt(state)) }
	if isDue(&c.urgent) {
		c.beginUrgentPlan(ctx, now, state)
	}
	if isDue(&c.full) {
		c.beginFullPlan(ctx, now, state)
	}
	if isDue(&c.incremental) {
		c.beginIncrementalPlan(ctx, now, state)
	}
}

// mayBegin reports whether a kind of plan can run beside the running plans. A full or incremental plan would repeat the
// commands of any other.
func (c *controller) mayBegin(s *schedule) bool {
	if s == &c.urgent {
		return s.planning == nil
	}
	isAlone := c.urgent.planning == nil && c.full.planning == nil && c.incremental.planning == nil
	return isAlone && (s == &c.full || c.survey != nil)
}

func (c *controller) beginUrgentPlan(ctx context.Context, now time.Time, state *metadata.State) {
	view, _ := c.view(now, state)
	c.urgent.begin(c, func() planOutcome {
		began := time.Now()
		p := urgentPlan(state, view, c.changing.follow(state))
		return c.carryOut(ctx, p, planOutcome{state: state, next: p.next, took: time.Since(began)})
	})
}

func (c *controller) beginFullPlan(ctx context.Context, now time.Time, state *metadata.State) {
	view, _ := c.view(now, state)
	untilBalance := c.balancedAt.Add(balanceEvery).Sub(now)
	view.balance = untilBalance <= 0 || c.leadersDue || state.Cluster().GetRebalancingSinceMs() != 0
	view.leaders = c.followLoad(now, state)
	c.leadersDue, c.survey = false, nil
	c.full.begin(c, func() planOutcome {
		began := time.Now()
		p := fullPlan(state, view)
		out := planOutcome{state: state, next: p.next, took: time.Since(began), survey: p.survey, balanced: p.balances, leadersWait: p.leadersWait}
		c.publish("full", p)
		if !view.balance && len(state.Brokers()) > 1 {
			out.next = min(out.next, untilBalance)
		}
		return c.carryOut(ctx, p, out)
	})
}

func (c *controller) endFullPlan(now time.Time, out planOutcome) {
	c.full.end(now, out)
	c.full.reviewAt = now
	if out.balanced {
		c.balancedAt = now
	}
	if out.leadersWait { // the next full plan discards the backlog, so it must choose them again
		c.leadersDue = true
	}
	if out.survey != nil && !out.failed {
		c.survey = out.survey
		c.full.reviewAt = now.Add(time.Duration(out.survey.shards) * reviewPerShard)
		c.incremental.again = true // it watches for brokers that become eligible
	}
}

func (c *controller) beginIncrementalPlan(ctx context.Context, now time.Time, state *metadata.State) {
	view, awaitsEligible := c.view(now, state)
	last := c.survey
	c.survey = nil
	c.incremental.begin(c, func() planOutcome {
		began := time.Now()
		p := incrementalPlan(state, view, last)
		out := planOutcome{state: state, next: idle, nextFull: p.next, took: time.Since(began), survey: p.survey}
		c.publish("incremental", p)
		if awaitsEligible && len(state.Brokers()) > 1 {
			out.next = time.Second
		}
		return c.carryOut(ctx, p, out)
	})
}

func (c *controller) endIncrementalPlan(now time.Time, out planOutcome) {
	c.incremental.end(now, out)
	if earliest := now.Add(incrementalPause); c.incremental.restUntil.Before(earliest) {
		c.incremental.restUntil = earliest
	}
	if out.survey == nil || out.failed { // after a failure, the backlog lacks copies that have not begun
		c.full.again = true
		return
	}
	c.survey = out.survey
	if due := now.Add(out.nextFull); due.Before(c.full.next) {
		c.full.next = due
	}
}

// publish makes a plan's findings visible in the status and the log.
func (c *controller) publish(kind string, p planned) {
	if p.outlook != nil {
		c.outlook.Store(p.outlook)
	}
	if p.aborts > 0 {
		c.cfg.Logger.Warn("aborting unfinished copies, because they would fill their disks", "replicas", p.aborts)
	}
	if p.examined > 0 {
		c.cfg.Logger.Debug("examined shards for a plan", "kind", kind, "shards", p.examined, "commands", len(p.commands))
	}
}

// view returns what a plan needs besides the state. Any goroutine may call it. awaitsEligible reports whether a broker
// may become eligible for leaderships although the state does not change.
func (c *controller) view(now time.Time, state *metadata.State) (view planView, awaitsEligible bool) {
	view = planView{
		nowMs: c.control.Clock.ClusterMs(), replaceAfter: c.cfg.ReplaceAfter, holds: c.cfg.Holds,
		inRaft:   c.inRaft(),
		eligible: make(map[string]bool), health: make(map[string]link.Health), away: make(map[string]time.Duration),
		highWater: c.cfg.HighWater, autoBalance: c.cfg.AutoBalance,
	}
	view.startedMs = view.nowMs - now.Sub(c.cfg.started).Milliseconds()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, b := range state.Brokers() {
		view.health[b.NodeId] = c.detector.healthOf(b.NodeId)
		view.eligible[b.NodeId] = c.detector.eligibleForLeaderships(b.NodeId, now)
		view.away[b.NodeId] = c.detector.away(b.NodeId, now)
		if b.State == pb.BrokerState_BROKER_STATE_LIVE && !view.eligible[b.NodeId] {
			awaitsEligible = true
		}
	}
	c.rebalance.follow(state)
	view.rebalance, view.avoided = c.rebalance, c.avoided
	view.disks, view.awaitsDisks = c.disks.current(now, state, view.nowMs)
	return view, awaitsEligible
}

// carryOut proposes a plan's commands one after the other. It returns out, and sets
// failed if a command failed.
func (c *controller) carryOut(ctx context.Context, p planned, out planOutcome) planOutcome {
	for _, cmd := range p.commands {
		err := c.proposePlanned(ctx, cmd)
		if err == nil {
			continue
		}
		out.failed = true
		if ctx.Err() == nil {
			c.cfg.Logger.Warn("could not make a planned change yet; the controller tries again", "change", metadata.CommandName(cmd), "error", err)
		}
		switch stream.KindOf(err) {
		case stream.NotLeader, stream.Unavailable, stream.Timeout:
			return out // the other commands would fail too
		}
	}
	return out
}

// proposePlanned proposes a command. It returns nil if the metadata refuses the command
// because the state has changed since the plan: the next plan uses the new state.
func (c *controller) proposePlanned(ctx context.Context, cmd *pb.Command) error {
	ctx, cancel := context.WithTimeout(ctx, link.ProposeTimeout)
	defer cancel()
	result, err := c.control.Here.Propose(ctx, cmd)
	if err != nil {
		return err
	}
	switch kind := stream.Kind(result.Error); kind {
	case 0, stream.WrongState, stream.NotFound, stream.Stale:
		return nil
	default:
		return stream.Errorf(kind, "broker.controller", "%s", result.Detail)
	}
}
