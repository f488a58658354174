package health_test

import (
	"fmt"
	"strings"
	"testing"

	"shardstream/admin/health"
	"shardstream/admin/health/healthtest"
	pb "shardstream/proto/shardstream/v1"
)

func TestNetworkAdviceIsOnlyForRunningBrokers(t *testing.T) {
	for _, c := range []struct {
		unresponsive []int
		relay        string
		want         bool
	}{
		{nil, "", true},
		{[]int{3}, "node-2", true},
		{[]int{3}, "", false},
		{[]int{2, 3}, "", false},
		{[]int{2, 3}, "node-2", false},
	} {
		v := healthtest.ThreeNodes(1)
		healthtest.Silence(v, c.unresponsive...)
		v.Nodes["node-1"].Status.Gateways = []*pb.GatewayReport{{Id: "g", Number: 1, Detours: []*pb.Detour{{NodeId: "node-3", Via: c.relay}}}}
		if got := fmt.Sprint(health.Examine(v).Findings); strings.Contains(got, "MTU") != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}
