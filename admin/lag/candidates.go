package lag

import (
	"context"
	"fmt"
	"slices"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// A lease table does not name the stream that its application reads, so the stream is inferred from the checkpoints. Their
// sequence numbers contain the second at which the shard was created. Each stream with such shards is a candidate. If several
// streams were created in the same second, only their records tell the candidates apart.

// These limit the queries for one application.
const (
	maxCandidates       = 256
	samplesPerCandidate = 4
)

const nameTheStream = ": name the stream with --stream, or in the table's tag " + StreamTag

// chooseAmong sets a.stream if there is exactly one candidate, and otherwise a.problem.
func (a *application) chooseAmong(m *metadata.View, candidates []string) {
	switch len(candidates) {
	case 0:
		a.problem = "its checkpoints match no existing stream: if its stream was deleted, delete the table"
	case 1:
		a.stream, a.inferred = m.StreamByName(candidates[0]), true
		a.candidates, a.problem = nil, ""
	default:
		a.candidates = candidates
		a.problem = fmt.Sprintf("its checkpoints match both %s and %s%s", candidates[0], candidates[1], nameTheStream)
	}
}

// narrowCandidates drops each candidate stream that lacks the record of a sampled checkpoint. If that would drop all of them, it
// drops none. It does not look for the record of a checkpoint whose counter is no valid offset, because it comes from a mirror's
// source or precedes a recovery.
func (c Cluster) narrowCandidates(ctx context.Context, a *application) {
	if len(a.candidates) < 2 || len(a.candidates) > maxCandidates {
		return
	}
	samples := slices.DeleteFunc(slices.Clone(a.leases), func(l shardLease) bool { return l.sequence.Counter == 0 })
	samples = samples[:min(len(samples), samplesPerCandidate)]

	queries := make(probes)
	for _, name := range a.candidates {
		for _, lease := range samples {
			shard := c.Meta.StreamByName(name).Shard(lease.shard)
			if metadata.IsListed(shard) && !lease.isOfACopy(shard) && !lease.precedesRecovery(shard) {
				queries.of(shard).query.Offsets = []uint64{lease.sequence.Counter - 1}
			}
		}
	}
	c.ask(ctx, queries, "")

	isRuledOut := func(name string) bool {
		return slices.ContainsFunc(samples, func(lease shardLease) bool {
			probe := queries[c.Meta.StreamByName(name).Shard(lease.shard)]
			return probe != nil && lacksRecord(probe.answer, lease)
		})
	}
	remaining := slices.DeleteFunc(slices.Clone(a.candidates), isRuledOut)
	if len(remaining) > 0 {
		a.chooseAmong(c.Meta, remaining)
	}
}

// lacksRecord reports whether a shard has certainly never had the record of a lease's checkpoint.
func lacksRecord(shard *pb.ShardProgress, lease shardLease) bool {
	offset := lease.sequence.Counter - 1
	switch {
	case shard.Problem != "":
		return false
	case offset >= shard.HighWatermark: // the shard is too short
		return true
	case offset < shard.Start: // the record at this offset has expired
		return false
	case lease.sequence.Behind: // a continuation number has no arrival time
		return false
	}
	// A sequence number contains the second at which its record arrived.
	record := shard.Readers[0]
	arrival := record.ArrivalMs / 1000
	if record.Estimated { // the time is only a lower bound
		return arrival > lease.sequence.Arrival
	}
	return arrival != lease.sequence.Arrival
}
