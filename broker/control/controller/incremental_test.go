package controller

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"shardstream/broker/membership/link"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// nextPlan returns an incremental plan if the world uses them, and one has commands. Otherwise it returns the full plan.
func (w *planWorld) nextPlan() planned {
	w.t.Helper()
	if w.survey != nil && w.surveyedMs == w.nowMs {
		p := incrementalPlan(w.state, w.viewNow(), w.survey)
		w.survey, w.examined = p.survey, w.examined+p.examined
		if p.next == 0 {
			w.survey = nil
		}
		if len(p.commands) > 0 {
			return p
		}
		if w.survey != nil {
			w.checkNothingMissed()
		}
	}
	p := w.plan()
	w.examined += p.examined
	if w.incremental {
		w.survey, w.surveyedMs = p.survey, w.nowMs
	}
	return p
}

// checkNothingMissed checks that a look at all shards finds no change that an incremental plan should have made.
func (w *planWorld) checkNothingMissed() {
	w.t.Helper()
	p := newPlanner(w.state, w.viewNow())
	p.examine()
	p.repair()
	if missed := p.commands(); len(missed) > 0 {
		w.t.Fatalf("an incremental plan has missed %v", missed)
	}
}

// incrementalWorld returns a world at rest with streams of 100 shards, in which the next plan is incremental.
func incrementalWorld(t *testing.T, shards int, nodes ...string) *planWorld {
	w := newPlanWorld(t, nodes...)
	w.incremental = true
	for i := range shards / 100 {
		w.create(fmt.Sprint("s", i), 100)
	}
	w.settle()
	w.examined = 0
	return w
}

func TestCopiesCostTheSameInALargeCluster(t *testing.T) {
	for name, begin := range map[string]func(*planWorld){
		"repair": func(w *planWorld) {
			w.register("d3")
			w.fence("c3")
			w.nowMs += defaultReplaceAfter.Milliseconds()
		},
		"drain": func(w *planWorld) {
			w.register("d3")
			w.drain("c3")
		},
		"rebalance": func(w *planWorld) {
			w.register("d3")
			w.apply(rebalance())
		},
	} {
		t.Run(name, func(t *testing.T) {
			perCopy := func(shards int) float64 {
				w := incrementalWorld(t, shards, "a1", "b2", "c3")
				begin(w)
				copies := w.copies(w.settle)
				w.check()
				return float64(w.examined) / float64(copies)
			}
			if small, large := perCopy(600), perCopy(4000); large > 1.25*small {
				t.Errorf("the plans examine %.1f shards for each copy among 600 shards, and %.1f among 4,000", small, large)
			}
		})
	}
}

func TestIncrementalPlanExaminesOnlyChangedShards(t *testing.T) {
	w := incrementalWorld(t, 500, "a", "b", "c")
	w.apply(&pb.Command{Op: &pb.Command_NoteFrames{NoteFrames: &pb.NoteFrames{}}})
	shard := w.shards()[0]
	for _, r := range shard.Replicas {
		if r.Id != shard.Leader {
			w.corrupt(shard, r.NodeId)
			break
		}
	}
	if w.step(); w.examined != 1 || w.planned["DropReplicas"] != 1 {
		t.Errorf("the plan has examined %d shards, and the commands are %v", w.examined, w.planned)
	}
}

func TestOtherPremisesNeedAFullPlan(t *testing.T) {
	for name, change := range map[string]func(*planWorld){
		"a broker joins":     func(w *planWorld) { w.register("d") },
		"a broker is fenced": func(w *planWorld) { w.fence("c") },
		"a disk hangs":       func(w *planWorld) { w.view.health["c"] = link.Health{Stalled: true} },
		"a broker is flaky":  func(w *planWorld) { w.view.away["c"] = 2 * defaultReplaceAfter },
		"eligibility":        func(w *planWorld) { w.view.eligible["c"] = false },
		"a rebalance":        func(w *planWorld) { w.apply(rebalance()) },
	} {
		w := incrementalWorld(t, 100, "a", "b", "c")
		change(w)
		if p := incrementalPlan(w.state, w.viewNow(), w.survey); p.survey != nil || len(p.commands) > 0 {
			t.Errorf("%s: the incremental plan continues", name)
		}
	}
}

func TestWaitingCopiesOfADeletedStreamDoNotBegin(t *testing.T) {
	w := incrementalWorld(t, 600, "a1", "b2", "c3")
	w.register("d3")
	w.drain("c3")
	for w.on("d3") == 0 || w.survey == nil {
		w.step()
	}
	w.apply(&pb.Command{Op: &pb.Command_DeleteStream{DeleteStream: &pb.DeleteStream{Name: "s5", TransitionAfterMs: w.nowMs + 1000}}})
	w.settle() // it fails if the metadata refuses an item
	for _, shard := range w.shards() {
		isDeleted := metadata.IsDeleted(w.state.Stream(shard.StreamId))
		if hasMoved := metadata.ReplicaOn(shard, "d3") != nil; hasMoved == isDeleted {
			t.Fatalf("deleted: %t, but the shard is %v", isDeleted, shard)
		}
	}
}

func TestFullPlanWaitsForItsReview(t *testing.T) {
	now, before, after := time.Now(), metadata.NewState(), metadata.NewState()
	var c controller
	c.endFullPlan(now, planOutcome{state: before, next: idle, survey: &survey{shards: 10_000}})
	check := func(when string, state *metadata.State, want time.Duration) {
		t.Helper()
		if got := c.full.dueAt(state).Sub(now); got != want {
			t.Errorf("%s, the full plan is due in %v, want %v", when, got, want)
		}
	}
	check("without a change", before, idle)
	check("after a change", after, 10*time.Second)
	c.endIncrementalPlan(now, planOutcome{state: after, nextFull: time.Second, survey: c.survey})
	check("with a stream's timer", after, time.Second)
	c.endIncrementalPlan(now, planOutcome{state: after, nextFull: idle, survey: c.survey, failed: true})
	check("after a failed proposal", after, 0)
}

// returnedBroker returns a world in which the broker "c" is in sync again, and leads none of 3,000 shards.
func returnedBroker(t *testing.T) *planWorld {
	w := incrementalWorld(t, 3000, "a", "b", "c")
	w.fence("c")
	w.settle()
	w.register("c")
	w.runBrokers()
	return w
}

func (w *planWorld) ledBy(node string) int {
	return len(slices.DeleteFunc(w.shards(), func(shard *pb.Shard) bool { return metadata.LeaderNode(shard) != node }))
}

func TestLeadersAreBalancedInSmallSteps(t *testing.T) {
	w := returnedBroker(t)
	w.examined = 0
	for before := 0; w.step() > 0; before = w.ledBy("c") {
		if gained := w.ledBy("c") - before; gained > leadersPerStep {
			t.Fatalf("a broker became the leader of %d shards in one step", gained)
		}
	}
	if led := w.ledBy("c"); led != 1000 || w.examined > 3*3000 {
		t.Errorf("the broker leads %d shards, after the plans have examined %d", led, w.examined)
	}
}

func TestWaitingLeadersDoNotMoveToAnUnfitBroker(t *testing.T) {
	w := returnedBroker(t)
	w.step()
	w.view.health["c"] = link.Health{Stalled: true}
	w.settle()
	if led := w.ledBy("c"); led > 0 {
		t.Errorf("a broker with a stalled disk leads %d shards", led)
	}
}

func TestFullPlanResumesBalancing(t *testing.T) {
	w := returnedBroker(t)
	var c controller
	c.endFullPlan(time.Now(), planOutcome{balanced: true, leadersWait: w.plan().leadersWait})
	if !c.leadersDue {
		t.Error("the next full plan would discard the waiting moves of leaders")
	}
}
