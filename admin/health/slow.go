package health

import (
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"shardstream/internal/text"
	pb "shardstream/proto/shardstream/v1"
)

// The cluster avoids a broker that is far slower than its peers, so that it delays no put. A verdict names such a broker.
// This file reports those brokers, and the brokers whose replicas fall further and further behind.

// slowVerdicts returns the brokers that the cluster avoids, by name. Of several verdicts on one broker, it prefers one about the
// disk or the link, because slow replication does not show which of the two is at fault.
func (v *View) slowVerdicts() map[string]*pb.SlowBroker {
	slow := make(map[string]*pb.SlowBroker)
	for _, n := range sorted(v.Nodes) {
		for _, s := range slowVerdictsOf(n.Status) {
			if slow[s.NodeId] == nil || s.Signal != pb.SlowSignal_SLOW_SIGNAL_REPLICATION {
				slow[s.NodeId] = s
			}
		}
	}
	return slow
}

// slowVerdictsOf returns the verdicts that a broker follows. A broker that reports no verdicts follows its own findings, which
// this function converts: a finding about the broker itself is about its link, and a finding about another broker is about that
// follower's acknowledgements.
func slowVerdictsOf(status *pb.NodeStatusResponse) (verdicts []*pb.SlowBroker) {
	if status.GetSlowVerdicts() != nil {
		return status.SlowVerdicts.Brokers
	}
	for _, s := range status.GetSlowBrokers() {
		s = proto.CloneOf(s)
		if s.NodeId == status.NodeId {
			s.Signal = pb.SlowSignal_SLOW_SIGNAL_LINK
		} else {
			s.Signal, s.Leader = pb.SlowSignal_SLOW_SIGNAL_REPLICATION, status.NodeId
		}
		verdicts = append(verdicts, s)
	}
	return verdicts
}

// slowBrokers reports each broker that is far slower than its peers.
func (x *examiner) slowBrokers() {
	const rejoins = "; puts avoid it where they can, and it rejoins once it keeps up"
	shown := func(ns int64) time.Duration {
		const unit = 100 * time.Microsecond
		return max(unit, time.Duration(ns).Round(unit))
	}
	for node, s := range sorted(x.slow) {
		took, peersTook, peers := shown(s.TookNs), shown(s.PeersTookNs), strings.Join(s.Peers, " and ")
		switch s.Signal {
		case pb.SlowSignal_SLOW_SIGNAL_DISK:
			x.find(Warning, "check its disk with 'iostat -x 1'"+rejoins,
				"broker %s is slow: its fsync calls take %v, and those of %s take %v", node, took, peers, peersTook)
		case pb.SlowSignal_SLOW_SIGNAL_LINK:
			x.find(Warning, "check its network link for packet loss and reduced bandwidth"+rejoins,
				"broker %s is slow: its probes of %s take %v, and those between these two take %v", node, peers, took, peersTook)
		default:
			x.find(Warning, "check its disk, and the network path between the two brokers"+rejoins,
				"broker %s is slow: it takes %v to acknowledge records from %s, and %s takes %v", node, took, s.Leader, peers, peersTook)
		}
	}
}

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
