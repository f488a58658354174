package replica

import (
	"strings"
	"testing"

	pb "shardstream/proto/shardstream/v1"
)

func (s *stage) runAll(commands string) {
	for command := range strings.SplitSeq(commands, ";") {
		s.run(strings.Fields(command))
	}
}

// returnAfter lets the follower c miss some bytes, which the leader has in memory. The stage delivers only the Recent lane.
func returnAfter(t *testing.T, missed int) (*stage, *cursor) {
	s := newStage(t)
	s.runAll("elect a; sync a b c a b c; crash c; put a; sync a b; wait 1s; accept")
	leader := s.nodes["a"].replica
	for missed > 0 {
		b := batchOf(0, 0, 0, 0, 0, 100)
		missed -= len(b)
		if _, _, err := leader.Append(b, AppendOptions{}, func(error) {}); err != nil {
			t.Fatal(err)
		}
	}
	s.runAll("sync a b; start c; sync c c")
	return s, leader.lead.cursorOf(3)
}

func TestOnlyALargeBacklogLeavesTheRecentLane(t *testing.T) {
	for missed, want := range map[int]Lane{smallBacklog / 2: Recent, 2 * smallBacklog: CatchUp} {
		if _, c := returnAfter(t, missed); c.state != pushing || c.lane != want {
			t.Errorf("after %d bytes: state %d and lane %d, want lane %d", missed, c.state, c.lane, want)
		}
	}
}

func TestBacklogDoesNotWaitIfPutsNeedTheFollower(t *testing.T) {
	s, c := returnAfter(t, 2*smallBacklog)
	s.runAll("crash b; fence b")
	s.nodes["a"].replica.Fill("c", CatchUp, new(pb.PushFrame), 1)
	if c.lane != Recent {
		t.Error("the only follower that runs is still on the CatchUp lane")
	}
}

func TestBusyFollowerDoesNotGetItsBacklogTwice(t *testing.T) {
	s, c := returnAfter(t, 2*smallBacklog)
	frame := new(pb.PushFrame)
	s.nodes["a"].replica.Fill("c", CatchUp, frame, pushWindow)
	s.runAll("wait 10s")
	for _, m := range frame.Appends {
		s.nodes["c"].replica.HandleAppend("a", m)
	}
	s.runAll("sync c")
	if end := s.nodes["a"].log.End(); c.durable != end || c.lane != Recent || len(frame.Appends) == 0 {
		t.Errorf("after %d late batches, the follower is at %d of %d, on lane %d", len(frame.Appends), c.durable, end, c.lane)
	}
}
