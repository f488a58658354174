package dispatch

import (
	"testing"
	"time"

	pb "shardstream/proto/shardstream/v1"
)

// stepsIn lets time pass, and returns how many steps the leader has asked for by its pauses.
func (r *rig) stepsIn(d time.Duration) (steps int) {
	for end := r.elapsed + d; ; steps++ {
		r.pass(0)
		pause, err := r.Step(r.elapsed, 1)
		if err != nil {
			r.t.Fatal(err)
		}
		if r.elapsed = min(r.elapsed+pause, end); r.elapsed == end {
			return steps
		}
	}
}

func TestIdleLeaderAsksForNoSteps(t *testing.T) {
	r := newRig(t, DefaultLimits, 1)
	expectIdle := func(with string) {
		t.Helper()
		if n := r.stepsIn(10 * time.Minute); n > 0 {
			t.Errorf("%d steps with %s", n, with)
		}
	}
	expectIdle("a record that nobody wants")
	r.expect(&pb.ReceiveRequest{Limit: 1, VisibilityMs: 5000, Attempt: &pb.Attempt{Id: []byte("a")}}, "0/0#1")
	if r.stepsIn(time.Minute); r.written < (10*time.Minute+5*time.Second).Milliseconds() || len(r.attempts.order) > 0 {
		t.Errorf("the leader rests at the time %d, with %d attempts", r.written, len(r.attempts.order))
	}
	expectIdle("a timeout that has ended")
	r.Submit(&Call{Receive: &pb.ReceiveRequest{Limit: 1, Dead: true}, Done: func(error) {}})
	expectIdle("a waiting receive")
}

func TestWaitingReceiveNoticesRoomOnItsNode(t *testing.T) {
	limits := DefaultLimits
	limits.Reserved = 0
	r, c := newRig(t, limits, 1), &Call{Receive: &pb.ReceiveRequest{Limit: 1}, Done: func(error) {}}
	r.cfg.Held.Add(limits.Node) // other queues
	r.Submit(c)
	if n := r.stepsIn(time.Minute); n < 59 || len(c.Deliveries) > 0 {
		t.Errorf("%d steps in a minute, and the deliveries %v", n, c.Deliveries)
	}
	r.cfg.Held.Add(-1)
	if r.pass(tick); len(c.Deliveries) != 1 {
		t.Errorf("the deliveries are %v", c.Deliveries)
	}
}
