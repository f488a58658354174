package controller

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// isRoutine reports whether the full plan may wait after the change from old to state. That is so if
// the change leaves brokers and existing shards alone, and its new shards need nothing. Tags, new and
// deleted streams, and the progress of channels are routine. At most they call for a balancing of
// leaderships, an expiry or a purge. The cost of isRoutine depends on the size of the change.
func isRoutine(old, state *metadata.State, view planView) bool {
	if old == nil || !slices.EqualFunc(old.Brokers(), state.Brokers(), sameExceptFrame) {
		return false
	}
	p := newPlanner(state, view)
	if p.rebalancing() {
		return false
	}
	p.giveUpBrokers()
	copies := func(id uint64) bool {
		return slices.ContainsFunc(old.Shards(id), func(shard *pb.Shard) bool { return canCatchUp(old, shard) && len(shard.InSync) < len(shard.Replicas) })
	}
	for _, e := range metadata.Diff(old, state) {
		for _, shard := range e.Shards {
			if s := old.Stream(shard.StreamId); s != nil && s.Status != pb.StreamStatus_STREAM_STATUS_CREATING {
				return false
			}
			if slices.ContainsFunc(shard.Replicas, func(r *pb.Replica) bool { return p.brokers[r.NodeId].GetState() != pb.BrokerState_BROKER_STATE_LIVE }) {
				return false // see repeatStops
			}
			p.shard(shard)
		}
		// The end of a stream's copies makes room for other repairs.
		if slices.ContainsFunc(e.RemovedStreams, copies) ||
			slices.ContainsFunc(e.Streams, func(s *pb.Stream) bool { return s.Status == pb.StreamStatus_STREAM_STATUS_DELETING && copies(s.Id) }) {
			return false
		}
	}
	return len(p.commands())+len(p.incomplete) == 0
}

// sameExceptFrame reports whether a and b differ at most in the journal frame that NoteFrames stores.
func sameExceptFrame(a, b *pb.Broker) bool {
	if a == b {
		return true
	}
	a = proto.CloneOf(a)
	a.NotedFrame = b.NotedFrame
	return proto.Equal(a, b)
}
