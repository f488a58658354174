package health_test

import (
	"fmt"
	"testing"

	"shardstream/admin/health"
	"shardstream/admin/health/healthtest"
	pb "shardstream/proto/shardstream/v1"
)

func TestTroublesOfConsumersLeaveTheClusterHealthy(t *testing.T) {
	v, totals := healthtest.ThreeNodes(1), &pb.LagTotals{}
	v.Meta.StreamByName(v.Meta.StreamNames()[0]).Mappings = []*pb.Mapping{{}}
	add := func(reason string) {
		totals.Consumers = append(totals.Consumers, &pb.ConsumerLag{
			Name: []byte("m"), Kind: "mapping", Stream: "s", Troubles: []*pb.ConsumerTrouble{{Reason: reason, What: "is " + reason}},
		})
	}
	expect := func(findings int, inTrouble, unknown bool) []health.Finding {
		t.Helper()
		h := health.Examine(v)
		if !h.Healthy() || len(h.Findings) != findings || h.ConsumersInTrouble() != inTrouble || h.ConsumersUnknown() != unknown {
			t.Fatalf("got %v", h.Findings)
		}
		return h.Findings
	}
	expect(1, false, true) // the leader has not measured yet
	v.Nodes[v.Meta.Brokers[1].NodeId].Status.Lag = totals
	expect(0, false, false)
	add("filters-all")
	expect(1, false, false)
	for range 7 {
		add("failing")
	}
	add("expired")
	f := expect(8, true, false)
	if got := fmt.Sprint(f[6].What, "; ", f[7].What); got != "other mappings have the same problem: failing; mapping m of stream s is expired" {
		t.Error(got)
	}
	totals.Consumers[0].Problem = "shard 0 is unreadable"
	expect(9, true, true)
}
