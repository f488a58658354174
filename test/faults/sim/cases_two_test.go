package sim

import (
	"slices"
	"testing"
	"time"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// These tests cover what random schedules with --acknowledge two rarely reach or can't judge.

// newWorldWithSpare returns a world whose only shard has a spare, and its nodes. The first node leads.
func newWorldWithSpare(nodes int) (w *world, a, b, c *node) {
	w = newWorld(1, Options{Nodes: nodes, Shards: 1, Two: true})
	if w.wait(time.Second); w.only().Spare != 1 {
		w.fail("the shard has no spare: %v", w.only())
	}
	return w, w.nodes[0], w.nodes[1], w.nodes[2]
}

func (w *world) only() *pb.Shard { return w.state().Shards(w.streamID)[0] }

// acknowledges puts a record, and reports whether it is acknowledged while no time passes.
func (w *world) acknowledges(leader *node) (acked bool) {
	w.putAt(leader, leader.only(), func() { acked = true })
	for range 4 {
		w.exchange()
		w.check()
	}
	return acked
}

// commitWithout commits a record that does not reach a node.
func (w *world) commitWithout(leader, absent *node) {
	w.breakLink(leader, absent)
	if !w.acknowledges(leader) {
		w.fail("two disks do not commit")
	}
}

// watch lets time pass, and checks the invariants meanwhile.
func (w *world) watch(d time.Duration) {
	for range d / healStep {
		w.wait(healStep)
		w.check()
	}
}

// mend lets all nodes reach each other and the metadata again.
func (w *world) mend() {
	for _, wire := range w.wires {
		wire.broken = false
	}
	for _, n := range w.nodes {
		n.deaf = false
	}
}

func (w *world) markSuspect(n *node) {
	sh := w.only()
	w.commit(&pb.Command{Op: &pb.Command_MarkSuspect{MarkSuspect: &pb.MarkSuspect{NodeId: string(n.id), Incarnation: n.incarnation, Replicas: []*pb.ReplicaRef{
		{StreamId: sh.StreamId, Shard: sh.Number, ReplicaId: uint64(n.only().Key().Replica)},
	}}}})
}

func TestTwoCommitWhileAnyDiskHangs(t *testing.T) {
	defer report(t)
	for i := range 3 {
		w, leader, _, _ := newWorldWithSpare(3)
		w.nodes[i].disk.hangs = w.step + 1000
		if !w.acknowledges(leader) {
			t.Errorf("a put waits for the disk of %s", w.nodes[i].id)
		}
		w.nodes[(i+1)%3].disk.hangs = w.step + 1000
		if w.acknowledges(leader) {
			t.Errorf("a put is acknowledged by the disk of %s alone", w.nodes[(i+2)%3].id)
		}
	}
}

func TestTwoEvictALaggard(t *testing.T) {
	defer report(t)
	w, leader, _, slow := newWorldWithSpare(3)
	slow.disk.hangs = w.step + 1000
	w.acknowledges(leader)
	if w.watch(time.Second); len(w.only().InSync) != 3 {
		t.Errorf("a short stall costs the spare: %v", w.only())
	}
	if w.watch(2 * time.Second); len(w.only().InSync) != 2 || w.only().Spare != 0 {
		t.Errorf("the laggard is still a member: %v", w.only())
	}
}

// TestTwoFailOverWithoutWaiting checks that a new leader does not wait for the stall of a fenced member.
func TestTwoFailOverWithoutWaiting(t *testing.T) {
	defer report(t)
	w, old, next, holder := newWorldWithSpare(3)
	w.commitWithout(old, next)
	w.breakLink(old, holder)
	w.commit(fence(old))
	for range 12 {
		w.exchange()
	}
	if !w.acknowledges(next) || w.Counts.Fetches == 0 {
		t.Errorf("the new leader takes no put after %d fetches: %v", w.Counts.Fetches, w.only())
	}
}

func TestTwoLoneSurvivorIsOffline(t *testing.T) {
	defer report(t)
	for _, elected := range []bool{false, true} { // whether the survivor is elected before the second death is known
		w, old, survivor, holder := newWorldWithSpare(3)
		w.commitWithout(old, survivor)
		w.breakLink(holder, survivor)
		old.deaf = true
		if elected {
			w.commit(fence(old))
			w.commit(fence(holder))
		} else {
			w.commit(fence(holder))
			w.commit(fence(old))
		}
		if w.watch(time.Second); w.only().Leader != 0 || len(w.only().InSync) != 3 {
			t.Fatalf("elected %v: the shard is not offline with all its members: %v", elected, w.only())
		}
		w.mend()
		w.heal()
	}
}

// TestTwoLeaderSurvivesItsFollowers checks that a leader that has everything needs no follower to return.
func TestTwoLeaderSurvivesItsFollowers(t *testing.T) {
	defer report(t)
	w, leader, b, c := newWorldWithSpare(4)
	w.commitWithout(leader, b)
	w.breakLink(leader, c)
	w.watch(time.Second / 2)
	w.commit(fence(b))
	w.commit(fence(c))
	w.addReplicaOn(w.only(), w.nodes[3])
	if w.watch(2 * time.Second); !w.acknowledges(leader) {
		t.Errorf("the leader and a new replica take no put: %v", w.only())
	}
}

// TestTwoOutsiderIsNoWitness_I2 lets a new leader hear only from a replica outside the in-sync set.
func TestTwoOutsiderIsNoWitness_I2(t *testing.T) {
	defer report(t)
	w, old, next, holder := newWorldWithSpare(4)
	outsider := w.nodes[3]
	w.breakLink(old, outsider)
	w.addReplicaOn(w.only(), outsider)
	w.watch(time.Second)
	w.commitWithout(old, next)
	w.breakLink(next, holder)
	w.appoint(next)
	if w.watch(time.Second); next.only().Leading() {
		t.Error("the new leader serves without the committed record")
	}
}

func TestTwoCorruptMemberIsNoWitness_I13(t *testing.T) {
	defer report(t)
	w, old, next, corrupt := newWorldWithSpare(3)
	w.commitWithout(old, next)
	w.breakLink(old, corrupt)
	old.deaf = true
	w.markSuspect(corrupt)
	corrupt.crash()
	corrupt.disk.durable[sortedKeys(corrupt.disk.durable)[0]].batches = nil
	corrupt.start()
	corrupt.register()
	w.appoint(next)
	w.watch(time.Second)
	w.mend()
	if w.watch(2 * time.Second); next.only().Status().HighWatermark == 0 {
		t.Error("the new leader lacks the committed record")
	}
}

func TestTwoCorruptMemberDoesNotCommit_I1(t *testing.T) {
	defer report(t)
	w, leader, slow, corrupt := newWorldWithSpare(3)
	slow.disk.hangs = w.step + 1000
	w.acknowledges(leader)
	w.markSuspect(corrupt)
	if w.watch(3 * time.Second); w.acknowledges(leader) {
		t.Error("a put is acknowledged by one sound disk")
	}
}

// TestTwoLaggardBehindTheStart_I17 lets records expire that one member never got. That member then leads or follows.
func TestTwoLaggardBehindTheStart_I17(t *testing.T) {
	defer report(t)
	for _, leads := range []bool{false, true} {
		w, leader, laggard, _ := newWorldWithSpare(3)
		w.commitWithout(leader, laggard)
		end := leader.only().Status().End
		leader.only().TrimBefore(w.nowMs()+1, end)
		w.low[leader.only().Key().Shard] = end
		w.acknowledges(leader)
		if leads {
			w.appoint(laggard)
			leader = laggard
		}
		w.mend()
		if w.watch(time.Second); !w.acknowledges(leader) || laggard.only().Status().Start != end {
			t.Errorf("leads %v: the laggard has not caught up: %+v", leads, laggard.only().Status())
		}
	}
}

// TestTwoSkipMustBeDurable_I2 stops the disk of a new leader that skips expired records. The shard must keep its
// spare until that disk has the skip.
func TestTwoSkipMustBeDurable_I2(t *testing.T) {
	defer report(t)
	w, old, laggard, _ := newWorldWithSpare(3)
	w.commitWithout(old, laggard)
	end := old.only().Status().End
	old.only().TrimBefore(w.nowMs()+1, end)
	w.low[old.only().Key().Shard] = end
	w.exchange()
	w.commit(fence(old))
	for w.exchange(); laggard.only().Status().Start < end; {
		w.exchange()
	}
	laggard.disk.hangs = w.step + 1000
	if w.watch(time.Second); w.only().Spare != 1 {
		t.Errorf("the shard relies on a skip that is on no disk: %v", w.only())
	}
}

// TestTwoFullLeaderFetches checks that a full disk does not keep a new leader from serving readers.
func TestTwoFullLeaderFetches(t *testing.T) {
	defer report(t)
	w, old, next, _ := newWorldWithSpare(3)
	w.commitWithout(old, next)
	next.disk.full = true
	w.commit(fence(old))
	if w.watch(time.Second); next.only().Status().HighWatermark == 0 {
		t.Errorf("the new leader does not show the record: %+v", next.only().Status())
	}
}

// TestTwoFactorTwoHasNoSpare checks that the old replica of a move can be dropped.
func TestTwoFactorTwoHasNoSpare(t *testing.T) {
	defer report(t)
	w, _, _, _ := newWorldWithSpare(3)
	w.commit(&pb.Command{Op: &pb.Command_SetFactors{SetFactors: &pb.SetFactors{Changes: []*pb.FactorChange{
		{StreamId: w.streamID, Version: w.only().Version, ReplicationFactor: 2},
	}}}})
	if w.watch(time.Second); !metadata.AboveMinInSync(w.only()) {
		t.Errorf("no member can be dropped: %v", w.only())
	}
}

// TestTwoLedgerIsTrimmedOnceAllHaveItsCompaction checks that no member loses old entries before it has the new ones.
func TestTwoLedgerIsTrimmedOnceAllHaveItsCompaction(t *testing.T) {
	defer report(t)
	w, leader, laggard, _ := newWorldWithSpare(3)
	w.acknowledges(leader)
	compaction := leader.only().Status().End
	w.commitWithout(leader, laggard)
	leader.only().TrimTo(compaction)
	w.low[leader.only().Key().Shard] = compaction
	if start := leader.only().Status().Start; start != 0 {
		t.Errorf("the log begins at %d while a member lacks the compaction", start)
	}
	w.mend()
	if w.watch(time.Second); laggard.only().Status().Start != compaction {
		t.Errorf("the log is not trimmed: %+v", laggard.only().Status())
	}
}

// TestTwoChangeOfTheSetting changes the setting while a member lacks a record, and changes it back.
func TestTwoChangeOfTheSetting(t *testing.T) {
	defer report(t)
	w, leader, slow, _ := newWorldWithSpare(3)
	slow.disk.hangs = w.step + 12
	w.acknowledges(leader)
	leader.two = false
	if w.exchange(); w.acknowledges(leader) || w.only().Spare != 1 {
		t.Errorf("with all, a put does not wait for the third disk, or the spare has gone too early: %v", w.only())
	}
	if w.watch(time.Second); w.only().Spare != 0 || len(w.only().InSync) != 3 {
		t.Errorf("with all: %v", w.only())
	}
	leader.two = true
	if w.watch(time.Second); w.only().Spare != 1 {
		t.Errorf("with two again: %v", w.only())
	}
}

func TestTwoClosedShardHasNoSpare(t *testing.T) {
	defer report(t)
	w, _, _, _ := newWorldWithSpare(3)
	for w.Reshards = 1; w.Counts.Reshards == 0; {
		w.reshard(1)
	}
	w.watch(2 * time.Second)
	var spares []uint32
	for _, sh := range w.state().Shards(w.streamID) {
		spares = append(spares, sh.Spare)
	}
	if !slices.Equal(spares, []uint32{0, 1, 1}) {
		t.Errorf("the parent and its children have the spares %v", spares)
	}
}
