package metadata

import (
	"fmt"
	"testing"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

func TestFenceMovesEverythingInOneEntry(t *testing.T) {
	w := newCluster(t, "a", "b", "c")
	led := w.active("led", 2000, "a", "b", "c")
	followed := w.active("followed", 1, "b", "a", "c")
	alone := w.active("alone", 1, "a")
	before := w.s.Shard(followed, 0)
	w.refuses(stream.Stale, fence("a", 2))
	w.refuses(stream.Stale, fence("nobody", 0))
	w.now = 7000
	w.must(fence("a", 1))
	for _, sh := range w.s.Shards(led) {
		if shape(sh) != "[a] b* c" || sh.GetEpoch() != 3 {
			t.Fatalf("shard %v", sh)
		}
	}
	w.looks(followed, "b* [a] c")
	if sh := w.s.Shard(followed, 0); sh.GetEpoch() != before.GetEpoch() || sh.GetVersion() != before.GetVersion()+1 {
		t.Errorf("fencing a follower must keep the epoch and raise the version: %v", sh)
	}
	w.looks(alone, "a") // the shard is offline, and broker a stays in sync
	if b := w.s.Broker("a"); w.broker("a") != "FENCED 1" || b.GetChangedMs() != 7000 || b.GetReason() != "silent" {
		t.Errorf("broker %v", b)
	}
	same := w.s.Shard(led, 0)
	w.must(fence("a", 1))
	if w.s.Shard(led, 0) != same {
		t.Error("a repeat changed something")
	}

	// At min-in-sync, a fenced broker stays in the in-sync set (I1).
	w.must(fence("b", 1))
	w.looks(led, "[a] b c*")
	w.looks(followed, "b [a] c*")
	// If all members are fenced, the first member to return leads.
	w.must(fence("c", 1))
	w.looks(led, "[a] b c")
	if sh := w.s.Shard(led, 0); sh.GetLeader() != 0 || sh.GetEpoch() != 5 {
		t.Errorf("offline: %v", sh)
	}
	w.refuses(stream.Stale, unfence("b", 9))
	w.must(unfence("a", 1))
	w.looks(led, "[a] b c")
	w.looks(alone, "a*")
	w.must(unfence("b", 1))
	w.looks(led, "[a] b* c")
	epoch := w.s.Shard(led, 0).GetEpoch()
	w.must(unfence("c", 1))
	w.must(unfence("c", 1))
	if w.looks(led, "[a] b* c"); w.s.Shard(led, 0).GetEpoch() != epoch || w.broker("c") != "LIVE 1" {
		t.Errorf("unfencing a follower moved the leader: %v", w.s.Shard(led, 0))
	}
}

// TestOfflineKeepsItsMembers checks that fencing does not shrink an offline shard's in-sync set.
func TestOfflineKeepsItsMembers(t *testing.T) {
	w := newCluster(t, "a", "b", "c")
	id := w.active("s", 1, "a", "b", "c")
	w.must(suspect("b", 1, w.refs(id, "b")...))
	w.must(suspect("c", 1, w.refs(id, "c")...))
	w.looks(id, "a* b~ c~")
	w.must(fence("a", 1))
	w.looks(id, "a b~ c~")
	w.must(fence("b", 1))
	w.looks(id, "a b~ c~")
	w.must(unfence("a", 1))
	w.looks(id, "a* b~ c~")
}

func TestRegisterWithTheSameDisk(t *testing.T) {
	w := newCluster(t, "a", "b", "c")
	id := w.active("s", 1, "a", "b", "c")
	alone := w.active("alone", 1, "a")
	w.must(fence("a", 1))
	c := rejoin("a", "disk-a", 1)
	b := c.GetRegisterBroker().GetBroker()
	b.GrpcAddress, b.RaftAddress, b.GossipAddress, b.HttpAddress, b.Zone, b.FeatureLevel = "g", "r", "m", "h", "z2", 5
	w.must(c)
	w.looks(id, "[a] b* c")
	w.looks(alone, "a*")
	got := w.s.Broker("a")
	if got.GetGrpcAddress() != "g" || got.GetRaftAddress() != "r" || got.GetGossipAddress() != "m" || got.GetHttpAddress() != "h" ||
		got.GetZone() != "z2" || got.GetFeatureLevel() != 5 || w.broker("a") != "LIVE 2" {
		t.Errorf("broker %v", got)
	}
	// Broker b restarts before the controller fences it.
	w.must(rejoin("b", "disk-b", 1))
	w.looks(id, "[a] b c*")
	w.brokerIs("b", "LIVE 2")
}

// TestRegisterWithAnotherDisk checks that a different or rolled-back disk invalidates the broker's
// replica ids (I8, I11).
func TestRegisterWithAnotherDisk(t *testing.T) {
	for name, c := range map[string]*pb.Command{
		"another disk": rejoin("a", "empty", 0), "emptied": rejoin("a", "disk-a", 0),
		"rolled back": rejoin("a", "disk-a", 1), "from the future": rejoin("a", "disk-a", 3),
	} {
		t.Run(name, func(t *testing.T) {
			w := newCluster(t, "a", "b", "c")
			w.must(rejoin("a", "disk-a", 1)) // incarnation 2
			three := w.active("three", 1, "a", "b", "c")
			two := w.active("two", 1, "a", "b")
			one := w.active("one", 1, "a")
			forming := w.must(create("forming", 1, "b", "a")).GetStreamId()
			w.must(created("a", 2, w.refs(forming, "a")...))
			leaving := w.active("leaving", 1, "a", "b")
			w.must(deleteName("leaving", 0))
			last := w.s.Cluster().GetNextReplicaId() - 1
			w.must(c)
			w.looks(three, "[a?] b* c")
			w.looks(two, "[a?] b* a!")
			w.looks(one, "[a?] a!")
			w.looks(forming, "[b?] [a?]")
			w.looks(leaving, "b* a!")
			for _, id := range []uint64{three, two, one, forming} {
				if r := on(w.s.Shard(id, 0), "a"); r.GetId() <= last {
					t.Errorf("replica id %d is not new", r.GetId())
				}
			}
			// A second disk change also invalidates the NEW replica.
			w.must(rejoin("a", "another one", 0))
			w.looks(two, "[a?] b* a!")

			// At min-in-sync, a replica that has caught up replaces the LOST member.
			w.must(created("a", 4, w.refs(two, "a")...))
			sh := w.s.Shard(two, 0)
			w.yields("NONE", alter("b", 1, adding(inSync(sh, "b", "a"), sh, "a", 4)))
			w.looks(two, "a b*")
		})
	}
}

// TestRegisterAfterUpgrade checks that the disk id alone identifies the disk of a broker below
// FeatureIncarnation.
func TestRegisterAfterUpgrade(t *testing.T) {
	w := newWorld(t, "a")
	id := w.active("s", 1, "a")
	w.must(register("a", "disk-a"))
	w.looks(id, "a*")
	w.must(rejoin("a", "disk-a", 0))
	w.looks(id, "a*")
	w.must(rejoin("a", "disk-a", 0)) // an upgraded broker must send its last incarnation
	w.looks(id, "[a?] a!")
}

func TestStopBroker(t *testing.T) {
	w := newCluster(t, "a", "b", "c")
	three := w.active("three", 1, "a", "b", "c")
	two := w.active("two", 1, "a", "b")
	one := w.active("one", 1, "a")
	w.refuses(stream.Stale, stop("a", 2))
	w.must(stop("a", 1))
	w.looks(three, "[a] b* c")
	w.looks(two, "a b*")
	w.looks(one, "a*") // no other broker can lead
	w.brokerIs("a", "STOPPING 1")
	w.refuses(stream.Stale, create("new", 1, "a"))
	sh := w.s.Shard(three, 0)
	w.yields("STALE", alter("b", 1, adding(inSync(sh, "a", "b", "c"), sh, "a", 1))) // a stopping broker cannot rejoin
	// A stopping broker leads if no other broker can, and hands over at the next
	// StopBroker.
	w.must(fence("b", 1))
	w.looks(two, "a* b")
	w.must(unfence("b", 1))
	w.looks(two, "a* b")
	w.must(stop("a", 1))
	w.looks(two, "a b*")
	// Two stopping brokers do not pass a leadership back and forth.
	w.must(stop("b", 1))
	same := w.s.Shard(two, 0)
	w.must(stop("a", 1))
	w.must(stop("b", 1))
	if w.s.Shard(two, 0) != same {
		t.Errorf("the leadership moved between two stopping brokers: %v", w.s.Shard(two, 0))
	}
	w.must(fence("a", 1))
	w.refuses(stream.WrongState, stop("a", 1))
	w.must(rejoin("a", "disk-a", 1))
	w.brokerIs("a", "LIVE 2")
	w.looks(one, "a*")
}

func TestAlterInSync(t *testing.T) {
	w := newCluster(t, "a", "b", "c", "d")
	id := w.active("s", 1, "a", "b", "c")
	sh := w.s.Shard(id, 0)
	w.items(add(placeOn(sh, "d")))
	w.must(created("d", 1, w.refs(id, "d")...))
	sh = w.s.Shard(id, 0)
	w.looks(id, "a* b c [d]")

	w.refuses(stream.Stale, alter("a", 2, inSync(sh, "a", "b")))
	for name, c := range map[string]struct {
		change *pb.InSyncChange
		want   string
	}{
		"unknown shard":     {&pb.InSyncChange{StreamId: id, Shard: 7}, "NOT_FOUND"},
		"old epoch":         {&pb.InSyncChange{StreamId: id, Epoch: sh.GetEpoch() - 1, Version: sh.GetVersion(), InSync: sh.GetInSync()[:2]}, "STALE"},
		"old version":       {&pb.InSyncChange{StreamId: id, Epoch: sh.GetEpoch(), Version: sh.GetVersion() - 1, InSync: sh.GetInSync()[:2]}, "STALE"},
		"below min-in-sync": {inSync(sh, "a"), "INVALID"},
		"without leader":    {inSync(sh, "b", "c"), "INVALID"},
		"unnamed addition":  {inSync(sh, "a", "b", "d"), "INVALID"},
		"twice":             {inSync(sh, "a", "b", "b"), "INVALID"},
		"added is missing":  {adding(inSync(sh, "a", "b"), sh, "d", 1), "INVALID"},
		"added is a member": {adding(inSync(sh, "a", "b"), sh, "b", 1), "INVALID"},
		"unknown replica":   {&pb.InSyncChange{StreamId: id, Epoch: sh.GetEpoch(), Version: sh.GetVersion(), InSync: []uint64{sh.GetLeader(), 77}, Added: 77}, "INVALID"},
	} {
		if got := w.items(alter("a", 1, c.change)); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
	w.yields("STALE", alter("b", 1, inSync(sh, "a", "b"))) // change proposed by a follower
	if w.s.Shard(id, 0) != sh {
		t.Fatal("a refused change changed the shard")
	}

	// If a command changes one in-sync set twice, the second change is stale (I10).
	w.yields("NONE STALE", alter("a", 1, inSync(sh, "a", "b"), inSync(sh, "a", "c")))
	w.looks(id, "a* b [c] [d]")

	// If the new member may not join, the version still rises, so that the leader
	// stops waiting for that member (I3).
	for name, spoil := range map[string]func(w *world) uint64{
		"another incarnation": func(*world) uint64 { return 9 },
		"fenced":              func(w *world) uint64 { w.must(fence("c", 1)); return 1 },
		"suspect":             func(w *world) uint64 { w.must(suspect("c", 1, w.refs(id, "c")...)); return 1 },
		"stopping":            func(w *world) uint64 { w.must(stop("c", 1)); return 1 },
	} {
		w := &world{tb: t, s: w.s, index: w.index, now: w.now}
		incarnation := spoil(w)
		sh := w.s.Shard(id, 0)
		if got := w.items(alter("a", 1, adding(inSync(sh, "a", "b", "c"), sh, "c", incarnation))); got != "STALE" {
			t.Errorf("%s: %s", name, got)
		}
		now := w.s.Shard(id, 0)
		if now.GetVersion() != sh.GetVersion()+1 || now.GetEpoch() != sh.GetEpoch() || len(now.GetInSync()) != 2 {
			t.Errorf("%s: %v after %v", name, now, sh)
		}
	}
	// At min-in-sync, d replaces b in one change.
	sh = w.s.Shard(id, 0)
	w.yields("NONE", alter("a", 1, adding(inSync(sh, "a", "d"), sh, "d", 1)))
	w.looks(id, "a* [b] [c] d")
}

// TestMinInSyncRises adds replicas to a shard that started on one broker.
func TestMinInSyncRises(t *testing.T) {
	w := newCluster(t, "a", "b", "c")
	id := w.active("s", 1, "a")
	sh := w.s.Shard(id, 0)
	change := func(factor, floor uint32) *pb.FactorChange {
		sh := w.s.Shard(id, 0)
		return &pb.FactorChange{StreamId: id, Version: sh.GetVersion(), ReplicationFactor: factor, MinInSync: floor}
	}
	for _, c := range []struct {
		change *pb.FactorChange
		want   string
	}{
		{change(0, 0), "INVALID"},
		{change(1, 2), "INVALID"},
		{change(3, 2), "WRONG_STATE"},
		{&pb.FactorChange{StreamId: 99}, "NOT_FOUND"},
		{&pb.FactorChange{StreamId: id, Version: 1, ReplicationFactor: 3}, "STALE"},
		{change(1, 1), "NONE"},
	} {
		if got := w.items(factors(c.change)); got != c.want || w.s.Shard(id, 0) != sh {
			t.Errorf("%v: %s, want %s", c.change, got, c.want)
		}
	}
	w.yields("NONE", factors(change(3, 0)))
	sh = w.s.Shard(id, 0)
	w.yields("NONE NONE ALREADY_EXISTS", add(placeOn(sh, "b"), placeOn(sh, "c"), placeOn(sh, "a")))
	w.must(created("b", 1, w.refs(id, "b")...))
	w.must(created("c", 1, w.refs(id, "c")...))
	w.looks(id, "a* [b] [c]")
	sh = w.s.Shard(id, 0)
	w.items(alter("a", 1, adding(inSync(sh, "a", "b"), sh, "b", 1)))
	sh = w.s.Shard(id, 0)
	if sh.GetMinInSync() != 2 || sh.GetReplicationFactor() != 3 {
		t.Errorf("shard %v", sh)
	}
	w.yields("INVALID", alter("a", 1, inSync(sh, "a"))) // shrinking below min-in-sync
	w.yields("INVALID", factors(change(3, 1)))          // lowering min-in-sync
	if got := w.items(factors(change(1, 1))); got != "NONE" || w.s.Shard(id, 0).GetMinInSync() != 1 {
		t.Errorf("a factor of one: %s", got)
	}
}

func TestMoveLeaders(t *testing.T) {
	w := newCluster(t, "a", "b", "c", "d")
	id := w.active("s", 1, "a", "b", "c")
	sh := w.s.Shard(id, 0)
	stale := changeOf(sh, "b")
	stale.Version--
	w.yields("STALE NOT_FOUND NOT_FOUND NONE", move(stale, &pb.ReplicaChange{StreamId: 99}, &pb.ReplicaChange{StreamId: id, Version: sh.GetVersion()}, changeOf(sh, "a")))
	if w.s.Shard(id, 0) != sh {
		t.Error("the shard changed although no leader moved")
	}
	w.yields("NONE", move(changeOf(sh, "b")))
	w.looks(id, "a b* c")
	if now := w.s.Shard(id, 0); now.GetEpoch() != sh.GetEpoch()+1 {
		t.Errorf("shard %v", now)
	}
	w.must(fence("c", 1))
	w.must(suspect("a", 1, w.refs(id, "a")...))
	sh = w.s.Shard(id, 0)
	w.yields("WRONG_STATE WRONG_STATE", move(changeOf(sh, "a"), changeOf(sh, "c")))
}

func TestAddAndDropReplicas(t *testing.T) {
	w := newCluster(t, "a", "b", "c", "d")
	id := w.active("s", 1, "a", "b", "c")
	sh := w.s.Shard(id, 0)
	w.must(fence("d", 1))
	w.yields("WRONG_STATE ALREADY_EXISTS WRONG_STATE", add(placeOn(sh, "d"), placeOn(sh, "b"), placeOn(sh, "nobody")))
	w.must(unfence("d", 1))
	w.yields("NONE", add(placeOn(sh, "d")))
	w.looks(id, "a* b c [d?]")
	sh = w.s.Shard(id, 0)
	w.yields("WRONG_STATE NONE WRONG_STATE NOT_FOUND", drop(changeOf(sh, "a"), changeOf(sh, "b"), changeOf(sh, "c"), &pb.ReplicaChange{StreamId: id, Version: sh.GetVersion(), ReplicaId: 99}))
	w.looks(id, "a* c [d?]")
	w.yields("STALE", drop(changeOf(sh, "d")))
	// An offline shard can drop only empty replicas.
	w.must(created("d", 1, w.refs(id, "d")...))
	w.items(add(placeOn(w.s.Shard(id, 0), "b")))
	w.must(fence("a", 1))
	w.must(fence("c", 1))
	w.looks(id, "a c [d] [b?]")
	sh = w.s.Shard(id, 0)
	w.yields("WRONG_STATE WRONG_STATE NONE", drop(changeOf(sh, "d"), changeOf(sh, "a"), changeOf(sh, "b")))
	w.must(deleteID(id))
	sh = w.s.Shard(id, 0)
	w.yields("WRONG_STATE", drop(changeOf(sh, "d")))
	w.yields("WRONG_STATE", add(placeOn(sh, "b")))
}

func TestCreateContinuesWithoutADeadBroker(t *testing.T) {
	w := newCluster(t, "a", "b", "c", "d")
	id := w.must(create("s", 1, "c", "a", "b")).GetStreamId()
	w.must(created("a", 1, w.refs(id, "a")...))
	w.must(fence("c", 1))
	w.must(created("b", 1, w.refs(id, "b")...))
	w.looks(id, "[c?] [a] [b]")
	w.refuses(stream.WrongState, activate(id))
	fork := &world{tb: t, s: w.s, index: w.index, now: w.now}
	sh := w.s.Shard(id, 0)
	// The dead broker's replica moves to d.
	w.yields("NONE", add(placeOn(sh, "d")))
	w.yields("NONE", drop(changeOf(w.s.Shard(id, 0), "c")))
	w.looks(id, "[a] [b] [d?]")
	w.must(created("d", 1, w.refs(id, "d")...))
	w.looks(id, "a* b d")
	w.must(activate(id))

	// Alternatively, the shard forms with only two replicas.
	fork.yields("NONE", drop(changeOf(sh, "c")))
	fork.looks(id, "a* b")
	if sh := fork.s.Shard(id, 0); sh.GetReplicationFactor() != 3 || sh.GetMinInSync() != 2 {
		t.Errorf("shard %v", sh)
	}
	fork.must(activate(id))

	// A broker that dies after creating its replica stays out of the in-sync set.
	w.must(rejoin("c", "disk-c", 1))
	late := w.must(create("late", 1, "c", "a", "b")).GetStreamId()
	w.must(created("c", 2, w.refs(late, "c")...))
	w.must(fence("c", 2))
	w.must(created("a", 1, w.refs(late, "a")...))
	w.must(created("b", 1, w.refs(late, "b")...))
	w.looks(late, "[c] a* b")
	only := w.must(create("only", 1, "a")).GetStreamId()
	w.yields("WRONG_STATE", drop(changeOf(w.s.Shard(only, 0), "a"))) // the only replica must stay
}

func BenchmarkFence(b *testing.B) {
	w := newCluster(b, "a", "b", "c", "d", "e", "f")
	nodes := []string{"a", "b", "c", "d", "e", "f"}
	for i := range 100 {
		w.active(fmt.Sprint(i), 1000, nodes[i%6], nodes[(i+1)%6], nodes[(i+2)%6])
	}
	c := fence("a", 1)
	b.Run("100k shards", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			w.s.Apply(1, c)
		}
	})
}

// TestADiskFromAnEarlierTimeIsAnotherDisk_I8 simulates a data directory restored from a backup: the
// incarnation is right, but the journal ends too early.
func TestADiskFromAnEarlierTimeIsAnotherDisk_I8(t *testing.T) {
	for _, c := range []struct {
		frame uint64
		same  bool
	}{{99, false}, {100, true}, {101, true}} {
		w := newCluster(t)
		register := func(last, frame uint64) {
			cmd := rejoin("a", "disk-a", last)
			cmd.GetRegisterBroker().JournalFrame = frame
			w.must(cmd)
		}
		register(0, 10)
		id := w.active("s", 1, "a")
		first := w.s.Shard(id, 0).Replicas[0].Id
		w.must(&pb.Command{Op: &pb.Command_NoteFrames{NoteFrames: &pb.NoteFrames{Notes: []*pb.FrameNote{
			{NodeId: "a", Incarnation: 1, Frame: 100}, {NodeId: "a", Incarnation: 1, Frame: 50}, {NodeId: "a", Incarnation: 7, Frame: 999}, {NodeId: "nobody", Frame: 1},
		}}}})
		if got := w.s.Broker("a").NotedFrame; got != 100 {
			t.Fatalf("noted %d", got)
		}
		register(1, c.frame)
		leads := w.s.Shard(id, 0).Leader == first
		if leads != c.same {
			t.Errorf("disk at frame %d of 100: old replica leads = %v", c.frame, leads)
		}
	}
}

// TestDropCorruptMemberAtMinInSync checks that a new replica replaces the damaged member, but only
// once all brokers have FeatureSwapCorrupt.
func TestDropCorruptMemberAtMinInSync(t *testing.T) {
	w := newCluster(t, "a", "b")
	id := w.active("s", 1, "a", "b")
	w.must(suspect("b", 1, w.refs(id, "b")...))
	corrupt := changeOf(w.s.Shard(id, 0), "b")
	w.yields("WRONG_STATE", drop(corrupt)) // with older brokers
	for i, node := range []string{"a", "b"} {
		w.must(w.atLevel(node, FeatureSwapCorrupt))
		corrupt.Version = w.s.Shard(id, 0).GetVersion()
		if got, want := w.items(drop(corrupt)), []string{"WRONG_STATE", "NONE"}[i]; got != want {
			t.Fatalf("after %s was updated: %s", node, got)
		}
	}
	w.looks(id, "a* [b?] b!")
	w.must(created("b", 2, w.refs(id, "b")...))
	sh := w.s.Shard(id, 0)
	w.yields("NONE", alter("a", 2, adding(inSync(sh, "a", "b"), sh, "b", 2)))
	w.looks(id, "a* b")
}

// newUpdatedCluster returns a cluster whose brokers have FeatureSwapCorrupt.
func newUpdatedCluster(t *testing.T, nodes ...string) *world {
	w := newCluster(t)
	for _, node := range nodes {
		w.must(w.atLevel(node, FeatureSwapCorrupt))
	}
	return w
}

// TestAcceptLossRefusesReplicatedShards_I2 checks that a damaged follower cannot become electable
// while the leader has all records.
func TestAcceptLossRefusesReplicatedShards_I2(t *testing.T) {
	w := newUpdatedCluster(t, "a", "b")
	id := w.active("s", 1, "a", "b")
	w.must(suspect("b", 1, w.refs(id, "b")...))
	w.refuses(stream.WrongState, acceptLoss(&pb.LostRange{Replica: w.refs(id, "b")[0], Start: 0, End: 1}))
}

// TestRecoverShardFromASwappedCopy loses the leader before a damaged replica's replacement has
// caught up, and then recovers from the damaged replica.
func TestRecoverShardFromASwappedCopy(t *testing.T) {
	w := newUpdatedCluster(t, "a", "b")
	id := w.active("s", 1, "a", "b")
	corrupt := on(w.s.Shard(id, 0), "b").GetId()
	w.must(suspect("b", 1, w.refs(id, "b")...))
	w.items(drop(changeOf(w.s.Shard(id, 0), "b")))
	w.must(fence("a", 1))
	w.must(recovery(w.s.Shard(id, 0), "b", corrupt, 1))
	w.looks(id, "b*")
	if got := w.s.Shard(id, 0).GetLeader(); got != corrupt {
		t.Errorf("leader is %d, want %d", got, corrupt)
	}
}

// TestOlderReleaseIsRefusedAfterTheUpdate checks the rule of State.TooOld.
func TestOlderReleaseIsRefusedAfterTheUpdate(t *testing.T) {
	w := newCluster(t)
	const older, newer = FeatureGaps - 1, FeatureGaps
	w.must(w.atLevel("a", older))
	w.must(w.atLevel("b", older))
	w.must(w.atLevel("a", newer))
	w.must(w.atLevel("a", older)) // roll back broker a
	w.must(w.atLevel("a", newer))
	w.must(w.atLevel("b", newer))
	for _, node := range []string{"a", "new"} {
		w.refuses(stream.WrongState, w.atLevel(node, older))
	}
	w.must(w.atLevel("new", newer+1))
}
