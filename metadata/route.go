package metadata

import (
	"slices"
	"sort"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Stream is a stream with its shards and routes. It never changes.
type Stream struct {
	*pb.Stream
	Shards    []*pb.Shard // indexed by number; includes expired shards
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

// index computes the fields that follow from the shards.
func (v *Stream) index() {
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

// IsSame reports whether other, which may be nil, is the same stream. The id alone does not
// decide this, because a cluster that was replaced or restored may use the id again.
func (v *Stream) IsSame(other *Stream) bool {
	return other != nil && other.Id == v.Id && other.Name == v.Name && other.CreatedMs == v.CreatedMs
}

// Shard returns the shard with the given number, or nil.
func (v *Stream) Shard(number uint32) *pb.Shard {
	if int(number) >= len(v.Shards) {
		return nil
	}
	return v.Shards[number]
}

// Route returns the open or sealing shard that has the hash key, nil if there is none at
// the moment.
func (v *Stream) Route(k stream.HashKey) *Route {
	i := sort.Search(len(v.Routes), func(i int) bool { return k.Less(v.Routes[i].start) }) - 1
	if i < 0 || HashRange(v.Routes[i].Shard).End.Less(k) {
		return nil
	}
	return &v.Routes[i]
}

// Settled reports whether every hash key has an open shard, and no shard was closed since
// the given time, Unix ms.
func (v *Stream) Settled(since int64) bool { return v.whole && v.ClosedMs < since }

// OpenShards returns the number of open shards as lists show it. Lists hide a reshard until
// it is complete.
func (v *Stream) OpenShards() int { return len(v.Routes) }

// ARN returns the stream's ARN for a client's region.
func (v *Stream) ARN(region, account string) string {
	return "arn:aws:kinesis:" + region + ":" + account + ":stream/" + v.Name
}

// FindDataKey returns a data key of the stream, nil if this metadata does not have it.
func (v *Stream) FindDataKey(id uint32) *pb.DataKey {
	for _, k := range v.DataKeys {
		if k.Id == id {
			return k
		}
	}
	return nil
}

// Consumer returns the consumer that a reference names, nil if there is none.
func (v *Stream) Consumer(ref *pb.ConsumerRef) *pb.Consumer {
	for _, c := range v.Consumers {
		if isConsumer(c, ref) {
			return c
		}
	}
	return nil
}
