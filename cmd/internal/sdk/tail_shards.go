package sdk

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws/middleware"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/internal/values"
	"shardstream/stream"
)

// tailShard is a shard's part in a tail.
type tailShard struct {
	types.Shard          // has no SequenceNumberRange if only a parent has described it
	index       uint32   // in Tail.lineage
	parents     []uint32 // their indexes, without those that have expired
	children    []*tailShard
	// descends means that the shard is the one of the tail's sequence number, or comes from it.
	descends bool
	isNew    bool // the tail's first listing lacks it
	// wanted means that the user's selection includes the shard. from is where its reader starts. started means that it has a
	// reader already, or needs none.
	wanted   bool
	from     values.StreamPosition
	started  bool
	ended    bool         // all its wanted records are read
	passed   bool         // neither it nor an ancestor has wanted records left
	progress readProgress // at the shard's end
}

// isClosed reports whether a listing has shown the shard as closed.
func (s *tailShard) isClosed() bool {
	return s.SequenceNumberRange != nil && s.SequenceNumberRange.EndingSequenceNumber != nil
}

// open lists the shards and selects those to read. It returns all shards, parents before their children.
func (t *Tail) open(ctx context.Context) ([]*tailShard, error) {
	listed, skew, err := t.list(ctx)
	if ErrorCode(err) == "ResourceNotFoundException" {
		return nil, fmt.Errorf("no stream %s at %s", t.Stream, t.Endpoint)
	} else if err != nil {
		return nil, PlainError(err)
	}
	t.skew = skew
	t.learnLocked(listed)
	if id := t.sequenceShard(); id != "" && t.shards[id] == nil {
		return nil, fmt.Errorf("the sequence number is of %s, which stream %s does not have: the record has expired, or is of another stream", id, t.Stream)
	}
	for _, number := range t.Shards {
		switch id := stream.ShardName(number); {
		case t.shards[id] == nil:
			return nil, fmt.Errorf("stream %s has no %s: 'shardstream stream describe %[1]s' lists its shards", t.Stream, id)
		case !t.shards[id].wanted:
			return nil, fmt.Errorf("the sequence number is of %s, not of %s: leave out --shard", t.sequenceShard(), id)
		}
	}
	return t.lineage, t.checkEnd(ctx)
}

// list returns the shards, and how far the endpoint's clock is at least ahead of ours.
func (t *Tail) list(ctx context.Context) (shards []types.Shard, skew time.Duration, err error) {
	in := &kinesis.ListShardsInput{StreamName: &t.Stream}
	for {
		out, err := t.Client.ListShards(ctx, in, FewAttempts)
		if err != nil {
			return nil, 0, err
		}
		if date, ok := middleware.GetServerTime(out.ResultMetadata); ok {
			skew = time.Until(date)
		}
		shards = append(shards, out.Shards...)
		if out.NextToken == nil {
			return shards, skew, nil
		}
		in = &kinesis.ListShardsInput{NextToken: out.NextToken}
	}
}

// learnChildren adds the children that the last page of a shard names, and returns the shards that were new. It lists all shards only
// if the page names none, or if a new child has a second parent that the tail does not know yet, whose records must come first.
func (t *Tail) learnChildren(ctx context.Context, children []types.ChildShard) ([]*tailShard, error) {
	t.learning.Lock()
	defer t.learning.Unlock()
	shards, isComplete := t.describeNew(children)
	if !isComplete {
		err := t.retry(ctx, "the list of shards", func(ctx context.Context) (err error) {
			shards, _, err = t.list(ctx)
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	known := len(t.lineage)
	t.learnLocked(shards)
	for _, s := range t.lineage[known:] {
		s.isNew = true
	}
	return slices.Clone(t.lineage[known:]), nil
}

// describeNew returns the children that the tail does not know, and whether it needs no listing to place them in the lineage.
func (t *Tail) describeNew(children []types.ChildShard) (shards []types.Shard, isComplete bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	isUnknown := func(id string) bool { return t.shards[id] == nil }
	for _, child := range children {
		if !isUnknown(*child.ShardId) {
			continue
		}
		parents := child.ParentShards
		if len(parents) == 0 || slices.ContainsFunc(parents, isUnknown) {
			return nil, false
		}
		shard := types.Shard{ShardId: child.ShardId, HashKeyRange: child.HashKeyRange, ParentShardId: &parents[0]}
		if len(parents) > 1 {
			shard.AdjacentParentShardId = &parents[1]
		}
		shards = append(shards, shard)
	}
	return shards, len(children) > 0
}

// learnLocked adds the shards that are new.
func (t *Tail) learnLocked(listed []types.Shard) {
	slices.SortFunc(listed, func(a, b types.Shard) int { return strings.Compare(*a.ShardId, *b.ShardId) })
	for _, shard := range listed {
		if t.shards[*shard.ShardId] != nil {
			continue
		}
		s := &tailShard{Shard: shard, index: uint32(len(t.lineage)), descends: *shard.ShardId == shardOf(t.From)}
		for _, id := range []*string{s.ParentShardId, s.AdjacentParentShardId} {
			if id != nil && t.shards[*id] != nil {
				parent := t.shards[*id]
				parent.children = append(parent.children, s)
				s.parents = append(s.parents, parent.index)
				s.descends = s.descends || parent.descends
			}
		}
		s.wanted = t.wants(s)
		t.shards[*s.ShardId], t.lineage = s, append(t.lineage, s)
	}
}

// wants reports whether the selection includes a shard. A sequence number in From selects its shard and that shard's
// descendants. The number of EndAt selects only its own shard.
func (t *Tail) wants(s *tailShard) bool {
	switch {
	case t.From.Sequence != "" && !s.descends, t.end.Sequence != "" && *s.ShardId != shardOf(t.end):
		return false
	case len(t.Shards) > 0:
		number, ok := stream.ParseShardName(*s.ShardId)
		return ok && slices.Contains(t.Shards, number)
	}
	return true
}
