package metadata

import (
	"cmp"
	"slices"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// The controller scales an on-demand stream with lists of splits and merges. It also stores the peaks of
// the stream's load here, so that its successor does not merge shards that are needed once a day or month.

// maxDemandPeaks limits the demand peaks per stream. withPeak drops the oldest.
const maxDemandPeaks = 64

// planList checks and plans the splits and merges that scale an on-demand stream. Each names open shards, and no shard may be
// named twice, so all new shards are direct children. The limits apply only if the number of shards grows, so that a stream above
// a limit can still shrink.
func (s *State) planList(e *entry, c *pb.Reshard) (*reshardPlan, *pb.CommandResult) {
	if !c.GetOnDemand() {
		return nil, refuse(stream.Invalid, "a list of splits and merges is for on-demand streams only")
	}
	open := openPieces(e.shards)
	free := make(map[uint32]*piece, len(open))
	for _, p := range open {
		free[p.number] = p
	}
	// take returns an open shard. It refuses to return the same shard twice.
	take := func(number uint32) (*piece, *pb.CommandResult) {
		if res := e.knows(number); res != nil {
			return nil, res
		}
		if res := e.isOpen(number); res != nil {
			return nil, res
		}
		p := free[number]
		if p == nil {
			return nil, about(number, refuse(stream.Invalid, "%s is named twice", stream.ShardName(number)))
		}
		delete(free, number)
		return p, nil
	}
	r := rescaling{next: NextNumber(e.shards)}
	for _, number := range c.GetSplits() {
		p, res := take(number)
		if res != nil {
			return nil, res
		}
		if p.keys.Start == p.keys.End {
			refusal := refuse(stream.Invalid, "%s has a single hash key", stream.ShardName(number))
			return nil, about(number, because(pb.Refusal_REFUSAL_SPLIT_POINT, refusal))
		}
		r.split(p)
	}
	for _, pair := range c.GetMerges() {
		low, res := take(pair.GetLow())
		if res != nil {
			return nil, res
		}
		high, res := take(pair.GetHigh())
		if res != nil {
			return nil, res
		}
		if !adjacent(low, high) {
			return nil, notAdjacent(low, high)
		}
		r.merge(low, high)
	}
	more := len(c.GetSplits()) - len(c.GetMerges())
	if total := len(open) + more; more > 0 && total > maxShards {
		refusal := refuse(stream.LimitExceeded, "%d shards exceed the limit of %d", total, maxShards)
		return nil, figures(because(pb.Refusal_REFUSAL_ABOVE_MAXIMUM, refusal), uint64(len(open)), maxShards)
	}
	if more > 0 {
		if res := s.checkShardQuota(uint64(more)); res != nil {
			return nil, res
		}
	}
	plan := &reshardPlan{made: r.made}
	for _, p := range open {
		if p.intermediate { // a split or a merge has consumed it
			plan.parents = append(plan.parents, p.number)
		}
	}
	return plan, nil
}

// noteDemand records demand peaks of on-demand streams. It ignores streams that were deleted or are
// no longer in on-demand mode.
func (d *draft) noteDemand(c *pb.NoteDemand) *pb.CommandResult {
	for _, note := range c.GetNotes() {
		s := d.Stream(note.GetStreamId())
		isOnDemand := s.GetMode() == pb.StreamMode_STREAM_MODE_ON_DEMAND
		if !isOnDemand || s.GetStatus() == pb.StreamStatus_STREAM_STATUS_DELETING || note.GetPeak() == nil {
			continue
		}
		d.editStream(s.GetId()).DemandPeaks = withPeak(s.GetDemandPeaks(), note.GetPeak(), note.GetForgetBeforeMs())
	}
	return &pb.CommandResult{}
}

// withPeak returns a copy of old with peak added, and without the peaks before
// forgetBeforeMs. If two peaks have the same start, it keeps the higher values.
func withPeak(old []*pb.DemandPeak, peak *pb.DemandPeak, forgetBeforeMs int64) []*pb.DemandPeak {
	kept := make([]*pb.DemandPeak, 0, len(old)+1)
	for _, p := range old {
		switch {
		case p.GetFromMs() == peak.GetFromMs():
			peak = &pb.DemandPeak{
				FromMs: peak.GetFromMs(), Demand: max(p.GetDemand(), peak.GetDemand()), Shards: max(p.GetShards(), peak.GetShards()),
			}
		case p.GetFromMs() >= forgetBeforeMs:
			kept = append(kept, p)
		}
	}
	kept = append(kept, peak)
	slices.SortFunc(kept, func(a, b *pb.DemandPeak) int { return cmp.Compare(a.GetFromMs(), b.GetFromMs()) })
	return kept[max(0, len(kept)-maxDemandPeaks):]
}
