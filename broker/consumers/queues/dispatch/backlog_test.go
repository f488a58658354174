package dispatch

import (
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
)

func TestBacklog(t *testing.T) {
	limits := DefaultLimits
	limits.Open = 4
	r := newRig(t, limits, 4)
	// expect takes a snapshot now, and counts it while the leader continues. Shard 1 never has a mark.
	expect := func(figures, offsets string, heldBack bool) {
		want := &pb.Backlog{}
		text := "total{incomplete:true " + figures + "} shards{figures{" + figures + "} " + offsets + "} shards{shard:1 figures{incomplete:true}}"
		if err := prototext.Unmarshal([]byte(text), want); err != nil {
			t.Fatal(err)
		}
		want.HeldBack = heldBack
		s, err := r.Snapshot()
		concurrent := make(chan *pb.Backlog)
		go func() { concurrent <- s.Backlog() }()
		t.Cleanup(func() {
			if got := s.Backlog(); !proto.Equal(<-concurrent, want) || !proto.Equal(got, want) {
				t.Errorf("got %v (%v), want %v", got, err, want)
			}
		})
	}
	expect("visible:4", "oldest_offset:0", false)
	held := r.expect(hold, "0/0#1 0/1#1 0/2#1 0/3#1")
	expect("in_flight:4", "oldest_offset:0", false)
	r.do(acknowledge, held[0], 0)
	r.pass(time.Minute)
	expect("visible:3", "oldest_offset:1", false)
	r.expect(peek, "0/1#2 0/2#2 0/3#2")
	r.expect(peek, "")
	r.expect(&pb.ReceiveRequest{Limit: 1, VisibilityMs: 60_000, Dead: true}, "0/1#3")
	r.SetWatermark(&pb.Mark{Epoch: 1, HighWatermark: 13})
	r.expect(hold, "0/4#1 0/5#1 0/6#1 0/7#1")
	r.failOver()
	expect("visible:5 in_flight:4 dead_visible:2 dead_in_flight:1", "oldest_offset:4 oldest_dead_offset:1", true)
	r.SetWatermark(&pb.Mark{Epoch: 1, LogStart: 13, HighWatermark: 13})
	r.pass(0)
	expect("", "", false)
	if _, err := New(r.cfg).Snapshot(); err == nil {
		t.Error("a leader reports a backlog before its replay")
	}
}

func TestBacklogNeedsNoLeaderOfAPassingShard(t *testing.T) {
	r := newRig(t, DefaultLimits, 4)
	r.SetMetadata(r.cfg.Queue, []*pb.Shard{r.cfg.Shards[0], {Number: 1, State: pb.ShardState_SHARD_STATE_CLOSED}})
	r.pass(0)
	s, err := r.Snapshot()
	if got := s.Backlog().Total; err != nil || got.Incomplete || got.Visible != 4 {
		t.Errorf("got %v, %v", got, err)
	}
}

func TestBacklogOfAnUnreachableShardIsIncomplete(t *testing.T) {
	r := newRig(t, DefaultLimits, 4)
	r.SetMetadata(r.cfg.Queue, []*pb.Shard{{Leader: 1, Epoch: 1, Replicas: []*pb.Replica{{Id: 1, NodeId: "a"}}}})
	r.pass(0)
	s, err := r.Snapshot()
	for unreachable, want := range map[string]bool{"a": true, "b": false} {
		if got := s.Backlog(unreachable).Total; err != nil || got.Incomplete != want || got.Visible != 4 {
			t.Errorf("without node %s: got %v, %v", unreachable, got, err)
		}
	}
}
