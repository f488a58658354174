package leaders

import (
	"sync/atomic"
	"testing"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// TestCallsLeaveAReplacedCluster checks that if an operator replaces the cluster, the gateway cancels
// calls routed with the old metadata. They must not reach a new stream that has the same id.
func TestCallsLeaveAReplacedCluster(t *testing.T) {
	of := func(name string) *metadata.View {
		shard := &pb.Shard{StreamId: 1, Leader: 1, Replicas: []*pb.Replica{{Id: 1, NodeId: "n1"}}}
		return new(metadata.View).Apply([]*pb.MetadataEvent{{Streams: []*pb.Stream{{Id: 1, Name: name}}, Shards: []*pb.Shard{shard}}})
	}
	before, after := of("s"), of("other")
	var current atomic.Pointer[metadata.View]
	for name, change := range map[string]func(*Inflight, *NodeCall){
		"before the call": func(f *Inflight, n *NodeCall) { current.Store(after); f.Begin(current.Load, before, n) },
		"during the call": func(f *Inflight, n *NodeCall) {
			current.Store(before)
			f.Begin(current.Load, before, n)
			f.CancelMoved(after)
		},
	} {
		f := new(Inflight)
		n := &NodeCall{Node: "n1", Stream: before.Stream(1), Shards: []uint32{0}, Cancel: func() {}}
		change(f, n)
		if !f.End(n) {
			t.Errorf("replaced %s: the call was not canceled", name)
		}
	}
}
