package controller

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"shardstream/broker/membership/link"
	"shardstream/metadata"
	"shardstream/placement"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// planWorld holds the metadata of a cluster, and simulates the brokers that act on the metadata.
type planWorld struct {
	t     testing.TB
	state *metadata.State
	nowMs int64
	view  planView
	// planned counts the commands of all plans by type.
	planned  map[string]int
	changing changing
	loads    loadCounter
	// two makes the leaders act as with --acknowledge two.
	two bool

	// incremental makes step use an incremental plan where the controller could.
	incremental bool
	survey      *survey // of step's last plan
	surveyedMs  int64   // when step made its last full plan
	examined    int     // shards, by step's full and incremental plans
}

func newPlanWorld(t testing.TB, nodes ...string) *planWorld {
	w := &planWorld{t: t, state: metadata.NewState(), nowMs: 1_000_000, planned: map[string]int{}}
	w.view = planView{
		replaceAfter: defaultReplaceAfter, eligible: map[string]bool{}, health: map[string]link.Health{}, away: map[string]time.Duration{},
		holds: func(uint64) bool { return false }, balance: true,
		leaders: func(shards []placement.Shard) []placement.Move {
			moves, _ := placement.FollowLoad(shards, nil, placement.Conditions{Hold: placement.HoldSetting})
			return moves
		},
	}
	w.loads.spreadLeaders.Store(true)
	w.apply(&pb.Command{Op: &pb.Command_InitCluster{InitCluster: &pb.InitCluster{
		ClusterId: "c", TokenKey: make([]byte, 32), AccountId: "0", Limits: &pb.Limits{Shards: 1 << 20, OnDemandStreams: 100},
	}}})
	w.register(nodes...)
	return w
}

// settledStream returns a world at rest that has the stream "s", and the stream's id.
func settledStream(t testing.TB, shards int, nodes ...string) (*planWorld, uint64) {
	t.Helper()
	w := newPlanWorld(t, nodes...)
	id := w.create("s", shards)
	w.settle()
	return w, id
}

// reportLargeShards makes each existing replica a large copy, on disks that have plenty of room.
func (w *planWorld) reportLargeShards() {
	const capacity = 1 << 60
	sizes := make(map[uint64]int64)
	for id := range w.state.Cluster().NextReplicaId {
		sizes[id] = 1 << 30
	}
	w.view.disks = make(map[string]diskReport)
	for _, b := range w.state.Brokers() {
		w.view.disks[b.NodeId] = diskReport{DiskReport: &pb.DiskReport{Capacity: capacity, Replicas: sizes}, capacities: []int64{capacity}}
	}
}

// shards returns the shards of all streams.
func (w *planWorld) shards() (all []*pb.Shard) {
	for _, s := range w.state.Streams() {
		all = append(all, w.state.Shards(s.Id)...)
	}
	return all
}

// registerCommand returns a node's registration. The zone is the node's name without the first letter.
func registerCommand(node, disk string, level uint32) *pb.Command {
	return &pb.Command{Op: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{
		Broker: &pb.Broker{NodeId: node, DiskId: disk, Zone: node[1:], FeatureLevel: level},
	}}}
}

func (w *planWorld) apply(c *pb.Command) *pb.CommandResult {
	w.t.Helper()
	result := w.try(c)
	if result.Error != 0 {
		w.t.Fatalf("%v: %v", c, result)
	}
	return result
}

// register makes nodes live.
func (w *planWorld) register(nodes ...string) {
	for _, node := range nodes {
		w.view.eligible[node] = true
		c := registerCommand(node, "disk of "+node, metadata.FeatureLevel)
		c.GetRegisterBroker().LastIncarnation = w.state.Broker(node).GetIncarnation()
		w.apply(c)
	}
}

func (w *planWorld) fence(nodes ...string) {
	for _, node := range nodes {
		w.apply(fenceCommand(decision{node, w.state.Broker(node).Incarnation, "test"}))
	}
}

func (w *planWorld) create(name string, shards int) uint64 {
	return w.apply(w.creation(name, shards)).StreamId
}

// creation returns a CreateStream with its placement.
func (w *planWorld) creation(name string, shards int) *pb.Command {
	c := &pb.Command{Op: &pb.Command_CreateStream{CreateStream: &pb.CreateStream{Name: name, ShardCount: uint32(shards)}}}
	stampCommand(w.state, &w.loads, w.nowMs, c)
	return c
}

// runBrokers does what brokers do: they create their new replicas, and the replicas that
// have caught up join the in-sync sets.
func (w *planWorld) runBrokers() {
	w.t.Helper()
	w.makeReplicas()
	for _, shard := range w.shards() {
		for _, r := range shard.Replicas {
			w.expand(shard.StreamId, shard.Number, r)
		}
		if w.two {
			w.keepSpare(w.state.Shard(shard.StreamId, shard.Number))
		}
	}
}

// makeReplicas makes the brokers create their new replicas, which are empty.
func (w *planWorld) makeReplicas() {
	w.t.Helper()
	for _, shard := range w.shards() {
		for _, r := range shard.Replicas {
			b := w.state.Broker(r.NodeId)
			if r.State == pb.ReplicaState_REPLICA_STATE_NEW && b.State != pb.BrokerState_BROKER_STATE_FENCED {
				w.apply(&pb.Command{Op: &pb.Command_ReplicasCreated{ReplicasCreated: &pb.ReplicasCreated{
					NodeId: r.NodeId, Incarnation: b.Incarnation,
					Replicas: []*pb.ReplicaRef{{StreamId: shard.StreamId, Shard: shard.Number, ReplicaId: r.Id}},
				}}})
			}
		}
	}
}

// keepSpare makes a shard's leader evict the members that are lost or whose brokers are down, and set the spare.
func (w *planWorld) keepSpare(shard *pb.Shard) {
	if shard.Leader == 0 || w.state.Stream(shard.StreamId).Status == pb.StreamStatus_STREAM_STATUS_DELETING {
		return
	}
	members := slices.Clone(shard.InSync)
	for _, r := range shard.Replicas {
		state := w.state.Broker(r.NodeId).State
		up := r.State != pb.ReplicaState_REPLICA_STATE_LOST && (state == pb.BrokerState_BROKER_STATE_LIVE || state == pb.BrokerState_BROKER_STATE_DRAINING)
		if !up && r.Id != shard.Leader && len(members) > int(shard.MinInSync) {
			members = slices.DeleteFunc(members, func(id uint64) bool { return id == r.Id })
		}
	}
	spare := uint32(0)
	if len(members) >= 3 && w.state.MaySpare(shard) {
		spare = 1
	}
	if leader := w.state.Broker(metadata.LeaderNode(shard)); spare != shard.Spare || len(members) != len(shard.InSync) {
		w.apply(&pb.Command{Op: &pb.Command_AlterInSync{AlterInSync: &pb.AlterInSync{
			NodeId: leader.NodeId, Incarnation: leader.Incarnation,
			Changes: []*pb.InSyncChange{{StreamId: shard.StreamId, Shard: shard.Number, Epoch: shard.Epoch, Version: shard.Version, InSync: members, Spare: spare}},
		}}})
	}
}

func (w *planWorld) expand(id uint64, number uint32, r *pb.Replica) {
	shard, b := w.state.Shard(id, number), w.state.Broker(r.NodeId)
	if shard.Leader == 0 || inSync(shard, r) || !w.state.MayJoin(r) || w.state.HasHole(shard) || w.view.health[r.NodeId].Full {
		return
	}
	members := []uint64{r.Id}
	leader := w.state.Broker(metadata.LeaderNode(shard))
	for _, m := range shard.Replicas {
		gone := m.State == pb.ReplicaState_REPLICA_STATE_LOST || w.state.Broker(m.NodeId).State == pb.BrokerState_BROKER_STATE_FENCED
		if inSync(shard, m) && (m.Id == shard.Leader || !gone) {
			members = append(members, m.Id)
		}
	}
	w.apply(&pb.Command{Op: &pb.Command_AlterInSync{AlterInSync: &pb.AlterInSync{
		NodeId: leader.NodeId, Incarnation: leader.Incarnation,
		Changes: []*pb.InSyncChange{{StreamId: id, Shard: number, Epoch: shard.Epoch, Version: shard.Version, InSync: members, Added: r.Id, AddedIncarnation: b.Incarnation}},
	}}})
}

func (w *planWorld) viewNow() planView {
	w.view.nowMs = w.nowMs
	return w.view
}

// plan returns the full plan, with the earlier timer of both plans.
func (w *planWorld) plan() planned {
	p := fullPlan(w.state, w.viewNow())
	p.next = min(p.next, w.urgentPlan().next)
	return p
}

func (w *planWorld) urgentPlan() planned {
	return urgentPlan(w.state, w.viewNow(), w.changing.follow(w.state))
}

// step carries out an urgent plan and then a full or incremental plan.
func (w *planWorld) step() int {
	w.t.Helper()
	return w.carryOut(w.urgentPlan()) + w.carryOut(w.nextPlan())
}

// carryOut applies the commands of a plan. The metadata must accept every item, because
// nothing has changed since the plan.
func (w *planWorld) carryOut(p planned) int {
	w.t.Helper()
	for _, c := range p.commands {
		w.planned[metadata.CommandName(c)]++
		for i, item := range w.apply(c).Items {
			if item != 0 {
				w.t.Fatalf("item %d of %v is refused: %v", i, c, item)
			}
		}
	}
	return len(p.commands)
}

// settle runs the controller and the brokers until nothing changes any more. Meanwhile,
// no shard may lose healthy replicas, and no node may copy a shard twice.
func (w *planWorld) settle() {
	w.t.Helper()
	copied := map[string]bool{}
	for range 10_000 {
		before := w.state
		w.runBrokers()
		planned := w.step()
		w.compare(before, copied)
		if planned == 0 && w.state == before {
			return
		}
	}
	w.t.Fatalf("the plans do not end: %v", w.plan().commands)
}

// compare checks one step of settle: no shard has lost healthy replicas, and no node copies
// a shard twice. copied has the copies that were started since settle began.
func (w *planWorld) compare(before *metadata.State, copied map[string]bool) {
	w.t.Helper()
	for _, shard := range w.shards() {
		old := before.Shard(shard.StreamId, shard.Number)
		if old == shard || old.GetLeader() == 0 || shard.State == pb.ShardState_SHARD_STATE_EXPIRED {
			continue
		}
		if had, has := w.healthyReplicas(old), w.healthyReplicas(shard); has < min(had, int(shard.ReplicationFactor)) {
			w.t.Fatalf("%d healthy replicas instead of %d: %v, before %v", has, had, shard, old)
		}
		for _, r := range shard.Replicas {
			if slices.ContainsFunc(old.Replicas, func(o *pb.Replica) bool { return o.Id == r.Id }) {
				continue
			}
			place := fmt.Sprintf("%d/%d on %s", shard.StreamId, shard.Number, r.NodeId)
			if copied[place] {
				w.t.Fatalf("a second copy of %s: %v, before %v", place, shard, old)
			}
			copied[place] = true
		}
	}
}

// healthyReplicas returns how many replicas can lead the shard.
func (w *planWorld) healthyReplicas(shard *pb.Shard) (n int) {
	for _, r := range shard.Replicas {
		state := w.state.Broker(r.NodeId).GetState()
		up := state == pb.BrokerState_BROKER_STATE_LIVE || state == pb.BrokerState_BROKER_STATE_DRAINING
		if up && r.State == pb.ReplicaState_REPLICA_STATE_CREATED && inSync(shard, r) {
			n++
		}
	}
	return n
}

// check checks that all shards have as many replicas in sync as they should, each on a different node.
func (w *planWorld) check() {
	w.t.Helper()
	live := 0
	for _, b := range w.state.Brokers() {
		if b.State == pb.BrokerState_BROKER_STATE_LIVE {
			live++
		}
	}
	for _, shard := range w.shards() {
		if len(shard.Replicas) == 0 && shard.State >= pb.ShardState_SHARD_STATE_CLOSED {
			continue // the shard has expired, or was closed before it took records
		}
		nodes := map[string]bool{}
		healthy := 0
		for _, r := range shard.Replicas {
			if nodes[r.NodeId] {
				w.t.Fatalf("two replicas on %s: %v", r.NodeId, shard)
			}
			nodes[r.NodeId] = true
			if r.State == pb.ReplicaState_REPLICA_STATE_CREATED && inSync(shard, r) && w.state.Broker(r.NodeId).State == pb.BrokerState_BROKER_STATE_LIVE {
				healthy++
			}
		}
		if want := min(3, live); healthy < want && !w.state.HasHole(shard) {
			w.t.Fatalf("%d of %d replicas are in sync: %v", healthy, want, shard)
		}
	}
}

func (w *planWorld) checkActive(id uint64) {
	w.t.Helper()
	if s := w.state.Stream(id); s.Status != pb.StreamStatus_STREAM_STATUS_ACTIVE {
		w.t.Fatalf("%v waits for %q: %v", s, w.state.SealWaitsFor(id), w.state.Shards(id))
	}
}

func (w *planWorld) checkEmpty(node string) {
	w.t.Helper()
	if n := w.on(node); n != 0 {
		w.t.Fatalf("%s still has %d replicas", node, n)
	}
}

func (w *planWorld) checkNoCommands(failure string) {
	w.t.Helper()
	if p := w.plan(); len(p.commands) != 0 {
		w.t.Fatalf("%s: %+v", failure, p)
	}
}

// checkWaits checks that the plan has no commands, and that the next plan is due after d.
func (w *planWorld) checkWaits(d time.Duration) {
	w.t.Helper()
	if p := w.plan(); len(p.commands) != 0 || p.next != d {
		w.t.Fatalf("the controller must wait for %v, but plans %+v", d, p)
	}
}

func (w *planWorld) leaders() map[string]int {
	count := map[string]int{}
	for _, shard := range w.shards() {
		if node := metadata.LeaderNode(shard); node != "" {
			count[node]++
		}
	}
	return count
}

func TestStreamBecomesActiveWhenFormedAndDue(t *testing.T) {
	w := newPlanWorld(t, "a", "b", "c")
	c := &pb.Command{Op: &pb.Command_CreateStream{CreateStream: &pb.CreateStream{Name: "s", ShardCount: 3, TransitionAfterMs: w.nowMs + 500}}}
	stampCommand(w.state, &w.loads, w.nowMs, c)
	id := w.apply(c).StreamId
	w.checkWaits(idle) // until the replicas are created
	w.runBrokers()
	w.checkWaits(500 * time.Millisecond)
	w.nowMs += 500
	w.settle()
	w.checkActive(id)
}

func TestDeletedStreamIsRemovedWhenThisDiskHasDeletedIt_I16(t *testing.T) {
	w, id := settledStream(t, 1, "a", "b", "c")
	w.apply(&pb.Command{Op: &pb.Command_DeleteStream{DeleteStream: &pb.DeleteStream{Name: "s", TransitionAfterMs: w.nowMs + 500}}})
	holds := true
	w.view.holds = func(stream uint64) bool { return stream == id && holds }
	w.checkWaits(500 * time.Millisecond)
	w.nowMs += 500
	if p := w.plan(); len(p.commands) != 0 || p.next > time.Second {
		t.Fatalf("%+v", p)
	}
	holds = false
	w.step()
	if w.state.Stream(id) != nil {
		t.Fatal("the stream still exists")
	}
}

// TestNewBrokersRaiseReplication adds two brokers to a cluster of one broker. All 2,000 shards get
// three replicas, and one command raises all their factors.
func TestNewBrokersRaiseReplication(t *testing.T) {
	w, _ := settledStream(t, 2000, "a")
	w.register("b", "c")
	clear(w.planned)
	w.step()
	if w.planned["SetFactors"] != 1 {
		t.Fatal(w.planned)
	}
	w.settle()
	w.check()
	w.checkNoCommands("the plans do not end")
	if n := w.state.Shard(1, 7).MinInSync; n != 2 {
		t.Fatalf("min-in-sync is %d", n)
	}
}

func TestDeadBrokerIsReplacedWhenItStaysAway(t *testing.T) {
	w, _ := settledStream(t, 40, "a", "b", "c", "d")
	w.fence("b")
	w.settle()
	p := w.plan()
	if p.next != defaultReplaceAfter {
		t.Fatalf("the next plan is due in %v", p.next)
	}
	for _, shard := range w.state.Shards(1) {
		if len(shard.Replicas) != 3 {
			t.Fatalf("replaced at once: %v", shard)
		}
	}
	w.nowMs += defaultReplaceAfter.Milliseconds()
	w.settle()
	w.check()
	for _, shard := range w.state.Shards(1) {
		if metadata.ReplicaOn(shard, "b") != nil || len(shard.Replicas) != 3 {
			t.Fatalf("still on the dead broker: %v", shard)
		}
	}
	w.register("b") // b returns, and no shard needs it
	w.settle()
	w.check()
}

// TestReadmittedBrokerIsNotFencedByAnEarlierPlan readmits a broker after the controller has planned
// to remove the broker from in-sync sets. When the plan is carried out, the broker must stay live.
func TestReadmittedBrokerIsNotFencedByAnEarlierPlan(t *testing.T) {
	w, id := settledStream(t, 1, "a", "b", "c")
	w.fence("b", "c")
	w.apply(unfenceCommand(decision{node: "b", incarnation: w.state.Broker("b").Incarnation}))
	shard := w.state.Shard(id, 0)
	all := []uint64{shard.Replicas[0].Id, shard.Replicas[1].Id, shard.Replicas[2].Id}
	for _, r := range shard.Replicas {
		if r.NodeId == "b" {
			w.apply(&pb.Command{Op: &pb.Command_AlterInSync{AlterInSync: &pb.AlterInSync{
				NodeId: "a", Incarnation: w.state.Broker("a").Incarnation,
				Changes: []*pb.InSyncChange{{StreamId: id, Epoch: shard.Epoch, Version: shard.Version, InSync: all, Added: r.Id, AddedIncarnation: w.state.Broker("b").Incarnation}},
			}}})
		}
	}
	plan := w.plan()
	if len(plan.commands) != 1 {
		t.Fatal(plan.commands)
	}
	w.apply(unfenceCommand(decision{node: "c", incarnation: w.state.Broker("c").Incarnation}))
	w.try(plan.commands[0])
	if c := w.state.Broker("c"); c.State != pb.BrokerState_BROKER_STATE_LIVE {
		t.Error(c)
	}
}

// TestOutageOfAllBrokersIsNoAbsence checks that after a power cut of all machines, a
// broker that starts later than the others has the usual time to return before others
// copy its replicas.
func TestOutageOfAllBrokersIsNoAbsence(t *testing.T) {
	w, _ := settledStream(t, 40, "a", "b", "c", "d")
	w.fence("b")
	w.nowMs += time.Hour.Milliseconds()
	w.apply(&pb.Command{TimeMayJump: true, Op: &pb.Command_NoteFrames{NoteFrames: &pb.NoteFrames{}}})
	on := w.on("b")
	w.settle()
	if w.planned["AddReplicas"] > 0 || w.on("b") != on {
		t.Fatalf("%d replicas instead of %d are on the broker: %v", w.on("b"), on, w.planned)
	}
	w.nowMs += defaultReplaceAfter.Milliseconds()
	w.settle()
	w.check()
	w.checkEmpty("b")
}

// TestSurplusOfAReturnedBrokerIsDropped checks that no shard keeps a fourth replica if a
// broker returns while others copy its replicas.
func TestSurplusOfAReturnedBrokerIsDropped(t *testing.T) {
	w, _ := settledStream(t, 40, "a", "b", "c", "d")
	w.fence("b")
	w.nowMs += defaultReplaceAfter.Milliseconds()
	w.step()
	if w.planned["AddReplicas"] == 0 {
		t.Fatal("nothing was added")
	}
	w.register("b")
	w.settle()
	w.check()
	for _, shard := range w.state.Shards(1) {
		if len(shard.Replicas) != 3 {
			t.Fatalf("%d replicas: %v", len(shard.Replicas), shard)
		}
	}
}

func TestEmptiedDiskIsReplacedAtOnce(t *testing.T) {
	w, _ := settledStream(t, 20, "a", "b", "c")
	w.apply(registerCommand("b", "another", metadata.FeatureLevel))
	w.settle()
	w.check()
}

func TestLeadershipsLeaveAnUnfitNodeInOneCommand(t *testing.T) {
	for name, h := range map[string]link.Health{"stalled": {Stalled: true}, "full": {Full: true}, "slow": {Slow: true}} {
		t.Run(name, func(t *testing.T) {
			w, _ := settledStream(t, 2000, "a", "b", "c")
			clear(w.view.eligible) // any healthy node may take over
			w.view.health["b"] = h
			clear(w.planned)
			w.step()
			if w.planned["MoveLeaders"] != 1 || len(w.planned) != 1 {
				t.Fatal(w.planned)
			}
			if got := w.leaders(); got["b"] != 0 || got["a"]+got["c"] != 2000 {
				t.Fatal(got)
			}
			w.settle()
			w.view.health["a"], w.view.health["c"] = h, h
			w.checkNoCommands("moved between unfit nodes")
		})
	}
}

func TestSlowBrokerLeadsIfNoOtherCan(t *testing.T) {
	w, _ := settledStream(t, 6, "a", "b", "c")
	w.fence("c")
	w.view.health["a"], w.view.health["b"] = link.Health{Stalled: true}, link.Health{Slow: true}
	w.settle()
	if got := w.leaders(); got["b"] != 6 {
		t.Fatal(got)
	}
}

func TestStoppingBrokerIsReleasedAgainWhenMoreCanMove(t *testing.T) {
	w, _ := settledStream(t, 6, "a", "b", "c")
	w.fence("b", "c") // a now leads all shards, and min-in-sync keeps b or c in each in-sync set
	w.settle()
	w.view.health["a"] = link.Health{Stopping: true}
	clear(w.planned)
	w.step()
	if w.planned["StopBroker"] != 1 || w.leaders()["a"] != 6 {
		t.Fatal(w.planned, w.leaders())
	}
	if w.step() != 0 {
		t.Fatal("StopBroker is repeated although nothing can move")
	}
	w.register("b")
	w.settle()
	if n := w.leaders()["a"]; n != 0 {
		t.Fatalf("%d leaderships did not leave the stopping broker", n)
	}
}

// TestDeadMemberLeavesWhenAnotherIsAdded checks that a fenced broker leaves the in-sync
// sets as soon as min-in-sync allows it.
func TestDeadMemberLeavesWhenAnotherIsAdded(t *testing.T) {
	w, _ := settledStream(t, 6, "a", "b", "c")
	w.fence("b", "c")
	w.register("b")
	w.runBrokers()
	w.settle()
	for _, shard := range w.state.Shards(1) {
		if c := metadata.ReplicaOn(shard, "c"); inSync(shard, c) {
			t.Fatalf("a dead broker is in sync: %v", shard)
		}
	}
}

func TestStreamFormsWithoutADeadBroker(t *testing.T) {
	for _, nodes := range [][]string{{"a", "b", "c"}, {"a", "b", "c", "d"}} {
		w := newPlanWorld(t, nodes...)
		id := w.create("s", 12)
		w.fence("b")
		w.settle()
		w.checkActive(id)
		if len(nodes) == 4 {
			w.check()
		}
		w.register("b")
		w.settle()
		w.check()
	}
}

// TestShardWithTwoReplicasMovesToTheThirdBroker creates shards while c is down. When c returns, b is down instead.
func TestShardWithTwoReplicasMovesToTheThirdBroker(t *testing.T) {
	w := newPlanWorld(t, "a", "b", "c")
	w.fence("c")
	w.create("s", 12)
	w.settle()
	w.fence("b")
	w.register("c")
	w.settle()
	for _, shard := range w.shards() {
		if w.healthyReplicas(shard) < int(shard.MinInSync) {
			t.Fatalf("puts wait for b: %v", shard)
		}
	}
	w.register("b")
	w.settle()
	w.check()
}

// TestNewShardsNeedTwoBrokers_I1 leaves one live broker of three, while one stream is being created and
// before a second stream is created. Neither stream may take puts that only one disk would have.
func TestNewShardsNeedTwoBrokers_I1(t *testing.T) {
	w := newPlanWorld(t, "a", "b", "c")
	w.create("before", 1)
	w.fence("b", "c")
	w.try(w.creation("after", 1))
	w.settle()
	for _, s := range w.state.Streams() {
		if shard := w.state.Shard(s.Id, 0); shard.MinInSync < 2 {
			t.Errorf("%s: %v", s.Name, shard)
		}
	}
	w.register("d")
	w.settle()
	w.check()
}

func TestOnlyReplicaOfANewShardMovesFromADeadBroker(t *testing.T) {
	w := newPlanWorld(t, "a")
	id := w.create("s", 4)
	w.register("b")
	w.fence("a")
	w.settle()
	w.checkActive(id)
}

func TestLeadershipsReturnOnlyToEligibleNodes(t *testing.T) {
	w, _ := settledStream(t, 300, "a", "b", "c")
	even := w.leaders()
	w.fence("b")
	w.register("b")
	w.view.eligible["b"] = false
	w.settle()
	if got := w.leaders()["b"]; got != 0 {
		t.Fatalf("%d leaderships are back too early", got)
	}
	w.view.eligible["b"] = true
	w.view.balance = false
	if n := w.step(); n != 0 {
		t.Fatal("leaderships move although the last balance was a moment ago")
	}
	w.view.balance = true
	clear(w.planned)
	w.settle()
	if got := w.leaders(); got["b"] != even["b"] || w.planned["MoveLeaders"] != (even["b"]+leadersPerStep-1)/leadersPerStep {
		t.Fatal(got, even, w.planned)
	}
}

func TestOfflineShardKeepsAllItsReplicas(t *testing.T) {
	w, _ := settledStream(t, 20, "a", "b", "c", "d")
	w.fence("a", "b", "c")
	w.nowMs += 2 * defaultReplaceAfter.Milliseconds()
	before := w.state
	w.step()
	for _, shard := range w.state.Shards(1) {
		for _, r := range before.Shard(1, shard.Number).Replicas {
			if shard.Leader == 0 && metadata.ReplicaOn(shard, stream.NodeID(r.NodeId)).GetId() != r.Id {
				t.Fatal(shard)
			}
		}
	}
}

func TestNewNodeCopiesFewReplicasAtATime(t *testing.T) {
	w, _ := settledStream(t, 500, "a", "b")
	w.register("c")
	w.step() // raises the factors
	if w.step(); w.on("c") != copiesPerStep {
		t.Fatalf("%d replicas in one step", w.on("c"))
	}
	for range slotsPerNode / copiesPerStep {
		w.step()
	}
	if n := w.on("c"); n != slotsPerNode {
		t.Fatalf("%d replicas at once", n)
	}
	if w.step() != 0 {
		t.Fatal("more replicas were added before the first ones are in sync")
	}
	w.settle()
	w.check()
}

func TestStepOfOneBrokerDoesNotGrowWithTheGroups(t *testing.T) {
	w, _ := settledStream(t, 600, "a1", "b1", "c1", "a2", "b2", "c2", "a3", "b3", "c3")
	w.register("d3")
	w.drain("c3")
	for w.on("d3") == 0 && w.step() > 0 {
		w.runBrokers()
	}
	if n := w.on("d3"); n != copiesPerStep {
		t.Errorf("%d replicas in one step", n)
	}
}

func TestRepairKeepsZones(t *testing.T) {
	w, _ := settledStream(t, 60, "a1", "b1", "c2", "d2", "e3", "f3")
	w.fence("c2")
	w.nowMs += defaultReplaceAfter.Milliseconds()
	w.fence("a1") // a1 restarts during the repair, and its replicas still count for their zone
	w.settle()
	w.register("a1")
	w.settle()
	w.check()
	for _, shard := range w.state.Shards(1) {
		zones := map[string]bool{}
		for _, r := range shard.Replicas {
			zones[r.NodeId[1:]] = true
		}
		if len(zones) != 3 {
			t.Fatal(shard)
		}
	}
}

// TestUrgentPlanCostsWhatChanges checks that the urgent plan only looks at the one stream
// of many that is being created, changed or deleted. No full plan runs meanwhile.
func TestUrgentPlanCostsWhatChanges(t *testing.T) {
	w := newPlanWorld(t, "a", "b", "c")
	for i := range 50 {
		w.create(fmt.Sprint("s", i), 4)
	}
	w.settle()
	looksAt := func(when string, want ...uint64) {
		t.Helper()
		if got := w.changing.follow(w.state); !slices.Equal(got, want) {
			t.Fatalf("%s: looks at the streams %v, not %v", when, got, want)
		}
	}
	due := func(d time.Duration) {
		t.Helper()
		if p := w.urgentPlan(); len(p.commands) != 0 || p.next != d {
			t.Fatalf("before its time: %+v", p)
		}
		w.nowMs += d.Milliseconds()
		if n := w.carryOut(w.urgentPlan()); n != 1 {
			t.Fatalf("%d commands when it is due", n)
		}
	}
	looksAt("at rest")

	id := w.apply(&pb.Command{Op: &pb.Command_CreateStream{CreateStream: &pb.CreateStream{
		Name: "one", ShardCount: 1, Placement: placeShards(w.state, &w.loads, 1, nil), TransitionAfterMs: w.nowMs + 1000,
	}}}).StreamId
	w.runBrokers()
	looksAt("one is being created", id)
	due(time.Second)
	looksAt("it is ACTIVE")

	w.apply(&pb.Command{Op: &pb.Command_RegisterConsumer{RegisterConsumer: &pb.RegisterConsumer{StreamId: id, Name: "c", TransitionAfterMs: w.nowMs + 1000}}})
	looksAt("a consumer is being created", id)
	due(time.Second)
	looksAt("the consumer is ACTIVE")

	settings := &pb.ChannelSettings{Destination: &pb.ChannelSettings_Objects{}}
	w.apply(&pb.Command{Op: &pb.Command_CreateChannel{CreateChannel: &pb.CreateChannel{StreamId: id, Channel: &pb.Channel{Id: "c", Name: "c", Settings: settings}}}})
	looksAt("a gateway must end a channel's creation")
	w.apply(&pb.Command{Op: &pb.Command_ChangeChannel{ChangeChannel: &pb.ChangeChannel{
		StreamId: id, ChannelId: "c", Change: &pb.ChangeChannel_Delete{Delete: &pb.ChannelDelete{TransitionAfterMs: w.nowMs + 1000}},
	}}})
	looksAt("the channel is being deleted", id)
	due(time.Second)
	looksAt("the channel is gone")

	w.apply(&pb.Command{Op: &pb.Command_DeleteStream{DeleteStream: &pb.DeleteStream{Name: "one", WithConsumers: true, TransitionAfterMs: w.nowMs + 1000}}})
	looksAt("it is being deleted", id)
	due(time.Second)
	looksAt("it is gone")

	w.view.health["b"] = link.Health{Stopping: true}
	w.carryOut(w.urgentPlan())
	if n := w.leaders()["b"]; n != 0 {
		t.Fatalf("a broker that stops still leads %d shards", n)
	}
	looksAt("a broker stops")
}

// TestCorruptionIsRepairedFromAReplica_I13 uses only three nodes. So the new replica must be on the
// same node as the damaged replica.
func TestCorruptionIsRepairedFromAReplica_I13(t *testing.T) {
	w, id := settledStream(t, 1, "n1", "n2", "n3")
	shard := w.state.Shard(id, 0)
	for _, r := range shard.Replicas[:2] { // the first replica is the leader
		w.apply(&pb.Command{Op: &pb.Command_MarkSuspect{MarkSuspect: &pb.MarkSuspect{
			NodeId: r.NodeId, Incarnation: w.state.Broker(r.NodeId).Incarnation,
			Replicas: []*pb.ReplicaRef{{StreamId: id, Shard: 0, ReplicaId: r.Id}},
		}}})
		w.settle()
		now := w.state.Shard(id, 0)
		if len(now.InSync) != 3 || len(now.Replicas) != 3 || metadata.ReplicaOn(now, stream.NodeID(r.NodeId)).GetId() == r.Id {
			t.Fatalf("after damage on %s: %v", r.NodeId, now)
		}
		for _, now := range now.Replicas {
			if now.State != pb.ReplicaState_REPLICA_STATE_CREATED {
				t.Fatalf("after damage on %s: %v", r.NodeId, now)
			}
		}
	}
}

// TestCorruptionAtMinInSyncIsRepaired_I13 damages a replica that min-in-sync keeps in the
// in-sync set, because there are only two live brokers. Puts wait until the replica is
// replaced.
func TestCorruptionAtMinInSyncIsRepaired_I13(t *testing.T) {
	for _, nodes := range [][]string{{"a", "b"}, {"a", "b", "c"}} {
		w, id := settledStream(t, 1, nodes...)
		if len(nodes) == 3 {
			w.fence("c")
		}
		w.corrupt(w.state.Shard(id, 0), "b")
		w.step()
		if shard := w.state.Shard(id, 0); len(shard.InSync) != 2 || metadata.LeaderNode(shard) != "a" {
			t.Fatalf("the in-sync set is too small (I1): %v", shard)
		}
		w.settle()
		shard := w.state.Shard(id, 0)
		for _, node := range []stream.NodeID{"a", "b"} {
			if r := metadata.ReplicaOn(shard, node); r.GetState() != pb.ReplicaState_REPLICA_STATE_CREATED || !inSync(shard, r) {
				t.Errorf("%d brokers: no healthy replica on %s: %v", len(nodes), node, shard)
			}
		}
	}
}

// TestSecondCorruptionAtMinInSyncIsRepaired_I13 also damages the new replica before it has caught up.
// Only the same broker can host the next replacement.
func TestSecondCorruptionAtMinInSyncIsRepaired_I13(t *testing.T) {
	w, id := settledStream(t, 1, "a", "b")
	w.corrupt(w.state.Shard(id, 0), "b")
	w.step()
	w.makeReplicas()
	w.corrupt(w.state.Shard(id, 0), "b")
	w.settle()
	w.check()
}
