package controller

import (
	"strings"
	"testing"
	"time"

	pb "shardstream/proto/shardstream/v1"
)

func enterCommand(node string) *pb.Command {
	return &pb.Command{Op: &pb.Command_EnterMaintenance{EnterMaintenance: &pb.EnterMaintenance{NodeId: node}}}
}

func leaveCommand(node string) *pb.Command {
	return &pb.Command{Op: &pb.Command_LeaveMaintenance{LeaveMaintenance: &pb.LeaveMaintenance{NodeId: node}}}
}

func TestBrokerInMaintenanceKeepsItsReplicas(t *testing.T) {
	w, _ := settledStream(t, 40, "a", "b", "c", "d")
	had := w.on("b")
	check := func(when string, replicas int, leads bool) {
		t.Helper()
		w.settle()
		if w.on("b") != replicas || w.leaders()["b"] > 0 != leads {
			t.Fatalf("%s: b has %d replicas and leads %d shards", when, w.on("b"), w.leaders()["b"])
		}
	}
	pass := func(d time.Duration) { w.nowMs += d.Milliseconds(); w.view.away["b"] += d }
	w.apply(enterCommand("b"))
	check("in maintenance", had, false)
	w.fence("b")
	pass(3 * defaultReplaceAfter)
	check("down for long", had, false)
	w.register("b")
	check("restarted", had, false)
	w.apply(leaveCommand("b")) // the detector still counts b as away
	check("after the maintenance", had, true)
	w.fence("b")
	pass(defaultReplaceAfter)
	check("down without maintenance", 0, false)
}

func TestMaintenanceWaitsForOtherBrokers(t *testing.T) {
	w, _ := settledStream(t, 3, "a", "b", "c")
	var s Service
	w.apply(enterCommand("b"))
	if s.refuseMaintenance(w.state, nil, "a") == nil || s.refuseMaintenance(w.state, nil, "b") != nil {
		t.Error("want a refusal for a, and none for the repeat of b")
	}
	w.register("b")
	w.apply(leaveCommand("b"))
	if got := s.refuseMaintenance(w.state, nil, "a").GetDetail(); !strings.Contains(got, "3 shards") || !strings.Contains(got, "waiting for b") {
		t.Errorf("while b catches up: %q", got)
	}
	w.settle()
	if got := s.refuseMaintenance(w.state, nil, "a"); got != nil {
		t.Error(got)
	}
}
