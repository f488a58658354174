package health

import (
	"shardstream/internal/text"
	pb "shardstream/proto/shardstream/v1"
)

// growingLags adds up the shard leaders' reports of brokers that fall further behind, by broker.
func (v *View) growingLags() map[string]*pb.GrowingLag {
	sums := make(map[string]*pb.GrowingLag)
	for _, n := range v.Nodes {
		for _, l := range n.Status.GetGrowingLags() {
			sum := sums[l.NodeId]
			sums[l.NodeId] = &pb.GrowingLag{Bytes: sum.GetBytes() + l.Bytes, BytesPerSecond: sum.GetBytesPerSecond() + l.BytesPerSecond}
		}
	}
	return sums
}

// fallingBehind reports the brokers whose lag grows. These are notes, because shards that lack a replica have their own warning.
func (x *examiner) fallingBehind() {
	for node, l := range sorted(x.growingLags) {
		x.find(Note, "check its disk and its network link, or reduce the write load",
			"broker %s is falling behind: its replicas lack %s, and the lag grows by %s/s", node, text.Bytes(l.Bytes), text.Bytes(l.BytesPerSecond))
	}
}
