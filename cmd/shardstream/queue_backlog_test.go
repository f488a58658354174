package main

import (
	"strings"
	"testing"

	pb "shardstream/proto/shardstream/v1"
)

func TestDeadLettersDoNotHideTheLossOfAQueue(t *testing.T) {
	r := queueRow{Name: "q"}
	r.setBacklog(&pb.Backlog{
		Total: &pb.BacklogFigures{DeadVisible: 1}, Losses: &pb.QueueLosses{Expired: 3, ExpiredMs: 1}, Activity: &pb.QueueActivity{NowMs: 2},
	})
	if r.Backlog.Expired != 3 || !strings.HasPrefix(r.Problem, "has lost 3 records") || !strings.Contains(r.Problem, "has 1 dead letter") {
		t.Errorf("got %+v and the problem %q", r.Backlog, r.Problem)
	}
}
