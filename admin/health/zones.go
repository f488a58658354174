package health

import pb "shardstream/proto/shardstream/v1"

// zones reports what the loss of one zone would break, although the running brokers have enough zones.
// The findings are notes, because they must not block a rolling update.
func (x *examiner) zones() {
	running := make(map[string]bool)
	for _, b := range x.v.Meta.Brokers {
		if x.live[b.NodeId] && b.State == pb.BrokerState_BROKER_STATE_LIVE {
			running[b.Zone] = true
		}
	}
	crowded := groups[string]{}
	for s := range x.v.shards {
		used := make(map[string]bool)
		for _, r := range s.Replicas {
			used[x.v.Meta.Broker(r.NodeId).GetZone()] = true
		}
		if len(s.Replicas) == int(s.ReplicationFactor) && len(used) < min(len(s.Replicas), len(running)) {
			crowded.add("", x.v.shardTitle(s))
		}
	}
	if t := crowded[""]; t != nil {
		advice := "shardstream cluster rebalance --wait"
		if x.v.Meta.Cluster.GetRebalancingSinceMs() != 0 {
			advice = "wait for the rebalance that is in progress"
		}
		x.find(Note, advice, "%s several replicas in one zone, and none in another: %s", t.subject("has", "have"), t)
	}

	voters, byZone := x.v.Raft().Voters, make(map[string]int)
	for _, node := range voters {
		byZone[x.v.Meta.Broker(node).GetZone()]++
	}
	for zone, n := range sorted(byZone) {
		if len(running) >= 3 && n > 1 && 2*n >= len(voters) {
			x.find(Note, "wait a minute for the votes to move; if they stay, add a broker in another zone",
				"zone %q has %d of %d voters, so the metadata has no quorum without it", zone, n, len(voters))
		}
	}
}
