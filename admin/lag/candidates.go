package lag

import (
	"context"
	"fmt"
	"slices"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// Streams that were created in the same second fit the same checkpoints. Only their records tell them apart.

// These limit the questions for one application.
const maxCandidates, samplesPerCandidate = 256, 4

const nameTheStream = ": name the stream with --stream, or in the table's tag " + StreamTag

// chooseAmong sets a.stream if one stream is left, and otherwise a.problem.
func (a *application) chooseAmong(m *metadata.View, fitting []string) {
	switch len(fitting) {
	case 0:
		a.problem = "its checkpoints match no existing stream: if its stream was deleted, delete the table"
	case 1:
		a.stream, a.inferred, a.candidates, a.problem = m.StreamByName(fitting[0]), true, nil, ""
	default:
		a.candidates = fitting
		a.problem = fmt.Sprintf("its checkpoints match both %s and %s%s", fitting[0], fitting[1], nameTheStream)
	}
}

// narrowCandidates drops each candidate that lacks the record of a checkpoint. If all lack one, it drops none.
func (c Cluster) narrowCandidates(ctx context.Context, a *application) {
	if len(a.candidates) < 2 || len(a.candidates) > maxCandidates {
		return
	}
	samples := slices.DeleteFunc(slices.Clone(a.leases), func(l shardLease) bool { return l.sequence.Counter == 0 })
	samples = samples[:min(len(samples), samplesPerCandidate)]
	questions := make(probes)
	for _, name := range a.candidates {
		for _, l := range samples {
			if sh := c.Meta.StreamByName(name).Shard(l.shard); metadata.IsListed(sh) && !l.isOfACopy(sh) && !l.isLost(sh) {
				questions.of(sh).query.Offsets = []uint64{l.sequence.Counter - 1}
			}
		}
	}
	c.ask(ctx, questions, "")
	left := slices.DeleteFunc(slices.Clone(a.candidates), func(name string) bool {
		return slices.ContainsFunc(samples, func(l shardLease) bool {
			p := questions[c.Meta.StreamByName(name).Shard(l.shard)]
			return p != nil && lacksRecord(p.answer, l)
		})
	})
	if len(left) > 0 {
		a.chooseAmong(c.Meta, left)
	}
}

// lacksRecord reports whether a shard certainly has never had the record of a lease's checkpoint.
func lacksRecord(shard *pb.ShardProgress, l shardLease) bool {
	offset := l.sequence.Counter - 1
	switch {
	case shard.Problem != "":
		return false
	case offset >= shard.HighWatermark:
		return true
	case offset < shard.Start || l.sequence.Behind: // a continuation number has no arrival time
		return false
	}
	arrival := shard.Readers[0].ArrivalMs / 1000
	return arrival > l.sequence.Arrival || arrival < l.sequence.Arrival && !shard.Readers[0].Estimated
}
