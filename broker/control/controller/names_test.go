package controller

import (
	"testing"
	"time"

	pb "shardstream/proto/shardstream/v1"
)

func TestNameIsNotUsedTwiceInOneSecond(t *testing.T) {
	for name, c := range map[string]struct {
		keep   time.Duration
		leader string // leads raft after the deletion
	}{
		"removed":    {0, "a"},
		"kept":       {time.Hour, "a"},
		"new leader": {0, "b"},
	} {
		t.Run(name, func(t *testing.T) {
			inControlWorld(t, func(w *controlWorld) {
				pass(2 * time.Second)
				w.nodes["a"].service.KeepDeleted = c.keep
				state := w.nodes["a"].meta.State
				second := func(id uint64) int64 { return state().Stream(id).CreatedMs / 1000 }
				first := second(w.create("s", 0))
				w.await("the stream is active", func() bool { return w.active("s") })
				result, err := w.nodes["c"].control.Propose(w.ctx, &pb.Command{Op: &pb.Command_DeleteStream{DeleteStream: &pb.DeleteStream{Name: "s"}}})
				if err != nil || result.Error != 0 {
					t.Fatal(result, err)
				}
				w.await("the name is free", func() bool { return state().StreamByName("s") == nil })
				if other := second(w.create("other", 0)); other != first {
					t.Errorf("a stream with another name was created %d s later", other-first)
				}
				if c.leader != "a" {
					w.raft.appoint(c.leader)
				}
				if again := second(w.create("s", 0)); again != first+1 {
					t.Errorf("the second stream was created %d s after the first", again-first)
				}
			})
		})
	}
}
