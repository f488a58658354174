package records

import (
	"context"
	"slices"
	"time"

	"shardstream/gateway/api/operation"
	"shardstream/internal/parallel"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file prevents duplicates on AUTO streams, where an SDK's retry cannot compute which shards the earlier attempts chose. So
// the retry queries the stream: it asks every shard for the call's records, and sends only the records that no shard has.
//
// With its question, the retry takes over the call at the shard. The leader then refuses earlier attempts that are still on their
// way, so its response stays true. A leader keeps takeovers only in memory. So an earlier attempt can still be stored as a
// duplicate if it arrives after the retry and after a change of the leader.

// dedupQuery is what a retry knows about the other attempts of its call.
//
// Each open shard, and each closed shard that may remember the call, starts in pending. It leaves when it responds, and
// joins taken if it has a batch of the call. The put sends nothing while a shard is pending. When the stream's metadata
// changes, the shards are pending again, except for closed shards that have responded (put.asked). If a leader reports
// that another attempt has taken over the call, the put is overtaken and stops.
type dedupQuery struct {
	needed  bool
	of      *metadata.Stream // the version of the stream that pending refers to
	pending []*pb.Shard      // the shards that have not answered
	taken   []uint32         // the shards that have a batch of the call
}

const (
	// dedupQueryWidth is how many shards a dedup query asks at a time.
	dedupQueryWidth = 16
	// refreshWait is how long a retry waits for up-to-date metadata.
	refreshWait = time.Second
)

// needsDedupQuery reports whether a retry may build other batches than the earlier attempts did. That
// happens if no key routes the records, or if an injected fault begins or ends between the attempts.
func needsDedupQuery(c *operation.Call, v *metadata.Stream) bool {
	wasAutoRecently := v.AutoEndedMs != 0 && v.AutoEndedMs >= forgotten(c)
	return v.AutoDistribution || wasAutoRecently || c.Config.Faults.IsRecent(v.Name)
}

// mayRemember reports whether a closed shard may remember a batch or a takeover. The shards between
// the parents and the children of a reshard have no replicas to ask.
func mayRemember(c *operation.Call, v *metadata.Stream, s *pb.Shard) bool {
	return s.FinalOffset > 0 || (s.Leader != 0 && needsDedupQuery(c, v))
}

// refresh updates the cached metadata for a retry, because the first attempt's gateway may have
// learned earlier that the stream is AUTO. It ignores a failure, because puts must work without raft.
func refresh(c *operation.Call) {
	ctx, cancel := context.WithTimeout(c.Context(), refreshWait)
	defer cancel()
	_, _ = c.Metacache.Linearizable(ctx)
}

// place prepares a round of store. It returns 0 if the records have their hash keys and may be sent.
// Otherwise it returns the reason to wait.
func (p *put) place(c *operation.Call, m *metadata.View, v *metadata.Stream, account string) (again stream.Kind) {
	switch {
	case p.dedupQuery.needed:
		again = p.askAll(c, m, v)
	case p.auto && !p.placed && p.request != c.ID: // the request id comes from the signature
		again = p.takeOverSignature(c, m, v)
	}
	if again != 0 || p.placed || p.overtaken {
		return again
	}
	p.placed = true
	if p.auto {
		p.spread(c, m, v)
	}
	if len(p.dedupQuery.taken) > 0 {
		p.refuseTaken(v, account)
	}
	return 0
}

// refuseTaken fails the records that must go to a shard that has a batch of the call. A leader
// remembers one batch per call, so a second batch would hide the first from the next retry.
func (p *put) refuseTaken(v *metadata.Stream, account string) {
	for i := range p.records {
		if to := v.Route(p.records[i].hash); !p.records[i].done && to != nil && slices.Contains(p.dedupQuery.taken, to.Shard.Number) {
			p.fail(i, stream.Throttled, operation.Subject{Name: v.Name, Account: account, Shard: stream.ShardName(to.Shard.Number)})
		}
	}
}

// askAll takes over the call at all open and recently closed shards, and marks the records that they have
// as stored. It returns 0 if all shards have answered, or if no record is left.
func (p *put) askAll(c *operation.Call, m *metadata.View, v *metadata.Stream) (again stream.Kind) {
	if p.dedupQuery.of != v { // new leaders and new shards lack the takeover
		since := forgotten(c)
		p.dedupQuery.of, p.dedupQuery.pending = v, nil
		for _, r := range v.Routes {
			p.dedupQuery.pending = append(p.dedupQuery.pending, r.Shard)
		}
		for _, s := range v.Shards {
			if s.State == pb.ShardState_SHARD_STATE_CLOSED && s.ClosedMs >= since && mayRemember(c, v, s) && !slices.Contains(p.asked, s.Number) {
				p.dedupQuery.pending = append(p.dedupQuery.pending, s)
			}
		}
	}
	shards := p.dedupQuery.pending
	answers, kinds := make([]*pb.FindRepeatResponse, len(shards)), make([]stream.Kind, len(shards))
	parallel.Each(shards, dedupQueryWidth, func(i int, s *pb.Shard) {
		answers[i], kinds[i] = findRepeat(c, m, v, p.takeover(c, s, p.invocation))
	})
	p.dedupQuery.pending = nil
	for i, s := range shards {
		switch {
		case kinds[i] == stream.AlreadyExists:
			p.overtaken = true
		case kinds[i] != 0:
			again, p.dedupQuery.pending = longer(again, kinds[i]), append(p.dedupQuery.pending, s)
		case answers[i] != nil:
			p.found(c.Metrics.OfStream(v.Name), s, answers[i])
			p.dedupQuery.taken = append(p.dedupQuery.taken, s.Number)
		}
		if kinds[i] == 0 && s.State == pb.ShardState_SHARD_STATE_CLOSED {
			p.asked = append(p.asked, s.Number)
		}
	}
	if p.stored+p.failed == len(p.records) {
		return 0
	}
	return again
}

// takeOverSignature keeps a replay of a signed first attempt from being stored in other shards. All copies of the request have
// the same request id. They take over that id at the shard to which it hashes, and only the first copy succeeds.
func (p *put) takeOverSignature(c *operation.Call, m *metadata.View, v *metadata.Stream) stream.Kind {
	to := v.Route(stream.HashPartitionKey(p.request[:]))
	if to == nil || to.Node == "" {
		return 0 // the other shards must continue to take records
	}
	_, kind := findRepeat(c, m, v, p.takeover(c, to.Shard, p.request))
	p.overtaken = kind == stream.AlreadyExists
	return kind
}

// takeover returns a request that takes over an id at a shard for this attempt.
func (p *put) takeover(c *operation.Call, s *pb.Shard, id [16]byte) *pb.FindRepeatRequest {
	taker := c.ID
	if p.request != c.ID {
		taker = stream.SignedID(taker) // the leader keeps the takeover while a replay is possible
	}
	return &pb.FindRepeatRequest{
		Shard: &pb.ShardRef{StreamId: s.StreamId, Shard: s.Number}, RequestId: p.request[:], InvocationId: id[:],
		Attempt: uint32(p.attempt), Claimant: taker[:], Closed: s.State == pb.ShardState_SHARD_STATE_CLOSED,
	}
}
