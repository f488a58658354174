package health

import (
	"maps"
	"strings"
	"time"

	pb "shardstream/proto/shardstream/v1"
)

// slowBrokers reports each broker that is far slower than its peers. Its own finding is the more precise one.
func (x *examiner) slowBrokers() {
	slow, own := make(map[string]*pb.SlowBroker), make(map[string]*pb.SlowBroker)
	leaderOf := make(map[string]string)
	for _, node := range sortedKeys(x.v.Nodes) {
		for _, s := range x.v.Nodes[node].Status.GetSlowBrokers() {
			if s.NodeId == node {
				own[node] = s
			} else {
				slow[s.NodeId], leaderOf[s.NodeId] = s, node
			}
		}
	}
	maps.Copy(slow, own)
	const rejoins = "; puts avoid it where they can, and it rejoins once it keeps up"
	shown := func(ns int64) time.Duration { return time.Duration(ns).Round(100 * time.Microsecond) }
	for _, node := range sortedKeys(slow) {
		s := slow[node]
		took, peersTook, peers := shown(s.TookNs), shown(s.PeersTookNs), strings.Join(s.Peers, " and ")
		if own[node] != nil {
			x.find(Warning, "check its network link for packet loss and reduced bandwidth"+rejoins,
				"broker %s is slow: its probes of %s take %v, and those between these two take %v", node, peers, took, peersTook)
		} else {
			x.find(Warning, "check its disk, and the network path between the two brokers"+rejoins,
				"broker %s is slow: it takes %v to acknowledge records from %s, and %s takes %v", node, took, leaderOf[node], peers, peersTook)
		}
	}
}
