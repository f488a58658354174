package tail

import (
	"context"

	"shardstream/gateway/api/records"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// A disk that returns to an earlier state, as from a snapshot, gives used offsets to new records. Unlike a recovery, that
// leaves no trace in the metadata. So the tail checks a witness, a stored record whose arrival time can show that a position
// is older than the records before it. The check is that of a shard iterator, but a tail moves back where a client is refused.

func (p *poll) checkpointOf(s *shard) metadata.Checkpoint {
	return metadata.CheckpointOfIterator(s.Shard, s.next, s.validMs).BeforeRestart(p.view, s.Shard)
}

// witnessOf returns the offset of the record that can refute a shard's position. A tail that polls without a pause needs
// none, because no record is new enough.
func (p *poll) witnessOf(s *shard) (offset uint64, isNeeded bool) {
	offset, isNeeded = p.checkpointOf(s).Witness(s.Shard)
	return offset, isNeeded && s.validMs != 0 && p.checkpointOf(s).Precedes(p.call.Clock.NowMs())
}

// rewindLost moves each lost position back to the first record that has arrived since it was valid. It marks the shards for
// which it lacks a response as unchecked.
func (p *poll) rewindLost(shards []*shard, responses map[*pb.Shard]*pb.ShardProgress) {
	lost := p.findLost(shards, responses)
	p.cost += searchCost * len(lost)
	starts := p.askLeaders(lost, func(s *shard, q *pb.ProgressQuery) { q.FromMs = s.validMs })
	for _, s := range lost {
		start := starts[s.Shard]
		s.unchecked = start.Problem != ""
		if !s.unchecked {
			s.next = min(s.next, start.Start)
			s.era = Era(metadata.Era(s.Shard) + 1) // the metadata may have been rolled back too
		}
	}
}

// findLost returns the shards whose position refers to records that a disk rollback has lost. A suspicion from the leader's
// response counts only once records.ConfirmLost has confirmed it.
func (p *poll) findLost(shards []*shard, responses map[*pb.Shard]*pb.ShardProgress) (lost []*shard) {
	ctx, cancel := context.WithTimeout(p.call.Context(), leaderWait)
	defer cancel()
	for _, s := range shards {
		evidence := metadata.Evidence{Shard: responses[s.Shard]}
		s.unchecked = evidence.Shard.Problem != ""
		if s.unchecked || s.validMs == 0 {
			continue
		}
		if readers := evidence.Shard.Readers; len(readers) > 0 {
			evidence.Witness = readers[0]
		}
		if !p.checkpointOf(s).IsLost(p.view, s.Shard, evidence, p.call.Clock.LatestMs()) {
			continue
		}
		isLost, err := records.ConfirmLost(ctx, p.call, s.Shard, p.checkpointOf(s), evidence)
		s.unchecked = err != nil
		if isLost {
			lost = append(lost, s)
		}
	}
	return lost
}
