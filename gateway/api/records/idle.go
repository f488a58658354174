package records

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/kinesis/token"
	"shardstream/internal/parallel"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// This file tells a mirror which of its iterators are idle, which means that GetRecords would return nothing new for them
// (kinesis.IdleHeader). That takes one call to each broker instead of one for each shard. After any doubt or failure, an iterator
// counts as not idle. The mirror then calls GetRecords with it, and gets the records or the error there.

const (
	// idleTimeout keeps an unresponsive leader from delaying the shards of other leaders.
	idleTimeout = time.Second
	idleCalls   = 16 // at a time
)

// An idleCandidate is idle unless its shard's leader has got further records.
type idleCandidate struct {
	token.Iterator
	index int // in the question
}

// answerIdle answers for the stream of t, which the caller may read.
func answerIdle(c *operation.Call, t leaders.Target) *kinesis.Error {
	var question kinesis.IdleQuestion
	if json.Unmarshal(c.Body, &question) != nil || len(question.ShardstreamIterators) > kinesis.MaxIdleIterators {
		return kinesis.Errorf(kinesis.CodeInvalidArgument, "ShardstreamIterators must be a JSON list of at most %d iterators.", kinesis.MaxIdleIterators)
	}
	byLeader := make(map[string][]idleCandidate)
	for index, text := range question.ShardstreamIterators {
		i, failure := c.Tokens.OpenIterator(t.Metadata, text)
		if failure == nil && mayBeIdle(c, t, i) {
			leader := metadata.LeaderNode(t.Stream.Shard(i.Shard.Number))
			byLeader[leader] = append(byLeader[leader], idleCandidate{i, index})
		}
	}

	ctx, cancel := context.WithTimeout(c.Context(), idleTimeout)
	defer cancel()
	answer := kinesis.IdleAnswer{ShardstreamIdle: make([]bool, len(question.ShardstreamIterators))}
	parallel.Each(slices.Collect(maps.Keys(byLeader)), idleCalls, func(_ int, leader string) {
		if data, err := c.Leaders.Broker(t.Metadata, leader); err == nil {
			markIdle(ctx, data, byLeader[leader], answer.ShardstreamIdle)
		}
	})
	encoded, _ := json.Marshal(answer) // booleans always encode
	c.Out = append(c.Out[:0], encoded...)
	return nil
}

// mayBeIdle reports whether the metadata knows no reason to call GetRecords with an iterator.
func mayBeIdle(c *operation.Call, authorized leaders.Target, i token.Iterator) bool {
	t := findTarget(authorized.Metadata, i)
	if t.Stream != authorized.Stream || t.Shard.GetState() != pb.ShardState_SHARD_STATE_OPEN {
		return false
	}
	// Only GetRecords issues a new iterator, so the mirror must call it well before this iterator expires.
	needsRenewal := c.Clock.NowMs()-i.IssuedMs() > kinesis.TokenLifetime.Milliseconds()/2
	hasFaults := c.Config.Faults.OfStream(t.Stream.Name) != nil
	return !needsRenewal && !hasFaults && !isRecoveredSince(c, t, i)
}

// markIdle asks a leader about its candidates, and sets their elements of isIdle. A shard must end at the iterator, and have no
// record that is newer than the iterator, because after a rollback new records can reach the same end.
func markIdle(ctx context.Context, data pb.DataClient, candidates []idleCandidate, isIdle []bool) {
	request := &pb.ProgressRequest{}
	for _, i := range candidates {
		shard := &pb.ShardRef{StreamId: uint64(i.Shard.Stream), Shard: i.Shard.Number}
		request.Shards = append(request.Shards, &pb.ProgressQuery{Shard: shard, FromMs: i.IssuedMs() + 1, ByCopyTime: true})
	}
	response, err := data.Progress(ctx, request)
	if err != nil || len(response.Shards) != len(candidates) {
		return
	}
	for n, p := range response.Shards {
		at := uint64(candidates[n].Offset)
		isIdle[candidates[n].index] = p.Problem == "" && p.HighWatermark == at && p.Start == at
	}
}
