package replica

import (
	"testing"

	pb "shardstream/proto/shardstream/v1"
)

// The follower gets each batch five ticks late, so it never comes close to the high watermark by itself.
func TestFollowerWithASteadyLagJoins(t *testing.T) {
	s, c := returnAfter(t, 0)
	s.runAll("cut c; put a; sync a b")
	s.pending = nil
	s.publish() // refuses the proposal that was made while the shard was idle
	underway := make([]*pb.PushFrame, 5)
	for began := s.elapsed; s.pending == nil; {
		if s.elapsed-began > steadyAfter+lagLimit {
			t.Fatalf("the follower is at %d of %d, and has not joined", c.durable, s.nodes["a"].log.End())
		}
		s.runAll("put a; sync a b; wait 100ms")
		frame, response := new(pb.PushFrame), new(pb.AnswerFrame)
		leader, follower := s.nodes["a"].replica, s.nodes["c"].replica
		leader.Fill("c", Recent, frame, pushWindow)
		for _, m := range underway[0].GetAppends() {
			follower.HandleAppend("a", m)
		}
		underway = append(underway[1:], frame)
		s.nodes["c"].log.sync()
		follower.FillResponse("a", response)
		for _, ack := range response.Acks {
			leader.HandleAck("c", ack)
		}
	}
	if s.pending.Added != uint64(c.replica) || s.elapsed < steadyAfter {
		t.Errorf("after %s, the leader proposes %v", s.elapsed, s.pending)
	}
}
