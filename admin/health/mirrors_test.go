package health_test

import (
	"fmt"
	"strings"
	"testing"

	"shardstream/admin/health"
	"shardstream/admin/health/healthtest"
	"shardstream/admin/lag"
	"shardstream/admin/mirrorcheck"
	pb "shardstream/proto/shardstream/v1"
)

func TestTroublesOfMirrorsLeaveTheClusterHealthy(t *testing.T) {
	v, mirror := healthtest.ThreeNodes(1), &pb.Mirror{Id: "id"}
	s := v.Meta.StreamByName(v.Meta.StreamNames()[0])
	expect := func(inTrouble, unknown bool, want ...string) {
		t.Helper()
		h := health.Examine(v)
		if !h.Healthy() || len(h.Findings) != len(want) || h.ConsumersInTrouble() != inTrouble || h.ConsumersUnknown() != unknown {
			t.Fatalf("got %v", h.Findings)
		}
		for i, f := range h.Findings {
			if !strings.Contains(f.What+"; "+f.Do, want[i]) || f.Consumer.Kind != lag.MirrorKind {
				t.Errorf("got %v, want %q", f, want[i])
			}
		}
	}
	expect(false, false)
	s.Mirror = mirror
	expect(false, true, "the state of mirrors is unknown")
	mirror.Broken = "the source is a new stream"
	expect(true, true, "is unknown", "mirror "+s.Name+" has stopped: the source is a new stream; if the source has the copied history again")
	mirror.Broken = "this cluster was restored"
	expect(true, true, "is unknown", "mirror "+s.Name+" has stopped permanently: this cluster was restored; keep its records")

	totals := &pb.LagTotals{}
	mirror.Broken, v.Nodes[v.Meta.Brokers[1].NodeId].Status.Lag = "", totals
	expect(false, false)
	totals.Channels = []*pb.ConsumerLag{{Name: []byte("id"), Kind: "mirror", Troubles: []*pb.ConsumerTrouble{{Reason: "failing", What: "fails", Do: "mend it"}}}}
	expect(true, false, "mirror "+s.Name+" fails; mend it")

	for i := range 7 { // the caller's own measurement replaces the leader's
		v.Mirrors = append(v.Mirrors, &mirrorcheck.Mirror{Stream: fmt.Sprint("m", i), Troubles: []lag.Trouble{{Reason: lag.Behind}}})
	}
	expect(true, false, "m0", "m1", "m2", "m3", "m4", "other mirrors have the same problem: behind; see 'shardstream mirror list'")
}
