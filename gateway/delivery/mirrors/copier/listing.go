package copier

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"shardstream/gateway/delivery/outcall/source"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// AWS's listings can be old, or lack new shards. This file keeps such a listing from deciding anything permanently.

const maxListingLag = time.Minute

// listingLag returns how long the source's listing may be wrong.
func (m *mirror) listingLag() time.Duration {
	if m.described().IsShardstream {
		return 0
	}
	return maxListingLag
}

func sameListing(a, b []source.Shard) bool {
	return slices.EqualFunc(a, b, func(x, y source.Shard) bool { return x.End == y.End && proto.Equal(x.SourceShard, y.SourceShard) })
}

// withoutEarlyChildren cuts a listing at the first shard number from next on that the listing lacks. The missing shard may
// still appear, and the mirror can't create it after a shard with a higher number (M4). A source can also skip a number
// permanently. So the listing stays whole once it is settled, which means unchanged for listingLag, and its open shards cover
// all hash keys.
func withoutEarlyChildren(listed []source.Shard, next uint32, isSettled bool) []source.Shard {
	if isSettled && hasAllChildren(listed) {
		return listed
	}
	for i, sh := range listed {
		if sh.Number > next {
			return listed[:i]
		}
		if sh.Number == next {
			next++
		}
	}
	return listed
}

// hasAllChildren reports whether the open shards of a listing cover each hash key once.
func hasAllChildren(listed []source.Shard) bool {
	var open []stream.HashRange
	for _, sh := range listed {
		if sh.End == "" {
			open = append(open, metadata.HashRange(&pb.Shard{Range: sh.Range}))
		}
	}
	slices.SortFunc(open, func(a, b stream.HashRange) int { return a.Start.Compare(b.Start) })
	for i := 1; i < len(open); i++ {
		if open[i].Start.Prev() != open[i-1].End {
			return false
		}
	}
	return len(open) > 0 && open[0].Start == stream.HashKey{} && open[len(open)-1].End == stream.MaxHashKey
}

// checkPassedOver finds a child that the source lists only after the mirror has created a shard with a higher number.
func checkPassedOver(v *metadata.Stream, listed []source.Shard) error {
	next := metadata.NextNumber(v.Shards)
	isOpen := func(number uint32) bool { return v.Shard(number).GetState() == pb.ShardState_SHARD_STATE_OPEN }
	for _, sh := range listed {
		if sh.Number < next && v.Shard(sh.Number) == nil && slices.ContainsFunc(sh.Parents, isOpen) {
			return divergence("the source has listed " + stream.ShardName(sh.Number) + " only after shards with higher numbers, so the mirror can't add it")
		}
	}
	return nil
}
