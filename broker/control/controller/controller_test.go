package controller

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"shardstream/broker/membership/link"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const (
	stateLive   = pb.BrokerState_BROKER_STATE_LIVE
	stateFenced = pb.BrokerState_BROKER_STATE_FENCED
)

func TestKilledBrokerIsFencedWithinMilliseconds(t *testing.T) {
	inControlWorld(t, func(w *controlWorld) {
		pass(3 * time.Second)
		w.nodes["b"].end()
		if took := w.awaitState("b", stateFenced); took > 50*time.Millisecond {
			t.Fatalf("fenced after %v", took)
		}
		if n := w.raft.times("FenceBroker"); n != 1 {
			t.Fatalf("%d FenceBroker commands for one failure", n)
		}
		w.start("b")
		pass(12 * time.Second)
		if w.broker("b").State != stateLive || w.raft.times("FenceBroker") != 1 {
			t.Fatal(w.broker("b"), w.raft.commands)
		}
	})
}

func TestFrozenBrokerIsFencedAndReadmitted(t *testing.T) {
	inControlWorld(t, func(w *controlWorld) {
		pass(3 * time.Second)
		b := w.nodes["b"]
		b.freeze(true)
		if took := w.awaitState("b", stateFenced); took < 550*time.Millisecond || took > 700*time.Millisecond {
			t.Fatalf("fenced after %v", took)
		}
		pass(10 * time.Second)
		if w.broker("b").State != stateFenced {
			t.Fatal("unfenced while frozen")
		}
		b.freeze(false)
		if took := w.awaitState("b", stateLive); took > 3*time.Second {
			t.Fatalf("unfenced after %v", took)
		}
		w.await("the broker gets answers again", func() bool { return b.session.SinceResponse() < 200*time.Millisecond })
		if w.raft.times("FenceBroker") != 1 || w.raft.times("UnfenceBroker") != 1 {
			t.Fatal(w.raft.commands)
		}
	})
}

func TestBeatAnswerSaysFenced(t *testing.T) {
	inControlWorld(t, func(w *controlWorld) {
		pass(time.Second)
		w.nodes["b"].health.Store(&link.Health{Stalled: true}) // otherwise the controller readmits the broker
		pass(time.Second)
		w.raft.apply(fenceCommand(decision{"b", w.broker("b").Incarnation, "test"}))
		w.await("an answer says that the broker is fenced", func() bool {
			answer, err := w.nodes["a"].service.Beat(w.ctx, &pb.Beat{NodeId: "b", Incarnation: w.broker("b").Incarnation, DiskStalled: true})
			return err == nil && answer.Fenced
		})
	})
}

func TestKilledRaftLeaderIsFencedByTheNext(t *testing.T) {
	inControlWorld(t, func(w *controlWorld) {
		pass(3 * time.Second)
		w.nodes["a"].end()
		pass(time.Second)
		if !w.nodes["b"].suspects.Load() {
			t.Fatal("nobody suspects the raft leader, although its address refuses connections")
		}
		w.raft.appoint("b")
		if took := w.awaitState("a", stateFenced); took > 150*time.Millisecond {
			t.Fatalf("fenced after %v", took)
		}
		pass(12 * time.Second)
		if w.broker("c").State != stateLive || w.broker("b").State != stateLive {
			t.Fatal(w.raft.commands)
		}
	})
}

func TestRaftLeaderThatAnswersNoBeatsIsSuspected(t *testing.T) {
	inControlWorld(t, func(w *controlWorld) {
		pass(3 * time.Second)
		w.nodes["b"].freeze(true) // its own pause is no evidence against the raft leader
		pass(time.Second)
		w.nodes["b"].freeze(false)
		pass(3 * time.Second)
		if w.nodes["b"].suspects.Load() {
			t.Fatal("a raft leader that answers is suspected")
		}
		w.nodes["a"].mute.Store(true)
		defer w.nodes["a"].mute.Store(false)
		if took := w.await("b suspects a", w.nodes["b"].suspects.Load); took < 500*time.Millisecond || took > silenceLimit+link.HeartbeatEvery {
			t.Fatalf("suspected after %v", took)
		}
	})
}

func TestFrozenRaftLeaderIsFencedAfterOneProbe(t *testing.T) {
	inControlWorld(t, func(w *controlWorld) {
		pass(3 * time.Second)
		w.nodes["a"].freeze(true)
		pass(2 * time.Second)
		w.raft.appoint("b")
		if took := w.awaitState("a", stateFenced); took < probeTimeout || took > probeTimeout+100*time.Millisecond {
			t.Fatalf("fenced after %v", took)
		}
		w.nodes["a"].freeze(false)
		w.awaitState("a", stateLive)
		pass(12 * time.Second)
		if w.raft.times("FenceBroker") != 1 {
			t.Fatal(w.raft.commands)
		}
	})
}

// TestPreviousRaftLeaderOnOverloadedMachine checks that the previous raft leader is not
// fenced for a slow answer if the machine is overloaded. The overload may have caused the
// election.
func TestPreviousRaftLeaderOnOverloadedMachine(t *testing.T) {
	for lag, fences := range map[time.Duration]int{0: 1, 100 * time.Millisecond: 0} {
		inControlWorld(t, func(w *controlWorld) {
			pass(3 * time.Second)
			w.late.Store(int64(lag))
			w.net.mu.Lock()
			w.net.slow = 300 * time.Millisecond
			w.net.mu.Unlock()
			w.raft.appoint("b")
			pass(500 * time.Millisecond)
			if n := w.raft.times("FenceBroker"); n != fences {
				t.Errorf("lag %v: %d fenced", lag, n)
			}
		})
	}
}

func TestLiveRaftLeaderIsNotFencedAfterAnElection(t *testing.T) {
	inControlWorld(t, func(w *controlWorld) {
		for _, next := range []string{"b", "c", "a", "b"} {
			pass(3 * time.Second)
			w.raft.appoint(next)
		}
		pass(10 * time.Second)
		if n := w.raft.times("FenceBroker"); n != 0 {
			t.Fatal(w.raft.commands)
		}
		for name, n := range w.nodes {
			if since := n.session.SinceResponse(); since > 200*time.Millisecond {
				t.Errorf("%s was answered %v ago", name, since)
			}
		}
	})
}

// TestAnswersStopWithTheLeader checks that brokers get no answers to their beats while
// there is no raft leader. The read lease relies on that.
func TestAnswersStopWithTheLeader(t *testing.T) {
	inControlWorld(t, func(w *controlWorld) {
		pass(time.Second)
		w.raft.appoint("")
		pass(500 * time.Millisecond)
		for name, n := range w.nodes {
			if since := n.session.SinceResponse(); since < 400*time.Millisecond {
				t.Errorf("%s was answered %v ago, although there is no raft leader", name, since)
			}
		}
	})
}

func TestStoppingBrokerBecomesStopping(t *testing.T) {
	inControlWorld(t, func(w *controlWorld) {
		pass(time.Second)
		w.nodes["b"].health.Store(&link.Health{Stopping: true})
		if took := w.awaitState("b", pb.BrokerState_BROKER_STATE_STOPPING); took > 100*time.Millisecond {
			t.Fatalf("after %v", took)
		}
	})
}

// A move of a leader makes gateways retry the puts in flight, and a restoring broker would reject those retries.
func TestNoLeaderMovesToARestoringBroker(t *testing.T) {
	inControlWorld(t, func(w *controlWorld) {
		for _, restoring := range []bool{true, false} {
			w.nodes["b"].health.Store(&link.Health{Restoring: restoring})
			pass(2 * returnDelay)
			service := w.nodes["a"].service
			view, looksAgain := service.current.Load().view(time.Now(), service.Control.Meta.State())
			if view.eligible["b"] == restoring || looksAgain != restoring || w.broker("b").State != stateLive {
				t.Errorf("restoring: %v, eligible: %v, looks again: %v, state: %v", restoring, view.eligible["b"], looksAgain, w.broker("b").State)
			}
		}
	})
}

func TestStreamBecomesActive(t *testing.T) {
	inControlWorld(t, func(w *controlWorld) {
		pass(time.Second)
		w.create("s", time.Second)
		took := w.await("the stream is active", func() bool { return w.active("s") })
		if took < 900*time.Millisecond || took > 1200*time.Millisecond {
			t.Fatalf("after %v", took)
		}
	})
}

// TestRefusedChangeDelaysNoOther checks that the controller continues with the other commands of a
// plan when one command is refused.
func TestRefusedChangeDelaysNoOther(t *testing.T) {
	inControlWorld(t, func(w *controlWorld) {
		pass(time.Second)
		first := w.create("first", time.Second)
		w.create("second", time.Second)
		var allowed atomic.Bool
		w.raft.before.Store(new(func(_ string, c *pb.Command) error {
			if c.GetActivateStream().GetStreamId() == first && !allowed.Load() {
				return stream.Errorf(stream.Stale, "fake", "some broker does not know this command")
			}
			return nil
		}))
		w.await("the second stream is active", func() bool { return w.active("second") })
		if w.active("first") {
			t.Error("the first stream is active")
		}
		allowed.Store(true)
		w.await("the first stream is active", func() bool { return w.active("first") })
	})
}

// TestOutdatedPlacementIsRepeated changes the metadata after the raft leader has placed new shards,
// and before the command is applied. The caller must still succeed.
func TestOutdatedPlacementIsRepeated(t *testing.T) {
	create := func(limit uint32) *pb.Command {
		return &pb.Command{Op: &pb.Command_CreateStream{CreateStream: &pb.CreateStream{Name: "new", ShardCount: 1, CreatingLimit: limit}}}
	}
	split := &pb.Command{Op: &pb.Command_Reshard{Reshard: &pb.Reshard{StreamId: 1, Kind: pb.ReshardKind_RESHARD_KIND_SPLIT, SplitAtHi: 1}}}
	stop := stopCommand(&pb.Broker{NodeId: "c", Incarnation: 1})
	activate := &pb.Command{TimeMs: time.Now().UnixMilli(), Op: &pb.Command_ActivateStream{ActivateStream: &pb.ActivateStream{StreamId: 2}}}
	for name, c := range map[string]struct{ command, between *pb.Command }{
		"a limit ends":                {create(1), activate},
		"a broker stops":              {create(0), stop},
		"a broker stops, for a split": {split, stop},
	} {
		inControlWorld(t, func(w *controlWorld) {
			w.create("active", 0)
			w.create("creating", time.Minute)
			pass(2 * time.Second)
			w.raft.before.Store(new(func(_ string, got *pb.Command) error {
				if got == c.command {
					w.raft.apply(c.between)
				}
				return nil
			}))
			if result, err := w.nodes["a"].control.Propose(w.ctx, c.command); err != nil || result.Error != 0 {
				t.Errorf("%s: %v, %v", name, result, err)
			}
		})
	}
}

// create creates a stream that becomes ACTIVE after the delay. All its replicas are on
// their disks.
func (w *controlWorld) create(name string, delay time.Duration) (id uint64) {
	w.t.Helper()
	return w.createStream(&pb.CreateStream{Name: name, ShardCount: 2, TransitionAfterMs: time.Now().Add(delay).UnixMilli()})
}

func (w *controlWorld) createStream(c *pb.CreateStream) (id uint64) {
	w.t.Helper()
	create := &pb.Command{Op: &pb.Command_CreateStream{CreateStream: c}}
	result, err := w.nodes["c"].control.Propose(w.ctx, create) // c forwards the command to the raft leader
	if err != nil || result.Error != 0 {
		w.t.Fatal(result, err)
	}
	for _, shard := range w.nodes["a"].meta.State().Shards(result.StreamId) {
		if len(shard.Replicas) != 3 {
			w.t.Fatalf("the leader placed %v", shard)
		}
		for _, r := range shard.Replicas {
			created := &pb.Command{Op: &pb.Command_ReplicasCreated{ReplicasCreated: &pb.ReplicasCreated{
				NodeId: r.NodeId, Incarnation: 1, Replicas: []*pb.ReplicaRef{{StreamId: result.StreamId, Shard: shard.Number, ReplicaId: r.Id}},
			}}}
			if result, err := w.nodes[r.NodeId].control.Propose(w.ctx, created); err != nil || result.Error != 0 {
				w.t.Fatal(result, err)
			}
		}
	}
	return result.StreamId
}

func (w *controlWorld) active(name string) bool {
	return w.nodes["a"].meta.State().StreamByName(name).Status == pb.StreamStatus_STREAM_STATUS_ACTIVE
}

func TestReplacedProcessIsTold(t *testing.T) {
	inControlWorld(t, func(w *controlWorld) {
		pass(time.Second)
		w.raft.apply(registerCommand("b", "another", metadata.FeatureLevel))
		n := w.nodes["b"]
		w.await("the previous process learns that another one has registered", func() bool { return n.superseded.Load() != nil })
		if err := *n.superseded.Load(); !errors.Is(err, stream.Stale) {
			t.Fatal(err)
		}
	})
}

func TestSecondNodeWithTheIDOfALiveNodeIsRefused(t *testing.T) {
	inControlWorld(t, func(w *controlWorld) {
		pass(time.Second)
		register := func(disk string) error {
			_, err := w.nodes["b"].control.Propose(w.ctx, registerCommand("b", disk, metadata.FeatureLevel))
			return err
		}
		if err := register("another"); !errors.Is(err, stream.AlreadyExists) {
			t.Fatal(err)
		}
		w.nodes["b"].freeze(true)
		w.awaitState("b", stateFenced)
		w.nodes["b"].freeze(false)
		// Once the first process is gone, the node can register with an empty disk.
		w.nodes["b"].end()
		pass(5 * time.Second)
		w.nodes["b"].control.Conns = link.NewConns(w.net.dial)
		if err := register("another"); err != nil {
			t.Fatal(err)
		}
		w.nodes["b"].control.Conns.Close()
	})
}

func TestBrokersProposeOnlyCommandsAboutThemselves(t *testing.T) {
	inControlWorld(t, func(w *controlWorld) {
		pass(time.Second)
		for _, c := range []*pb.Command{
			{Op: &pb.Command_ReplicasCreated{ReplicasCreated: &pb.ReplicasCreated{NodeId: "c", Incarnation: 1}}},
			{Op: &pb.Command_MarkSuspect{MarkSuspect: &pb.MarkSuspect{NodeId: "c", Incarnation: 1}}},
			{Op: &pb.Command_AlterInSync{AlterInSync: &pb.AlterInSync{NodeId: "c", Incarnation: 1}}},
			{Op: &pb.Command_StopBroker{StopBroker: &pb.StopBroker{NodeId: "c", Incarnation: 1}}},
			{Op: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{Broker: &pb.Broker{NodeId: "d", DiskId: "x", FeatureLevel: metadata.FeatureLevel}}}},
			{Op: &pb.Command_FenceBroker{FenceBroker: &pb.FenceBroker{NodeId: "b", Incarnation: 1}}},
			{Op: &pb.Command_InitCluster{InitCluster: &pb.InitCluster{}}},
			{Op: &pb.Command_RemoveStream{RemoveStream: &pb.RemoveStream{StreamId: 1}}},
			{},
		} {
			if result, err := w.nodes["b"].control.Propose(w.ctx, c); !errors.Is(err, stream.Invalid) {
				t.Errorf("%s: %v, %v", metadata.CommandName(c), result, err)
			}
		}
		n := w.nodes["b"]
		n.control.ClusterID = func() string { return "another" }
		if _, err := n.control.Propose(w.ctx, stopCommand(&pb.Broker{NodeId: "b", Incarnation: 1})); !errors.Is(err, stream.Invalid) {
			t.Error("a command of another cluster's broker was accepted:", err)
		}
	})
}

func TestCommandsWaitForARaftLeader(t *testing.T) {
	inControlWorld(t, func(w *controlWorld) {
		w.raft.appoint("")
		time.AfterFunc(3*time.Second, func() { w.raft.appoint("c") })
		began := time.Now()
		if _, err := w.nodes["b"].control.ReadIndex(w.ctx); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took < 3*time.Second || took > 4*time.Second {
			t.Fatalf("after %v", took)
		}
		w.raft.appoint("")
		ctx, cancel := context.WithTimeout(w.ctx, time.Second)
		defer cancel()
		if _, err := w.nodes["b"].control.Propose(ctx, deleteCommand("x")); !errors.Is(err, stream.Unavailable) {
			t.Fatal(err)
		}
	})
}

func deleteCommand(name string) *pb.Command {
	return &pb.Command{Op: &pb.Command_DeleteStream{DeleteStream: &pb.DeleteStream{Name: name}}}
}

// TestUnknownOutcomesAreNotRepeated checks that Propose does not repeat a command that may have
// been applied, unless the command is idempotent.
func TestUnknownOutcomesAreNotRepeated(t *testing.T) {
	for _, at := range []string{"a", "b"} { // a is the raft leader; b forwards to a
		for _, c := range []struct {
			name    string
			command *pb.Command
			kind    stream.Kind // of the first failure
			tries   int
			ok      bool
		}{
			{"unknown", deleteCommand("x"), stream.Timeout, 1, false},
			{"not applied", deleteCommand("x"), stream.Unavailable, 2, true},
			{"another leader", deleteCommand("x"), stream.NotLeader, 2, true},
			{"harmless", stopCommand(&pb.Broker{NodeId: at, Incarnation: 1}), stream.Timeout, 2, true},
			{"registration", registerCommand(at, "disk of "+at, metadata.FeatureLevel), stream.Timeout, 1, false},
			{"fault", deleteCommand("x"), stream.Internal, 1, false},
		} {
			inControlWorld(t, func(w *controlWorld) {
				pass(time.Second)
				tries := 0
				w.raft.after.Store(new(func(_ string, got *pb.Command) error {
					if metadata.CommandName(got) != metadata.CommandName(c.command) {
						return nil
					}
					if tries++; tries == 1 {
						return stream.Errorf(c.kind, "fake", "failed")
					}
					return nil
				}))
				_, err := w.nodes[at].control.Propose(w.ctx, c.command)
				if tries != c.tries || (err == nil) != c.ok {
					t.Errorf("%s at %s: %d tries, %v", c.name, at, tries, err)
				}
			})
		}
	}
}

// TestUnreachableRaftLeaderDelaysOnlyUntilTheNext checks that proposals continue at the next raft
// leader if the known leader is dead or frozen. A command that could not be sent is safe to repeat.
func TestUnreachableRaftLeaderDelaysOnlyUntilTheNext(t *testing.T) {
	for _, frozen := range []bool{false, true} {
		inControlWorld(t, func(w *controlWorld) {
			pass(time.Second)
			if frozen {
				w.nodes["b"].control.Conns.Close() // so that b needs a new connection
				w.nodes["b"].control.Conns = link.NewConns(w.net.dial)
				w.nodes["a"].freeze(true)
			} else {
				w.nodes["a"].end()
				// Commands that are being sent at this moment have an unknown outcome.
				pass(100 * time.Millisecond)
			}
			time.AfterFunc(2*time.Second, func() { w.raft.appoint("c") })
			began := time.Now()
			result, err := w.nodes["b"].control.Propose(w.ctx, deleteCommand("x"))
			if err != nil || stream.Kind(result.Error) != stream.NotFound {
				t.Error(result, err)
			}
			if _, err := w.nodes["b"].control.ReadIndex(w.ctx); err != nil {
				t.Error(err)
			}
			if took := time.Since(began); took > 3*time.Second+200*time.Millisecond {
				t.Errorf("frozen %v: after %v", frozen, took)
			}
		})
	}
}

func TestMedianOfClocks(t *testing.T) {
	for _, c := range []struct {
		nodes   int
		offsets []int64
		soFar   int64
		want    int64
		ok      bool
	}{
		{1, []int64{0}, 0, 0, true},
		{3, []int64{0}, 0, 0, false},
		{3, []int64{0, 31_536_000_000}, 3, 0, true},
		{3, []int64{0, -31_536_000_000}, -3, 0, true},
		{3, []int64{0, 400}, 300, 400, true},
		{3, []int64{0, 5, 31_536_000_000}, 31_536_000_000, 5, true},
		{5, []int64{-3, 2, 99_999, 1, -99_999}, 0, 1, true},
		{0, nil, 0, 0, false},
	} {
		table := clockTable{}
		for i, o := range c.offsets {
			table.set(string(rune('a'+i)), 1000+o, 1000)
		}
		if got, ok := table.median(c.nodes, c.soFar); got != c.want || ok != c.ok {
			t.Errorf("%+v: %d, %v", c, got, ok)
		}
	}
	table := clockTable{"a": 0, "b": 7}
	table.keep(map[string]bool{"b": true})
	if got, _ := table.median(1, 0); got != 7 || len(table) != 1 {
		t.Fatal(got, table)
	}
}
