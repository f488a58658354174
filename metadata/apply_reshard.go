package metadata

import (
	"math"
	"slices"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A reshard replaces some open shards of a stream, its parents, with new ones, its children. This file checks and plans it,
// and creates the new shards. A piece is a shard in such a plan (reshard_split.go). apply_seal.go has the later steps.

// maxShards limits the open shards that UpdateShardCount or on-demand scaling can give a stream.
const maxShards = 10_000

// reshard starts a reshard by creating the children. The parents keep taking
// records while brokers create the children's replicas.
//
// The result's field current has the number of open shards before the reshard. A plan without new shards succeeds at once.
func (d *draft) reshard(c *pb.Reshard) *pb.CommandResult {
	plan, res := d.planReshard(c)
	if res != nil {
		return res
	}
	e := d.entry(c.GetStreamId())
	counts := e.stream.GetCountChangesMs()
	if c.GetDailyLimit() > 0 && len(plan.made) > 0 {
		if counts, res = d.noteChange(counts, c.GetDailyLimit()); res != nil {
			return res
		}
	}
	current := uint64(len(openPieces(e.shards)))
	if len(plan.made) == 0 {
		d.reshardMirror(c, plan)
		return &pb.CommandResult{StreamId: c.GetStreamId(), Current: current}
	}
	if res := d.checkPlacement(c.GetPlacement(), len(plan.children())); res != nil {
		return res
	}
	s := d.editStream(c.GetStreamId())
	s.CountChangesMs = counts
	e = d.editShards(s.GetId())
	s.Status, s.TransitionAfterMs = pb.StreamStatus_STREAM_STATUS_UPDATING, c.GetTransitionAfterMs()
	s.NextShardNumber += uint32(len(plan.made))
	s.Reshard = &pb.Resharding{Parents: plan.parents, StartedMs: d.now}
	for _, p := range plan.made {
		sh := &pb.Shard{
			StreamId: s.GetId(), Number: p.number, State: pb.ShardState_SHARD_STATE_CREATING, CreatedMs: d.now,
			Range: NewHashRange(p.keys), Parents: p.parents, Version: 1,
		}
		if p.sourceCreatedS != 0 {
			sh.Mirrored, sh.CreatedMs = true, SourceCreatedMs(p.sourceCreatedS)
		}
		if p.intermediate {
			s.Reshard.Passing = append(s.Reshard.Passing, p.number)
		} else {
			d.placeShard(sh, c.GetPlacement()[len(s.Reshard.Children)].GetNodeIds())
			s.Reshard.Children = append(s.Reshard.Children, p.number)
		}
		e.shards = append(e.shards, sh)
	}
	d.recount(e)
	d.reshardMirror(c, plan)
	return &pb.CommandResult{StreamId: s.GetId(), Current: current}
}

// recount updates the numbers of shards that count against the quota. The draft must own e.
func (d *draft) recount(e *entry) {
	d.open -= e.open
	e.open = countOpen(e.stream, e.shards)
	d.open += e.open
}

// ReshardChildren returns how many placements a Reshard needs: one for each new
// shard that will take records. It returns 0 if the command would be refused or
// would change nothing.
func (s *State) ReshardChildren(c *pb.Reshard) int {
	plan, res := s.planReshard(c)
	if res != nil {
		return 0
	}
	return len(plan.children())
}

// reshardPlan lists the shards that a reshard closes and creates.
type reshardPlan struct {
	parents []uint32 // sorted by hash range
	made    []*piece // sorted by number
}

func (p *reshardPlan) children() []*piece {
	return slices.DeleteFunc(slices.Clone(p.made), func(p *piece) bool { return p.intermediate })
}

// planReshard checks and plans a reshard. The checks run in AWS's order: state,
// shards, limits, arguments.
func (s *State) planReshard(c *pb.Reshard) (*reshardPlan, *pb.CommandResult) {
	e := s.entry(c.GetStreamId())
	switch {
	case e == nil:
		return nil, refuse(stream.NotFound, "no stream %d", c.GetStreamId())
	case e.stream.GetStatus() != pb.StreamStatus_STREAM_STATUS_ACTIVE:
		return nil, wrongState(e.stream)
	case isForMirror(c): // in any mode
	case c.GetOnDemand() && e.stream.GetMode() != pb.StreamMode_STREAM_MODE_ON_DEMAND:
		return nil, wrongState(e.stream) // the mode changed after the controller planned this reshard
	case !c.GetOnDemand() && e.stream.GetMode() == pb.StreamMode_STREAM_MODE_ON_DEMAND:
		return nil, because(pb.Refusal_REFUSAL_ON_DEMAND, refuse(stream.Invalid, "stream %q is in on-demand mode", e.stream.GetName()))
	}
	var plan *reshardPlan
	var res *pb.CommandResult
	switch c.GetKind() {
	case pb.ReshardKind_RESHARD_KIND_SPLIT:
		plan, res = s.planSplit(e, c)
	case pb.ReshardKind_RESHARD_KIND_MERGE:
		plan, res = s.planMerge(e, c)
	case pb.ReshardKind_RESHARD_KIND_COUNT:
		plan, res = s.planCount(e, c)
	case pb.ReshardKind_RESHARD_KIND_LIST:
		plan, res = s.planList(e, c)
	case pb.ReshardKind_RESHARD_KIND_MIRROR:
		plan, res = s.planMirror(e, c)
	case pb.ReshardKind_RESHARD_KIND_PROMOTE:
		plan, res = planPromotion(e)
	default:
		return nil, refuse(stream.Invalid, "unknown reshard kind %d", c.GetKind())
	}
	if res != nil {
		return nil, res
	}
	if res := s.checkTenant(e.stream.GetName(), 0, len(plan.children())-len(plan.parents)); res != nil {
		return nil, res
	}
	if next := int(NextNumber(e.shards)); len(plan.made) > math.MaxInt32-next { // shard numbers must fit in an int32
		return nil, refuse(stream.LimitExceeded, "stream %q has run out of shard numbers after %d shards", e.stream.GetName(), next)
	}
	return plan, nil
}

func (s *State) planSplit(e *entry, c *pb.Reshard) (*reshardPlan, *pb.CommandResult) {
	if res := e.knows(c.GetShard()); res != nil {
		return nil, res
	}
	if res := s.checkShardQuota(1); res != nil {
		return nil, res
	}
	p := pieceOf(e.shard(c.GetShard()))
	at := stream.HashKey{Hi: c.GetSplitAtHi(), Lo: c.GetSplitAtLo()}
	// As on AWS, each child must get at least two hash keys, so Start+1 < at < End. The first test covers a range so small that
	// Start+1 could wrap around.
	if p.keys.End.Sub(p.keys.Start).Less(stream.HashKey{Lo: 2}) || !p.keys.Start.Next().Less(at) || !at.Less(p.keys.End) {
		return nil, about(c.GetShard(), because(pb.Refusal_REFUSAL_SPLIT_POINT,
			refuse(stream.Invalid, "%s can't be split at %v: its keys are %v to %v", stream.ShardName(p.number), at, p.keys.Start, p.keys.End)))
	}
	if res := e.isOpen(c.GetShard()); res != nil {
		return nil, res
	}
	r := rescaling{next: NextNumber(e.shards)}
	r.splitAt(p, at)
	return &reshardPlan{parents: []uint32{p.number}, made: r.made}, nil
}

func (s *State) planMerge(e *entry, c *pb.Reshard) (*reshardPlan, *pb.CommandResult) {
	numbers := []uint32{c.GetShard(), c.GetAdjacentShard()}
	for _, n := range numbers {
		if res := e.knows(n); res != nil {
			return nil, res
		}
	}
	for _, n := range numbers {
		if res := e.isOpen(n); res != nil {
			return nil, res
		}
	}
	low, high := pieceOf(e.shard(numbers[0])), pieceOf(e.shard(numbers[1]))
	if !adjacent(low, high) {
		return nil, notAdjacent(low, high)
	}
	r := rescaling{next: NextNumber(e.shards)}
	r.merge(low, high)
	return &reshardPlan{parents: numbers, made: r.made}, nil
}

func adjacent(low, high *piece) bool {
	return low.keys.End != stream.MaxHashKey && low.keys.End.Next() == high.keys.Start
}

func notAdjacent(low, high *piece) *pb.CommandResult {
	return because(pb.Refusal_REFUSAL_NOT_ADJACENT,
		refuse(stream.Invalid, "%s does not begin where %s ends", stream.ShardName(high.number), stream.ShardName(low.number)))
}

// planCount checks and plans an UpdateShardCount. As on AWS, the target must be between half and twice the number of open shards.
// Only commands in old Raft logs lack EqualRanges.
func (s *State) planCount(e *entry, c *pb.Reshard) (*reshardPlan, *pb.CommandResult) {
	open := openPieces(e.shards)
	current, target := uint64(len(open)), uint64(c.GetTargetCount())
	switch {
	case target == 0:
		return nil, refuse(stream.Invalid, "a stream needs at least one shard")
	case target == current && (!c.GetEqualRanges() || areEqual(open)):
		return &reshardPlan{}, nil
	case target > 2*current:
		return nil, figures(because(pb.Refusal_REFUSAL_ABOVE_DOUBLE,
			refuse(stream.LimitExceeded, "%d shards are more than twice the current %d", target, current)), current, 2*current)
	case 2*target < current:
		return nil, figures(because(pb.Refusal_REFUSAL_BELOW_HALF,
			refuse(stream.LimitExceeded, "%d shards are less than half of %d", target, current)), current, (current+1)/2)
	case target > maxShards:
		return nil, figures(because(pb.Refusal_REFUSAL_ABOVE_MAXIMUM,
			refuse(stream.LimitExceeded, "%d shards exceed the limit of %d", target, maxShards)), current, maxShards)
	}
	if target > current {
		// Scaling up may split every shard, so the quota must allow twice the current
		// count. Other targets need no quota, so that an account at its limit can shrink.
		if res := s.checkShardQuota(current); res != nil {
			return nil, res
		}
		for _, p := range open {
			if p.keys.Start == p.keys.End && !c.GetEqualRanges() {
				return nil, about(p.number, because(pb.Refusal_REFUSAL_SPLIT_POINT,
					refuse(stream.Invalid, "%s has a single hash key", stream.ShardName(p.number))))
			}
		}
	}
	scale := rescale
	if c.GetEqualRanges() {
		scale = equalize
	}
	plan := &reshardPlan{made: scale(open, NextNumber(e.shards), int(target))}
	for _, p := range open {
		if p.intermediate {
			plan.parents = append(plan.parents, p.number)
		}
	}
	return plan, nil
}

// knows refuses a shard that the stream never had or that has expired.
func (e *entry) knows(number uint32) *pb.CommandResult {
	if sh := e.shard(number); sh != nil && sh.GetState() != pb.ShardState_SHARD_STATE_EXPIRED {
		return nil
	}
	res := refuse(stream.NotFound, "stream %q has no shard %s", e.stream.GetName(), stream.ShardName(number))
	res.StreamId = e.stream.GetId()
	return about(number, because(pb.Refusal_REFUSAL_SHARD_UNKNOWN, res))
}

func (e *entry) isOpen(number uint32) *pb.CommandResult {
	if e.shard(number).GetState() == pb.ShardState_SHARD_STATE_OPEN {
		return nil
	}
	return about(number, because(pb.Refusal_REFUSAL_SHARD_NOT_OPEN,
		refuse(stream.Invalid, "%s has been split or merged already", stream.ShardName(number))))
}

// checkShardQuota refuses additional shards that would exceed the account's quota. A quota of 0
// means no limit.
func (s *State) checkShardQuota(more uint64) *pb.CommandResult {
	limit := uint64(s.cluster.GetLimits().GetShards())
	if limit == 0 || uint64(s.open)+more <= limit {
		return nil
	}
	res := figures(refuse(stream.LimitExceeded, "%d open shards and %d more exceed the limit of %d", s.open, more, limit), uint64(s.open), limit)
	res.Additional = more
	return because(pb.Refusal_REFUSAL_SHARD_QUOTA, res)
}

// because adds the precise reason to a refusal, from which a gateway chooses the API's error.
func because(why pb.Refusal, res *pb.CommandResult) *pb.CommandResult {
	res.Refusal = why
	return res
}

// about adds the number of the shard that a refusal concerns.
func about(shard uint32, res *pb.CommandResult) *pb.CommandResult {
	res.Shard = shard
	return res
}
