package tail

import (
	"cmp"
	"slices"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file decides what one poll of a tail reads. A shard is placed once the poll knows its next offset, and its share is
// the number of records that the poll takes from it. A live tail that falls too far behind skips records.

// A live tail starts with at most latestRecords records, from the most recently written shards.
const (
	latestRecords = 200
	latestShards  = 50
)

func (p *poll) filter(keep func(*shard) bool) []*shard {
	return slices.DeleteFunc(slices.Clone(p.shards), func(s *shard) bool { return !keep(s) })
}

// findEnds gets the high watermarks of all unfinished shards, and places shards without a position.
func (p *poll) findEnds() {
	for _, s := range p.shards {
		if s.State == pb.ShardState_SHARD_STATE_EXPIRED && s.placed && s.next < s.FinalOffset {
			p.answer.Expired += s.FinalOffset - s.next
			s.next = s.FinalOffset
		}
	}
	p.findEndsOf(p.filter(func(s *shard) bool {
		_, mayBeLost := p.witnessOf(s)
		return metadata.IsListed(s.Shard) && (!s.isFinished() || mayBeLost)
	}))
}

// findEndsOf asks the shards' leaders. It also asks about the records by which it detects a recovery (witnessOf).
func (p *poll) findEndsOf(shards []*shard) {
	answers := p.askLeaders(shards, func(s *shard, q *pb.ProgressQuery) {
		if !s.placed {
			q.FromMs = p.cursor.fromMs
		} else if witness, isNeeded := p.witnessOf(s); isNeeded {
			q.Offsets = []uint64{witness}
		}
	})
	p.rewindLost(shards, answers)
	for _, s := range shards {
		a := answers[s.Shard]
		if s.unchecked {
			s.problem = "No leader is ready."
			continue
		}
		if !s.placed {
			p.cost += searchCost
		} else if a.Start > s.next {
			p.answer.Expired += a.Start - s.next
		}
		s.placed = true
		s.next = max(s.next, a.Start)
		s.high = a.HighWatermark
	}
}

// startAtLatest moves a new live tail from the oldest records to the latest records.
func (p *poll) startAtLatest() {
	p.answer.Expired = 0
	for _, s := range p.filter(func(s *shard) bool { return s.problem != "" }) {
		s.placed = s.isClosed()
		if s.placed {
			s.next = s.FinalOffset // an old shard must not block its children
		}
	}
	shards := p.filter(func(s *shard) bool { return s.backlog() > 0 })
	if len(shards) > latestShards {
		p.cost += searchCost * len(shards)
		answers := p.askLeaders(shards, func(s *shard, q *pb.ProgressQuery) { q.Offsets = []uint64{s.high - 1} })
		lastArrival := func(s *shard) int64 {
			if readers := answers[s.Shard].Readers; len(readers) > 0 {
				return readers[0].ArrivalMs
			}
			return 0
		}
		slices.SortFunc(shards, func(x, y *shard) int { return cmp.Compare(lastArrival(y), lastArrival(x)) })
		for _, s := range shards[latestShards:] {
			s.next = s.high
		}
		shards = shards[:latestShards]
	}
	// Short shards come first, and leave the rest of their share to longer shards.
	slices.SortFunc(shards, func(x, y *shard) int { return cmp.Compare(x.backlog(), y.backlog()) })
	left := uint64(latestRecords)
	for i, s := range shards {
		s.next = s.high - min(s.backlog(), left/uint64(len(shards)-i))
		left -= s.backlog()
	}
}

// plan returns the shards to read, and sets their shares. The order is round-robin, starting at the shard cursor.turn.
//
// The pace is the number of records that one poll can return. If a live tail's backlog exceeds maxPollsBehind times the pace,
// each shard skips ahead to the last records of its share. A shard whose ancestor is unreadable always waits.
func (p *poll) plan() []*shard {
	blocked := stream.Waiting(p.shards, func(s *shard) bool { return s.problem != "" && !s.isFinished() })
	isReady := func(s *shard) bool { return s.backlog() > 0 && !blocked[s.Number] }
	ready := p.filter(isReady)
	backlog := backlogOf(ready)
	pace := cmp.Or(p.cursor.pace, maxRecords)
	limit := uint64(maxRecords)
	skip := !p.cursor.replay && backlog > maxPollsBehind*pace
	if skip {
		limit = pace
	} else if backlog > pace || len(ready) > maxShards {
		// Parents may not finish in this poll, and collect would then drop their children's records.
		blocked = stream.Waiting(p.shards, func(s *shard) bool { return !s.isFinished() })
		ready = p.filter(isReady)
	}
	first := max(0, slices.IndexFunc(ready, func(s *shard) bool { return uint64(s.Number) >= p.cursor.turn }))
	inTurn := slices.Concat(ready[first:], ready[:first])
	chosen := inTurn[:min(len(ready), maxShards, int(limit))]
	setShares(chosen, limit)
	if skip {
		for _, s := range ready {
			p.answer.Skipped += s.backlog() - s.share
			s.next = s.high - s.share
		}
	}
	return chosen
}

// setShares gives each shard one record, and divides the rest of limit in proportion to the
// backlogs. Busy and quiet shards then advance through time at about the same speed.
func setShares(shards []*shard, limit uint64) {
	total := backlogOf(shards)
	for _, s := range shards {
		s.share = s.backlog()
		if total > limit {
			s.share = 1 + s.backlog()*(limit-uint64(len(shards)))/total
		}
	}
}

func backlogOf(shards []*shard) (total uint64) {
	for _, s := range shards {
		total += s.backlog()
	}
	return total
}
