package health_test

import (
	"fmt"
	"strings"
	"testing"

	"shardstream/admin/health"
	"shardstream/admin/health/healthtest"
	"shardstream/metadata"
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

func TestNoteAboutMissingGateways(t *testing.T) {
	for name, change := range map[string]func(*health.Node){
		"none":                   func(*health.Node) {},
		"a report":               func(n *health.Node) { n.Status.Gateways = []*pb.GatewayReport{{Id: "g", Number: 1}} },
		"only a watch":           func(n *health.Node) { n.Status.GatewayWatches = []*pb.GatewayWatch{{Address: "g"}} },
		"an unresponsive broker": func(n *health.Node) { n.Status = nil },
	} {
		v := healthtest.ThreeNodes(1)
		for _, n := range v.Nodes {
			n.Status.FeatureLevel = metadata.FeatureLevel
		}
		for _, b := range v.Meta.Brokers {
			b.RaftAddress = b.NodeId + ":7071"
		}
		change(v.Nodes["node-2"])
		if got := fmt.Sprint(health.Examine(v).Findings); strings.Contains(got, "no gateway is connected") != (name == "none") {
			t.Errorf("%s: got %s", name, got)
		}
	}
}

func TestNoteAboutTheGatewayOfARemovedMachine(t *testing.T) {
	for certificate, want := range map[string]bool{"gateway-10.0.0.4": true, "gateway-node-1": false, "gateway": false, "": false} {
		v := healthtest.ThreeNodes(1)
		v.Meta.Brokers = append(v.Meta.Brokers, &pb.Broker{NodeId: "10.0.0.4", State: pb.BrokerState_BROKER_STATE_GONE})
		v.Nodes["10.0.0.4"] = &health.Node{}
		v.Nodes["node-1"].Status.Gateways = []*pb.GatewayReport{{Id: "g", Number: 1, CertificateName: certificate}}
		if got := fmt.Sprint(health.Examine(v).Findings); strings.Contains(got, "still serves clients") != want {
			t.Errorf("%q: got %s", certificate, got)
		}
	}
}

func TestRefusedGatewayIsUnhealthy(t *testing.T) {
	for _, level := range []uint32{metadata.MinLevel, metadata.FeatureLevel} {
		v := healthtest.ThreeNodes(1)
		for _, b := range v.Meta.Brokers {
			b.FeatureLevel = level
		}
		v.Nodes["node-1"].Status.Gateways = []*pb.GatewayReport{{Id: "g", Number: 1, Name: "late", Version: metadata.Releases[metadata.MinLevel]}}
		report, isRefused := health.Examine(v), level == metadata.FeatureLevel
		got := fmt.Sprint(report.Findings)
		if strings.Contains(got, "refuse these gateways of an older release: late") != isRefused || report.Healthy() == isRefused {
			t.Errorf("level %d: got %s", level, got)
		}
	}
}
