package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"shardstream/broker/replication/replica"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// report turns a violation into a test failure. Tests must defer it.
func report(t *testing.T) {
	if p := recover(); p != nil {
		t.Fatal(violationOf(p))
	}
}

// TestSlowLinks checks that replication makes progress even if messages take longer than the
// leader's resend timeout.
func TestSlowLinks(t *testing.T) {
	defer report(t)
	w := newWorld(1, Options{Nodes: 3, Shards: 1})
	w.wait(time.Second)
	w.lag = 3 * time.Second
	for range 20 {
		w.put()
	}
	for range 40 {
		w.settle()
		if w.Counts.Acked > 0 && w.healed() == "" {
			return
		}
	}
	t.Errorf("after %v %d puts are acknowledged: %s", w.clock, w.Counts.Acked, w.healed())
}

// appoint makes a node's replica the leader of the only shard.
func (w *world) appoint(n *node) {
	sh := w.state().Shards(w.streamID)[0]
	w.commit(&pb.Command{Op: &pb.Command_MoveLeaders{MoveLeaders: &pb.MoveLeaders{Moves: []*pb.ReplicaChange{{
		StreamId: sh.StreamId, Shard: sh.Number, Version: sh.Version, ReplicaId: sh.Replicas[n.index].Id,
	}}}}})
}

// fence returns the command that fences a node.
func fence(n *node) *pb.Command {
	return &pb.Command{Op: &pb.Command_FenceBroker{FenceBroker: &pb.FenceBroker{NodeId: string(n.id), Incarnation: n.incarnation}}}
}

// only returns the node's only replica.
func (n *node) only() *replica.Replica { return n.replicas[sortedKeys(n.replicas)[0]] }

// TestAckWaitsForCut_I2 gives a follower a durable record that the next leader lacks. That leader
// repeats the handshake while the follower's disk hangs. checkAck fails if the follower
// acknowledges before its cut is durable.
func TestAckWaitsForCut_I2(t *testing.T) {
	defer report(t)
	w := newWorld(1, Options{Nodes: 3, Shards: 1})
	w.wait(time.Second)
	old, follower, next := w.nodes[0], w.nodes[1], w.nodes[2]
	w.breakLink(old, next)
	w.putAt(old, old.only(), func() {})
	w.wait(2 * healStep)
	w.appoint(next)
	w.wait(2 * healStep) // lets the new leader and the follower adopt the epoch
	follower.disk.hangs = w.step + 50
	for range 25 {
		w.cut(next, follower)
		w.wait(4 * healStep)
	}
}

// TestOldTruncationIsIgnored_I7 replaces a follower's last batch with a committed one, which has the same length
// for some seeds. The handshake and the cut then arrive again, and must not cut the new batch.
func TestOldTruncationIsIgnored_I7(t *testing.T) {
	defer report(t)
	for seed := range uint64(8) {
		w := newWorld(seed, Options{Nodes: 3, Shards: 1})
		w.wait(time.Second)
		old, follower, next := w.nodes[0], w.nodes[1], w.nodes[2]
		w.breakLink(old, next)
		w.putAt(old, old.only(), func() {})
		w.wait(2 * healStep)
		wire := w.wires[[2]int{next.index, follower.index}]
		wire.copies = true
		w.appoint(next)
		w.wait(time.Second)
		w.putAt(next, next.only(), func() {})
		if w.wait(time.Second); w.Counts.Acked != 1 {
			t.Fatalf("%d puts are acknowledged", w.Counts.Acked)
		}
		for _, again := range wire.late {
			again()
			for _, p := range sortedPushes(follower.answers) {
				follower.sendAnswer(p)
			}
			w.check()
		}
	}
}

// TestJoinWaitsForEpochStart_I9 elects a leader that has a committed record above its high watermark. A
// replica without that record must not join the in-sync set, although it has reached the high watermark.
func TestJoinWaitsForEpochStart_I9(t *testing.T) {
	defer report(t)
	w := newWorld(1, Options{Nodes: 3, Shards: 1})
	w.wait(time.Second)
	old, next, behind := w.nodes[0], w.nodes[1], w.nodes[2]
	w.breakLink(old, behind)
	w.putAt(old, old.only(), func() { w.breakLink(old, next) })
	w.wait(time.Second)
	if w.Counts.Acked != 1 {
		t.Fatal("the record is not committed")
	}
	w.appoint(next)
	for range 40 {
		w.wait(healStep)
		w.check()
	}
	if sh := w.state().Shards(w.streamID)[0]; !slices.Contains(sh.InSync, sh.Replicas[behind.index].Id) {
		t.Errorf("the replica has not joined: %v", sh)
	}
}

// TestNewcomerCountsFromItsProposal_I3 hides from the leader that its proposal added a replica to
// the in-sync set. The leader must still wait for that replica before committing.
func TestNewcomerCountsFromItsProposal_I3(t *testing.T) {
	defer report(t)
	w := newWorld(1, Options{Nodes: 3, Shards: 1})
	w.wait(time.Second)
	leader, newcomer := w.nodes[0], w.nodes[2]
	inSync := func() int { return len(w.state().Shards(w.streamID)[0].InSync) }
	w.breakLink(leader, newcomer)
	w.putAt(leader, leader.only(), func() {})
	w.wait(time.Second)
	if inSync() != 2 {
		t.Fatal("the replica was not evicted")
	}
	leader.deaf = true
	// An evicted replica may rejoin at once after its node restarts.
	newcomer.crash()
	newcomer.start()
	newcomer.register()
	leader.learn(len(w.states) - 1)
	for _, wire := range w.wires {
		wire.broken = false
	}
	for range 40 {
		if w.wait(healStep); inSync() == 3 {
			break
		}
	}
	if inSync() != 3 {
		t.Fatal("the replica has not joined")
	}
	w.breakLink(leader, newcomer)
	for range 20 {
		w.putAt(leader, leader.only(), func() {})
		w.wait(2 * healStep)
		w.check()
	}
}

// TestReadsOfACutOffLeader_I12 withholds metadata from a leader that proposes a new in-sync
// replica. The new replica is elected and commits records. checkReads fails if the previous leader
// confirms reads with only its old in-sync set.
func TestReadsOfACutOffLeader_I12(t *testing.T) {
	defer report(t)
	w := newWorld(1, Options{Nodes: 4, Shards: 1})
	w.wait(time.Second)
	previous, follower, next, spare := w.nodes[0], w.nodes[1], w.nodes[2], w.nodes[3]
	w.breakLink(previous, next)
	w.putAt(previous, previous.only(), func() {})
	w.wait(time.Second)
	previous.deaf, follower.deaf = true, true
	next.crash() // after a restart, the evicted replica may rejoin at once
	next.start()
	next.register()
	previous.learn(len(w.states) - 1)
	for _, wire := range w.wires {
		wire.broken = false
	}
	shard := func() *pb.Shard { return w.state().Shards(w.streamID)[0] }
	for range 40 {
		if w.wait(healStep); len(shard().InSync) == 3 {
			break
		}
	}
	w.check()
	for _, n := range []*node{previous, follower} {
		w.breakLink(n, next)
		w.breakLink(n, spare)
	}
	for _, n := range []*node{previous, follower} {
		w.commit(fence(n))
	}
	w.commit(&pb.Command{Op: &pb.Command_DropReplicas{DropReplicas: &pb.DropReplicas{Replicas: []*pb.ReplicaChange{{
		StreamId: w.streamID, Version: shard().Version, ReplicaId: uint64(previous.only().Key().Replica),
	}}}}})
	acked := false
	for range 100 {
		w.putAt(next, next.only(), func() { acked = true })
		w.wait(4 * healStep)
		w.check()
	}
	if !acked || !previous.only().Leading() {
		t.Errorf("the next leader has committed: %v, the previous one leads: %v", acked, previous.only().Leading())
	}
}

// TestReadsAfterASilentElection_I12 withholds metadata from a leader and elects its only in-sync
// follower. Only the previous leader can open a connection between the two. The previous leader
// must not serve stale reads, even if it connects only after the follower's replica has moved away.
func TestReadsAfterASilentElection_I12(t *testing.T) {
	for _, moved := range []bool{false, true} {
		t.Run(fmt.Sprint("moved ", moved), func(t *testing.T) {
			defer report(t)
			w := newWorld(1, Options{Nodes: 4, Shards: 1})
			w.wait(time.Second)
			previous, next, third := w.nodes[0], w.nodes[1], w.nodes[2]
			change := func(n *node) []*pb.ReplicaChange {
				return []*pb.ReplicaChange{{StreamId: w.streamID, Version: w.state().Shard(w.streamID, 0).Version, ReplicaId: uint64(n.only().Key().Replica)}}
			}
			writes := func(n *node) {
				t.Helper()
				acked := false
				for range 20 {
					w.putAt(n, n.only(), func() { acked = true })
					w.wait(4 * healStep)
					w.check()
				}
				if !acked {
					t.Fatalf("%s takes no writes: %v", n.id, w.state().Shard(w.streamID, 0))
				}
			}
			w.breakLink(previous, third)
			w.breakLink(previous, w.nodes[3])
			w.putAt(previous, previous.only(), func() {})
			w.wait(time.Second)
			previous.deaf = true
			there, back := w.wires[[2]int{previous.index, next.index}], w.wires[[2]int{next.index, previous.index}]
			back.up, back.broken = false, true // unlike cut, this keeps the replies in flight
			if moved {
				w.cut(previous, next)
				there.broken = true
			}
			w.wait(healStep)
			w.commit(fence(previous))
			writes(next)
			if moved {
				w.commit(&pb.Command{Op: &pb.Command_DropReplicas{DropReplicas: &pb.DropReplicas{Replicas: change(previous)}}})
				w.wait(time.Second)
				w.commit(&pb.Command{Op: &pb.Command_MoveLeaders{MoveLeaders: &pb.MoveLeaders{Moves: change(third)}}})
				w.commit(&pb.Command{Op: &pb.Command_DropReplicas{DropReplicas: &pb.DropReplicas{Replicas: change(next)}}})
				there.broken = false
				writes(third)
			}
		})
	}
}

// TestReadsAfterAReopenedFollowerLeads_I12 withholds metadata from a leader, then reopens and
// elects its follower. Only the previous leader can open a connection between the two. The previous
// leader must not serve stale reads.
func TestReadsAfterAReopenedFollowerLeads_I12(t *testing.T) {
	defer report(t)
	w := newWorld(1, Options{Nodes: 4, Shards: 1})
	w.wait(time.Second)
	previous, next := w.nodes[0], w.nodes[1]
	w.breakLink(previous, w.nodes[2])
	w.breakLink(previous, w.nodes[3])
	w.putAt(previous, previous.only(), func() {})
	w.wait(time.Second)
	previous.deaf = true
	back := w.wires[[2]int{next.index, previous.index}]
	back.up, back.broken = false, true
	w.wait(healStep)
	next.reopen(sortedKeys(next.replicas)[0])
	w.commit(fence(previous))
	acked := false
	for range 20 {
		w.putAt(next, next.only(), func() { acked = true })
		w.wait(4 * healStep)
		w.check()
	}
	if !acked {
		t.Error("the next leader takes no writes")
	}
}

// TestBarredBesideADrainingMember checks that an in-sync replica on a draining broker still counts
// towards min-in-sync. A replica that was evicted for stalling must therefore not rejoin early.
func TestBarredBesideADrainingMember(t *testing.T) {
	defer report(t)
	w := newWorld(1, Options{Nodes: 4, Shards: 1})
	w.wait(time.Second)
	leader, draining, slow := w.nodes[0], w.nodes[1], w.nodes[2]
	w.breakLink(leader, slow)
	w.putAt(leader, leader.only(), func() {})
	w.wait(time.Second)
	for _, wire := range w.wires {
		wire.broken = false
	}
	w.drain(string(draining.id))
	w.wait(5 * time.Second)
	if sh := w.state().Shards(w.streamID)[0]; len(sh.InSync) != 2 {
		t.Errorf("the barred replica has joined: %v", sh)
	}
}

// TestSealingShardRefusesPuts_I21 writes to a shard while a reshard closes it. No record may land
// after the shard's final offset.
func TestSealingShardRefusesPuts_I21(t *testing.T) {
	defer report(t)
	w := newWorld(1, Options{Nodes: 3, Shards: 1, Reshards: 1})
	w.wait(time.Second)
	w.reshard(1)
	parent := w.nodes[0].only()
	for range 40 {
		w.putAt(w.nodes[0], parent, func() {})
		w.wait(healStep)
		w.check()
	}
	if w.state().Stream(w.streamID).GetReshard() != nil {
		t.Error("the reshard has not ended")
	}
}

// TestClosedFollower closes a follower while the leader still sends it batches. The leader must
// continue to commit.
func TestClosedFollower(t *testing.T) {
	defer report(t)
	w := newWorld(1, Options{Nodes: 3, Shards: 1})
	w.wait(time.Second)
	leader, follower := w.nodes[0], w.nodes[2]
	follower.only().Close()
	for range 3 {
		w.putAt(leader, leader.only(), func() {})
		w.wait(time.Second)
	}
	if w.Counts.Acked != 3 {
		t.Errorf("%d of 3 puts are acknowledged", w.Counts.Acked)
	}
}

// TestReopenedFollower reopens a follower after many handshakes. The leader must accept the replies
// of the reopened follower.
func TestReopenedFollower(t *testing.T) {
	defer report(t)
	w := newWorld(1, Options{Nodes: 3, Shards: 1})
	w.wait(time.Second)
	leader, follower := w.nodes[0], w.nodes[2]
	for range 20 {
		w.cut(leader, follower)
		w.wait(time.Second)
	}
	follower.reopen(sortedKeys(follower.replicas)[0])
	w.putAt(leader, leader.only(), func() {})
	w.wait(20 * time.Second) // a stalled follower must wait 10 s to rejoin
	if wrong := w.healed(); wrong != "" {
		t.Error(wrong)
	}
}

// TestPausedLeaderEvictsNobody pauses a leader while its followers' replies are in flight. The
// leader must not evict those followers as stalled.
func TestPausedLeaderEvictsNobody(t *testing.T) {
	defer report(t)
	w := newWorld(1, Options{Nodes: 3, Shards: 1})
	w.wait(time.Second)
	leader, before := w.nodes[0], w.Counts.InSyncChanges
	for range 5 {
		w.putAt(leader, leader.only(), func() {})
		w.tickAll()
		w.clock += 2 * time.Second
		w.wait(time.Second)
	}
	if n := w.Counts.InSyncChanges - before; n != 0 {
		t.Errorf("%d changes of in-sync sets", n)
	}
}

// TestFullDiskAtMinInSync fills the disk of a follower that min-in-sync requires. Writes must
// resume soon after the disk has space, however long it was full.
func TestFullDiskAtMinInSync(t *testing.T) {
	defer report(t)
	for lasted := 20 * time.Second; lasted < 30*time.Second; lasted += time.Second {
		w := newWorld(1, Options{Nodes: 3, Shards: 1})
		w.wait(time.Second)
		leader, follower, dead := w.nodes[0], w.nodes[1], w.nodes[2]
		w.breakLink(leader, dead)
		follower.disk.full = true
		w.putAt(leader, leader.only(), func() {})
		w.wait(lasted)
		follower.disk.full = false
		if w.wait(resumeWithin); w.Counts.Acked != 1 {
			t.Errorf("full for %v: the put is not acknowledged %v later", lasted, resumeWithin)
		}
	}
}

// TestStrandedShard_I1 recovers a shard from a replica with a hole, which followers cannot copy.
// The shard refuses puts, but a reshard closes it and its children accept puts.
func TestStrandedShard_I1(t *testing.T) {
	defer report(t)
	w := newWorld(1, Options{Nodes: 3, Shards: 1, Reshards: 1})
	w.wait(time.Second)
	n := w.nodes[0]
	key := sortedKeys(n.logs)[0]
	for range 10 {
		w.putAt(n, n.replicas[key], func() {})
		w.wait(200 * time.Millisecond)
	}
	// The test sends this request before the damage and again after the recovery.
	request := func() error {
		b := stream.NewBatch(nil, key.Shard, [16]byte{1}, [16]byte{2}, 1)
		b = b.AppendRecord(stream.Record{PartitionKey: []byte("k"), Data: []byte("again")})
		stream.FinishBatch(b, 1)
		_, _, err := n.replicas[key].Append(b, replica.AppendOptions{Repeat: true}, func(error) {})
		return err
	}
	if err := request(); err != nil {
		t.Fatal(err)
	}
	w.wait(time.Second)
	for _, m := range w.nodes {
		w.commit(&pb.Command{Op: &pb.Command_MarkSuspect{MarkSuspect: &pb.MarkSuspect{
			NodeId: string(m.id), Incarnation: m.incarnation, Replicas: []*pb.ReplicaRef{{StreamId: w.streamID, ReplicaId: uint64(sortedKeys(m.logs)[0].Replica)}},
		}}})
		m.learn(len(w.states) - 1)
	}
	lost := n.logs[key].mem.batches[5]
	for _, c := range []*content{n.logs[key].mem, n.disk.durable[key]} {
		c.batches = slices.DeleteFunc(slices.Clone(c.batches), func(b stream.Batch) bool { return b.Base() == lost.Base() })
	}
	clear(w.committed) // the operator accepts the loss
	end := uint64(n.logs[key].mem.end())
	if r := w.commit(&pb.Command{Op: &pb.Command_RecoverShard{RecoverShard: &pb.RecoverShard{
		StreamId: w.streamID, Version: w.state().Shard(w.streamID, 0).Version, ReplicaId: uint64(key.Replica), NodeId: string(n.id), Incarnation: n.incarnation,
		By: "operator", Reason: "test", LostFrom: end, LostTo: end, Damage: []*pb.LostRange{{Start: uint64(lost.Base()), End: uint64(lost.End())}},
	}}}); r.Error != 0 {
		t.Fatal(r)
	}
	w.wait(time.Second)
	w.putAt(n, n.replicas[key], func() { t.Error("a put is acknowledged that only one disk has") })
	if err := request(); stream.KindOf(err) != stream.Unavailable {
		t.Errorf("a retry returned %v, want Unavailable", err)
	}
	before := n.logs[key].reads
	w.wait(10 * time.Second)
	if reads := n.logs[key].reads - before; reads > 10 {
		t.Errorf("the leader made %d reads of records that it can't send", reads)
	}
	for w.Counts.Reshards == 0 { // retry, because reshard may pick a merge, which needs two shards
		w.reshard(1)
	}
	resumed := make(map[uint32]bool)
	for from := w.clock; w.missing(resumed) != ""; w.wait(healStep) {
		if w.clock-from > resumeWithin {
			t.Fatal(w.missing(resumed))
		}
	}
}

// TestIdleShardExpiresEverywhere_I17 checks that followers of an idle shard delete expired records.
func TestIdleShardExpiresEverywhere_I17(t *testing.T) {
	defer report(t)
	w := newWorld(1, Options{Nodes: 3, Shards: 1})
	w.wait(time.Second)
	leader := w.nodes[0]
	for range 3 {
		w.putAt(leader, leader.only(), func() {})
	}
	w.wait(time.Second)
	w.nodes[2].disk.full = true // the node refuses the next batch, and only expiry can free its disk
	cutoff := w.nowMs()
	w.putAt(leader, leader.only(), func() {})
	w.wait(time.Second)
	leader.only().Expire(cutoff)
	w.wait(time.Minute)
	for _, n := range w.nodes {
		if s := n.only().Status(); s.Start == 0 || s.Start != leader.only().Status().Start {
			t.Errorf("%s still has [%d,%d)", n.id, s.Start, s.End)
		}
	}
}

// newWorldWithEmptyFollower returns a world whose shard has received one put in each healStep. The
// leader has none of the batches in memory, and the last node has just started with an empty disk.
func newWorldWithEmptyFollower(puts int) (w *world, leader *node) {
	w = newWorld(1, Options{Nodes: 3, Shards: 1})
	w.wait(time.Second)
	leader, follower := w.nodes[0], w.nodes[2]
	for range puts {
		w.putAt(leader, leader.only(), func() {})
		w.wait(healStep)
	}
	log := leader.logs[leader.only().Key()]
	log.evicted = log.End()
	follower.crash()
	follower.loseDisk()
	follower.start()
	follower.register()
	return w, leader
}

// TestNewMemberLeavesTheCatchUpLane blocks the catch-up lane after a follower has joined the
// in-sync set. The next put must not wait for that lane.
func TestNewMemberLeavesTheCatchUpLane(t *testing.T) {
	defer report(t)
	w, leader := newWorldWithEmptyFollower(3)
	w.wait(2 * time.Second)
	w.catchUpBusy = true
	w.putAt(leader, leader.only(), func() {})
	w.wait(time.Second)
	if wrong := w.healed(); wrong != "" {
		t.Error(wrong)
	}
}

// TestWaitingBatchesAreNotLost holds a follower's batches in the catch-up lane. When they leave,
// the leader must not begin a new handshake, which could overtake and invalidate them.
func TestWaitingBatchesAreNotLost(t *testing.T) {
	defer report(t)
	w, leader := newWorldWithEmptyFollower(3)
	w.catchUpBusy = true
	w.wait(5 * time.Second)
	w.catchUpBusy = false
	w.wait(healStep)
	if f := leader.only().Status().Followers[1]; !f.Attached {
		t.Errorf("the leader has begun a new handshake: %+v", f)
	}
}

// TestCatchUpWhileRecordsExpire_I17 expires more records at each read. A new replica must still
// catch up, and readers must not see expired records.
func TestCatchUpWhileRecordsExpire_I17(t *testing.T) {
	defer report(t)
	const puts = 20
	w, leader := newWorldWithEmptyFollower(puts)
	for range 5 * puts {
		w.putAt(leader, leader.only(), func() {})
		w.wait(healStep)
		cutoff := w.nowMs() - puts*healStep.Milliseconds()
		if r, err := leader.only().Read(0, cutoff, 1, 1); err != nil || r.Batches[0].Arrival() != cutoff {
			t.Fatalf("a read does not begin at the oldest record that has not expired: %v", err)
		}
	}
	if sh := w.state().Shard(w.streamID, 0); len(sh.InSync) != 3 {
		t.Errorf("the new replica has not joined: %+v", leader.only().Status())
	}
}

// TestSlowerFollowerJoins slows a follower's disk under constant puts, so that its acknowledgements
// always trail the high watermark. The follower must still join the in-sync set.
func TestSlowerFollowerJoins(t *testing.T) {
	defer report(t)
	w, leader := newWorldWithEmptyFollower(3)
	const steps, step, syncTime = 400, 5 * time.Millisecond, 80 * time.Millisecond
	slow, syncing := w.nodes[2].disk, 0
	slow.hangs = w.step + steps // only this test syncs the disk
	for range steps {
		w.clock += step
		w.putAt(leader, leader.only(), func() {})
		if w.clock%syncTime == 2*step { // a sync that begins at a tick would need no second sync
			slow.sync(syncing)
			syncing = len(slow.journal)
		}
		w.exchange()
		if w.clock%replica.TickEvery == 0 {
			w.tickAll()
		}
	}
	w.check()
	if sh := w.state().Shard(w.streamID, 0); len(sh.InSync) != 3 {
		t.Errorf("the replica has not joined: %+v", leader.only().Status())
	}
}

// TestFullFollowersDoNotReplaceEachOther fills the disks of both followers. The in-sync set must
// not keep changing, and the pending put must commit once either disk has room.
func TestFullFollowersDoNotReplaceEachOther(t *testing.T) {
	defer report(t)
	for _, freed := range []int{1, 2} {
		w := newWorld(1, Options{Nodes: 3, Shards: 1})
		w.wait(time.Second)
		w.nodes[1].disk.full, w.nodes[2].disk.full = true, true
		w.putAt(w.nodes[0], w.nodes[0].only(), func() {})
		if w.wait(20 * time.Second); w.changes > restChanges {
			t.Errorf("%d changes of the in-sync set", w.changes)
		}
		w.nodes[freed].disk.full = false
		if w.wait(2 * time.Second); w.Counts.Acked != 1 {
			t.Errorf("n%d has room, but the put is not acknowledged", freed)
		}
	}
}
