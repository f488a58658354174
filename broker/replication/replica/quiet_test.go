package replica

import "testing"

// A broker that is down leaves thousands of idle shards with a follower out of sync.
func TestIdleLeaderDoesNotTickForAFollowerThatIsDown(t *testing.T) {
	for name, meanwhile := range map[string]string{"without a put": "wait 100ms", "after a put": "put a; sync a b; wait 5s"} {
		t.Run(name, func(t *testing.T) {
			s := newStage(t)
			s.runAll("elect a; sync a b c a b c; crash c")
			s.view.InSync = s.view.InSync[:2]
			s.runAll("fence c; " + meanwhile)
			leader := s.nodes["a"].replica
			if leader.Tick() {
				t.Fatal("the leader still needs ticks")
			}

			s.runAll("start c")
			s.view.Members[2].Eligible = true
			s.publish()
			if !leader.ticking {
				t.Fatal("the leader does not tick for the follower that has returned")
			}
			s.runAll("sync c c c; wait 100ms")
			s.expectProposal(1, 2, 3)
		})
	}
}
