package health_test

import (
	"fmt"
	"strings"
	"testing"

	"shardstream/admin/health"
	"shardstream/admin/health/healthtest"
	pb "shardstream/proto/shardstream/v1"
)

// TestMoveToGroups has two shards on the first three of five brokers.
func TestMoveToGroups(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*health.View)
		want   string // "" if there is no note
	}{
		{"outside the groups", func(*health.View) {}, "2 replicas left, 0 B to copy -> nothing"},
		{"in a group", func(v *health.View) { v.Meta.Cluster.Grouping.Groups[0].NodeIds[2] = "node-3" }, ""},
		{"no groups yet", func(v *health.View) { v.Meta.Cluster.Grouping = nil }, ""},
		{"a rebalance", func(v *health.View) { v.Meta.Cluster.RebalancingSinceMs = 1 }, ""},
		{"a closed shard", func(v *health.View) { v.Meta.StreamByName("orders").Shards[0].State = pb.ShardState_SHARD_STATE_CLOSED }, "1 replica left"},
		{"under way", func(v *health.View) {
			shard := v.Meta.StreamByName("orders").Shards[0]
			shard.Replicas = append(shard.Replicas, &pb.Replica{Id: 99, NodeId: "node-4"})
		}, "2 replicas left, 1 being copied"},
		{"maintenance", func(v *health.View) { v.Meta.Brokers[4].Maintenance = true }, "they wait until broker node-5"},
		{"halted", func(v *health.View) { v.Meta.Cluster.Grouping.HaltedBy = "node-4" }, "the disk of broker node-4 became full"},
	} {
		v := healthtest.ThreeNodes(2)
		for _, node := range []string{"node-4", "node-5"} {
			v.Meta.Brokers = append(v.Meta.Brokers, &pb.Broker{NodeId: node, State: pb.BrokerState_BROKER_STATE_LIVE})
			v.Nodes[node] = v.Nodes["node-3"]
		}
		v.Meta.Cluster.Grouping = &pb.Grouping{Groups: []*pb.BrokerGroup{
			{NodeIds: []string{"node-1", "node-2", "node-4"}}, {NodeIds: []string{"node-3", "node-4", "node-5"}},
		}}
		c.change(v)
		got := ""
		for _, f := range health.Examine(v).Findings {
			if strings.Contains(f.What, "groups of brokers") && f.Severity == health.Note {
				got = fmt.Sprint(f.What, " -> ", f.Do)
			}
		}
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestRebalanceShowsOnlyWhatItKnows(t *testing.T) {
	const waiting = "waiting for the raft leader's next plan"
	for _, c := range []struct {
		plan      *pb.PlacementStatus
		isCopying bool
		want      string
	}{
		{nil, false, waiting},
		{&pb.PlacementStatus{}, false, waiting},
		{nil, true, "at least 1 replica left, 1 being copied"},
		{&pb.PlacementStatus{Replicas: 2}, true, "3 replicas left, 1 being copied"},
	} {
		v := healthtest.ThreeNodes(1)
		v.Meta.Cluster.RebalancingSinceMs = 1
		v.Nodes[v.Raft().Leader].Status.Placement = c.plan
		if shard := v.Meta.StreamByName("orders").Shards[0]; c.isCopying {
			v.Meta.Brokers = append(v.Meta.Brokers, &pb.Broker{NodeId: "node-4", State: pb.BrokerState_BROKER_STATE_LIVE})
			v.Nodes["node-4"] = v.Nodes["node-3"]
			shard.Replicas = append(shard.Replicas, &pb.Replica{Id: 99, NodeId: "node-4"})
		}
		if m := health.Rebalance(v); m.Done || !strings.HasPrefix(m.String(), c.want) {
			t.Errorf("plan %v: done %t, %q, want %q", c.plan, m.Done, m, c.want)
		}
	}
}
