package metadata

import (
	"slices"
	"sort"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Stream is a stream in a View, with its shards and routes. It is immutable.
type Stream struct {
	*pb.Stream
	Shards    []*pb.Shard // sorted by number; includes expired shards until they are forgotten
	Routes    []Route     // open and sealing shards, sorted by hash range
	ExpiredMs int64       // latest closing time of an EXPIRED shard
	ClosedMs  int64       // latest closing time of a CLOSED shard
	whole     bool        // every hash key has an open shard
}

// Route is the shard that takes the records of a hash range.
type Route struct {
	start stream.HashKey
	Shard *pb.Shard
	Node  string // the leader's node, "" while the shard is offline
	Index int    // position in Stream.Routes
	// Sealing means that the shard takes no more records, and its children take none
	// yet. Puts wait for the children (I21).
	Sealing bool
}

// index computes all fields that depend on the shards.
func (v *Stream) index() {
	v.Routes, v.ClosedMs, v.ExpiredMs = nil, 0, v.GetForgottenMs()
	for _, s := range v.Shards {
		switch s.State {
		case pb.ShardState_SHARD_STATE_OPEN, pb.ShardState_SHARD_STATE_SEALING:
			v.Routes = append(v.Routes, Route{
				start: HashRange(s).Start, Shard: s, Node: LeaderNode(s),
				Sealing: s.State == pb.ShardState_SHARD_STATE_SEALING,
			})
		case pb.ShardState_SHARD_STATE_CLOSED:
			v.ClosedMs = max(v.ClosedMs, s.ClosedMs)
		case pb.ShardState_SHARD_STATE_EXPIRED:
			v.ExpiredMs = max(v.ExpiredMs, s.ClosedMs)
		}
	}
	slices.SortFunc(v.Routes, func(a, b Route) int { return a.start.Compare(b.start) })
	v.whole = len(v.Routes) > 0
	next := stream.HashKey{} // the key after the ranges so far
	for i := range v.Routes {
		r := &v.Routes[i]
		r.Index = i
		v.whole = v.whole && !r.Sealing && r.start == next
		next = HashRange(r.Shard).End.Next()
	}
	v.whole = v.whole && next == stream.HashKey{} // the last range ends at the last key
}

// reroute updates the routes of shards that have kept their states and ranges. That needs no sort.
func (v *Stream) reroute(shards []*pb.Shard) {
	v.Routes = slices.Clone(v.Routes)
	for _, s := range shards {
		if s.State != pb.ShardState_SHARD_STATE_OPEN && s.State != pb.ShardState_SHARD_STATE_SEALING {
			continue
		}
		r := v.Route(HashRange(s).Start)
		if r == nil || r.Shard.Number != s.Number { // the ranges overlap
			v.index()
			return
		}
		r.Shard, r.Node = s, LeaderNode(s)
	}
}

// SharesShards reports whether other, which may be nil, is an earlier version of the stream, and no
// shard has changed since. It may return false for equal shards, such as after a new watch.
func (v *Stream) SharesShards(other *Stream) bool {
	return v.IsSame(other) && sameList(v.Shards, other.Shards)
}

// IsSame reports whether other, which may be nil, is the same stream. The id alone does not
// decide this, because a cluster that was replaced or restored may use the id again.
func (v *Stream) IsSame(other *Stream) bool {
	return other != nil && other.Id == v.Id && other.Name == v.Name && other.CreatedMs == v.CreatedMs
}

// Shard returns nil if the stream never had the shard, and a stand-in if the shard is forgotten.
func (v *Stream) Shard(number uint32) *pb.Shard { return FindShard(v.Stream, v.Shards, number) }

// Route returns the open or sealing shard whose range contains k, or nil.
func (v *Stream) Route(k stream.HashKey) *Route {
	i := sort.Search(len(v.Routes), func(i int) bool { return k.Less(v.Routes[i].start) }) - 1
	// If the routes cover all keys, the range's end needs no check, which would cost two cache misses.
	if i < 0 || (!v.whole && HashRange(v.Routes[i].Shard).End.Less(k)) {
		return nil
	}
	return &v.Routes[i]
}

// Settled reports whether every hash key has an open shard, and no shard was closed at or after
// since (Unix ms).
func (v *Stream) Settled(since int64) bool { return v.whole && v.ClosedMs < since }

// OpenShards returns the number of open shards that clients see. During a reshard, the parents count
// and the children do not.
func (v *Stream) OpenShards() int { return len(v.Routes) }

func (v *Stream) ARN(region, account string) string {
	return stream.ARN("kinesis", region, account, "stream/"+v.Name)
}

func (v *Stream) FindDataKey(id uint32) *pb.DataKey {
	for _, k := range v.DataKeys {
		if k.Id == id {
			return k
		}
	}
	return nil
}

func (v *Stream) Consumer(ref *pb.ConsumerRef) *pb.Consumer {
	for _, c := range v.Consumers {
		if isConsumer(c, ref) {
			return c
		}
	}
	return nil
}
