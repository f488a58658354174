package gray

import (
	"testing"
	"testing/synctest"

	pb "shardstream/proto/shardstream/v1"
)

// lead sets how many shards a, b and c lead.
func (j *Judge) lead(a, b, c int) {
	j.cfg.Leads = func() map[string]int { return map[string]int{"a": a, "b": b, "c": c} }
}

func (j *Judge) expectSaturated(t *testing.T, want int) {
	t.Helper()
	saturated := 0
	for _, disk := range j.Verdicts().GetLoadedDisks() {
		if disk.Saturated {
			saturated++
		}
	}
	if saturated != want {
		t.Fatalf("want %d saturated disks: %v", want, j.Verdicts())
	}
}

// afterTwoMoves returns a Judge that has moved the leaders from a to b, and on to c. Each disk was slow while its broker led.
func afterTwoMoves(t *testing.T) *Judge {
	j := newJudge(liveBrokers(3))
	j.lead(4, 0, 0)
	j.expect(t, "a", diskRounds, slow, fast, fast)
	j.lead(0, 4, 0)
	j.expect(t, "b", 12, fast, slow, fast)
	j.lead(0, 0, 4)
	return j
}

func TestSaturatedDisk(t *testing.T) {
	for name, then := range map[string]func(*testing.T, *Judge){
		"the Raft leader changes": func(t *testing.T, j *Judge) {
			next := newJudge(liveBrokers(3))
			next.lead(0, 0, 4)
			next.Adopt(j.Verdicts())
			next.expect(t, "", 600, fast, fast, slow)
			next.expectSaturated(t, 1)
		},
		"a restart moves the load": func(t *testing.T, j *Judge) {
			j.cfg.Brokers()[2].Incarnation++
			j.lead(4, 0, 0)
			j.expect(t, "", 600, slow, fast, fast)
			j.expectSaturated(t, 1)
		},
		"the load pauses": func(t *testing.T, j *Judge) {
			j.expect(t, "", 45, fast, fast, fast)
			j.expectSaturated(t, 0)
			j.expect(t, "", 60, fast, fast, slow)
		},
		"the load ends, and the disk fails later": func(t *testing.T, j *Judge) {
			j.expect(t, "", 60, fast, fast, fast)
			j.expect(t, "c", diskRounds, fast, fast, slow)
		},
		"it acknowledges late": func(t *testing.T, j *Judge) {
			j.expect(t, "", 60, accuses("c"), fast, slow)
		},
		"it gets far slower": func(t *testing.T, j *Judge) {
			j.expect(t, "c", 10, fast, fast, disk(2000*ms, 1))
			j.expectSaturated(t, 0)
		},
		"it stays slow without leaders": func(t *testing.T, j *Judge) {
			j.lead(4, 0, 0)
			j.expect(t, "c", 10, fast, fast, slow)
			j.expectSaturated(t, 0)
		},
		"its link fails": func(t *testing.T, j *Judge) {
			link := &pb.SlowBroker{NodeId: "c", Signal: pb.SlowSignal_SLOW_SIGNAL_LINK}
			j.expect(t, "c", 1, fast, fast, &pb.SlowEvidence{Disk: slow.Disk, Link: link})
		},
		"a follower's disk fails": func(t *testing.T, j *Judge) {
			j.expect(t, "a", 1, slow, fast, &pb.SlowEvidence{Disk: slow.Disk, Followers: accuses("a").Followers})
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				j := afterTwoMoves(t)
				j.expect(t, "", 3600, fast, fast, slow)
				j.expectSaturated(t, 1)
				if j.Decided() != 2 {
					t.Errorf("%d verdicts, want 2", j.Decided())
				}
				then(t, j)
			})
		})
	}
}

func TestDisksThatFailInTurnAreNotSaturated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := afterTwoMoves(t)
		j.expect(t, "b", 10, fast, slow, fast) // b stays slow without leaders
		j.expect(t, "c", 12, fast, fast, slow)

		j = afterTwoMoves(t)
		j.expect(t, "a", 12, slow, fast, fast) // a has not taken the leaders
	})
}

func TestSaturatedPeersAreNoReferenceForAVerdict(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		saturated, accuser := disk(30*ms, 8), disk(30*ms, 8)
		saturated.Disk.Saturated = true
		accuser.Followers = []*pb.SlowBroker{{NodeId: "c", Peers: []string{"b"}}}
		j := newJudge(liveBrokers(3))
		j.expect(t, "", 60, accuser, saturated, disk(300*ms, 8))
		j.expect(t, "c", 1, accuser, disk(30*ms, 8), disk(300*ms, 8))
		j.expect(t, "c", 60, accuser, saturated, disk(300*ms, 8)) // without c, the others can write more
	})
}
