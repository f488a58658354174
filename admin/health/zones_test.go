package health_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"shardstream/admin/health"
	"shardstream/admin/health/healthtest"
	pb "shardstream/proto/shardstream/v1"
)

// TestZones gives each broker the zone of one letter. The first three brokers vote and have the replicas.
func TestZones(t *testing.T) {
	const shards, voters = "2 shards have several replicas in one zone", `zone "a" has 2 of 3 voters`
	for zones, want := range map[string][]string{"aaaa": nil, "aabb": nil, "abca": nil, "aaab": {shards}, "aabc": {shards, voters}} {
		v := healthtest.ThreeNodes(2)
		v.Meta.Brokers = append(v.Meta.Brokers, &pb.Broker{NodeId: "node-4", State: pb.BrokerState_BROKER_STATE_LIVE})
		v.Nodes["node-4"] = v.Nodes["node-3"]
		for i, b := range v.Meta.Brokers {
			b.Zone = fmt.Sprintf("%c", zones[i])
		}
		h := health.Examine(v)
		if !h.Healthy() || !slices.EqualFunc(h.Findings, want, func(f health.Finding, want string) bool { return strings.HasPrefix(f.What, want) }) {
			t.Errorf("zones %s: got %+v, want %q", zones, h.Findings, want)
		}
	}
}

func TestZonesAdviseNoSecondRebalance(t *testing.T) {
	v := healthtest.ThreeNodes(2)
	v.Meta.Brokers = append(v.Meta.Brokers, &pb.Broker{NodeId: "node-4", Zone: "b", State: pb.BrokerState_BROKER_STATE_LIVE})
	v.Nodes["node-4"] = v.Nodes["node-3"]
	for since, advised := range map[int64]bool{0: true, 1: false} {
		v.Meta.Cluster.RebalancingSinceMs = since
		if findings := health.Examine(v).Findings; strings.Contains(fmt.Sprint(findings), "cluster rebalance --wait") != advised {
			t.Errorf("rebalancing since %d: got %v", since, findings)
		}
	}
}
