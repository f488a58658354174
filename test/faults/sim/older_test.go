package sim

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"shardstream/metadata"
	"shardstream/stream"
	"shardstream/test/harness/mutants"
)

// These tests bring a disk back without its last writes (I29). That breaks I2, so they have their own checks.

// outage is a world in which all nodes were killed, and one disk is older than the others.
type outage struct {
	*world
	acked map[stream.Offset]string // the records from before the outage
}

// newOutage commits records that the disk of node older then loses. Node late, unless it is -1, never gets them.
// If hints is set, the other disks have the last high watermark, and otherwise none.
func newOutage(seed uint64, two, hints bool, older, late int) outage {
	w := newWorld(seed, Options{Nodes: 3, Shards: 1, Two: true})
	for _, n := range w.nodes {
		n.two = two
	}
	leader := w.nodes[0]
	put := func(batches int) {
		for range batches {
			w.putAt(leader, leader.only(), func() {})
		}
		w.watch(time.Second)
	}
	put(0)
	put(w.rng.IntN(3))
	key := w.nodes[older].only().Key()
	snapshot := w.nodes[older].disk.durable[key].clone()
	if late >= 0 {
		w.breakLink(leader, w.nodes[late])
	}
	put(1 + w.rng.IntN(6))
	o := outage{w, maps.Clone(w.committed[key.Shard])}
	for _, n := range w.nodes {
		o.kill(n)
		for _, c := range n.disk.durable {
			if c.hw = 0; hints {
				c.hw = c.end()
			}
		}
	}
	w.nodes[older].disk.durable[key] = snapshot
	clear(w.committed)
	w.alarms, w.requests = make(map[stream.NodeID]int), nil
	return o
}

func (o outage) kill(n *node) {
	n.crash()
	n.deaf = true
	for _, m := range o.nodes {
		o.breakLink(n, m)
	}
}

func (o outage) boot(nodes ...*node) {
	for _, n := range nodes {
		n.start()
		n.register()
		n.deaf = false
		for _, m := range o.nodes {
			o.wires[[2]int{n.index, m.index}].broken, o.wires[[2]int{m.index, n.index}].broken = !m.up, !m.up
		}
	}
}

// run lets time pass. If puts is set, the leader gets a put whenever it accepts one.
func (o outage) run(d time.Duration, puts bool) {
	for range d / healStep {
		if n, r := o.leaderOf(o.only()); r != nil && puts {
			o.putAt(n, r, func() {})
		}
		o.wait(healStep)
	}
}

// end checks that the shard recovers, and that the leader or a last copy has each record. It returns how
// many records only a last copy has.
func (o outage) end() (kept int) {
	o.run(3*time.Second, false)
	o.run(healStep, true)
	if o.run(time.Second, false); o.healed() != "" {
		o.fail("the shard does not recover: %s: %v", o.healed(), o.only())
	}
	o.check()
	n, r := o.leaderOf(o.only())
	served, saved := flatten(n.logs[r.Key()].mem), make(map[stream.Offset]string)
	for _, c := range metadata.LastCopies(o.only()) {
		has := flatten(o.nodeOf(stream.NodeID(c.NodeId)).disk.durable[stream.ReplicaKey{Shard: r.Key().Shard, Replica: stream.ReplicaID(c.ReplicaId)}])
		for at := stream.Offset(c.Start); at < stream.Offset(c.End); at++ {
			if saved[at] = has[at].value; has[at] == served[at] {
				o.fail("I29: a last copy counts offset %d, which the shard has", at)
			}
		}
	}
	for at, v := range o.acked {
		if served[at].value == v {
			continue
		}
		if kept++; saved[at] != v {
			o.fail("I29: the committed record at offset %d is discarded", at)
		}
	}
	return kept
}

// TestOlderDisk_I29 varies the setting, the older disk, the late copy, the order and the pauses of the starts.
func TestOlderDisk_I29(t *testing.T) {
	kept := 0
	for seed := range max(*runsFlag, 288) {
		two, hints, puts, together := seed&1 > 0, seed&2 > 0, seed&4 > 0, seed&8 > 0
		older, late := int(seed/16%3), []int{-1, 1, 2}[seed/48%3]
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			defer report(t)
			o := newOutage(seed, two, hints, older, late)
			order := o.rng.Perm(3)
			last := o.nodes[order[2]]
			// Only then can the shard take new records while all intact copies are away.
			goesOn := puts && !together && late >= 0 && late != older && last.index != late && last.index != older
			if goesOn && !hints {
				return // nothing tells the copy's records from uncommitted ones
			}
			o.boot(o.nodes[order[0]], o.nodes[order[1]])
			if !together {
				o.run(time.Duration(o.rng.IntN(1000))*time.Millisecond, puts)
				o.commit(fence(last))
				o.run(time.Duration(o.rng.IntN(2000))*time.Millisecond, puts)
			}
			o.boot(last)
			o.run(time.Second, puts)
			n := o.end()
			if kept += n; n > 0 && !goesOn {
				t.Errorf("the shard lacks %d records that it could have fetched", n)
			}
		})
	}
	if kept == 0 {
		t.Error("no schedule has left a last copy")
	}
}

// TestOlderLeaderHandsOver_I29 lets the older leader accept puts alone, so that it can't fetch any more.
func TestOlderLeaderHandsOver_I29(t *testing.T) {
	defer report(t)
	for _, hints := range []bool{false, true} {
		o := newOutage(1, false, hints, 0, -1)
		older, outsider, member := o.nodes[0], o.nodes[1], o.nodes[2]
		o.commit(fence(outsider))
		o.commit(fence(member))
		o.boot(older)
		o.run(time.Second, true)
		if hints {
			o.boot(outsider)
			if o.run(time.Second, true); !older.only().IsMissingCommitted() || o.alarms[older.id] == 0 {
				t.Errorf("the leader does not report that it lacks records; alarms: %v", o.alarms)
			}
			o.boot(member)
		} else {
			o.boot(member, outsider)
		}
		if o.end() > 0 || metadata.LeaderNode(o.only()) != string(member.id) {
			t.Errorf("the intact member does not lead: %v", o.only())
		}
	}
}

// TestOlderWitnessDoesNotEndTheComparison_I29 has a confirmed leader that lacks records, and hears of the longer log first.
func TestOlderWitnessDoesNotEndTheComparison_I29(t *testing.T) {
	defer report(t)
	w, intact, older, next := newWorldWithSpare(3)
	key := older.only().Key()
	snapshot := older.disk.durable[key].clone()
	w.commitWithout(intact, next)
	o := outage{w, maps.Clone(w.committed[key.Shard])}
	o.kill(older)
	older.disk.durable[key] = snapshot
	o.boot(older)
	w.mend()
	w.appoint(next)
	if o.end() > 0 || metadata.LeaderNode(o.only()) != string(next.id) {
		t.Errorf("the leader has not fetched the record: %v", o.only())
	}
}

// TestOlderFollowerCatchesUp_I29 has a member that the set can't do without, and that ends before the leader's start.
func TestOlderFollowerCatchesUp_I29(t *testing.T) {
	defer report(t)
	o := outage{world: newWorld(1, Options{Nodes: 3, Shards: 1})}
	leader, older, down := o.nodes[0], o.nodes[1], o.nodes[2]
	o.kill(down)
	o.commit(fence(down))
	o.run(time.Second, false)
	key := older.only().Key()
	snapshot := older.disk.durable[key].clone()
	o.run(time.Second, true)
	leader.only().Expire(o.nowMs())
	o.kill(older)
	older.disk.durable[key], o.alarms = snapshot, make(map[stream.NodeID]int)
	o.boot(older)
	o.run(time.Second, false)
	if !o.acknowledges(leader) || !slices.Equal(slices.Collect(maps.Keys(o.alarms)), []stream.NodeID{older.id}) || o.alarms[older.id] < 2 {
		t.Errorf("puts wait, or the alarms are wrong: %v", o.alarms)
	}
}

const proofFile = "broker/replication/replica/missing_committed.go"

var olderMutants = []mutant{
	{"trusts-its-disk", "a leader compares a log that no leader has confirmed since the start", []mutants.Edit{
		{replicaFile, "r.unconfirmed = r.epoch > 0", "r.unconfirmed = false"},
	}},
	{"waits-for-nobody", "a leader with an unconfirmed log waits for the followers that run", []mutants.Edit{
		{compareFile, "if silent && ", "if false && silent && "},
	}},
	{"fetches-only-from-members", "it also fetches from a replica outside the in-sync set", []mutants.Edit{
		{compareFile, "return source, source != nil", "return nil, false"},
	}},
	{"first-witness-suffices", "the comparison uses the longest log that has answered", []mutants.Edit{
		{compareFile, "waits := source != nil", "waits := false"},
	}},
	{"ignores-proof", "a follower's high watermark proves what the leader lacks", []mutants.Edit{
		{proofFile, "if other.hw <= to {", "if true {"},
	}},
	{"needs-proof", "a stored high watermark is only a hint", []mutants.Edit{
		{proofFile, "(proof != nil || r.unconfirmed)", "proof != nil"},
	}},
	{"keeps-leading", "a leader hands over to the member that has the records", []mutants.Edit{
		{proofFile, "successor = c.replica", "return true, nil"},
	}},
	{"never-recalls", "a leader without new records fetches from a follower that answers late", []mutants.Edit{
		{proofFile, "case longer && ", "case false && "},
	}},
	{"retires-at-once", "a copy is the last one only if no member can have its records", []mutants.Edit{
		{proofFile, "case r.mayCommit() || ", "case true || "},
	}},
	{"discards-the-last-copy", "the metadata keeps a retired copy", []mutants.Edit{
		{"metadata/last_copy.go", "if c.GetStart() < c.GetEnd() {", "if false {"},
	}},
	{"older-member-stays-behind", "a member that has no record in common with its leader begins again", []mutants.Edit{
		{cursorFile, "to, restart = r.log.Start(), true", "return"},
	}},
}

// TestMutantsOfI29 is TestMutants for older disks.
func TestMutantsOfI29(t *testing.T) {
	killMutants(t, olderMutants, []string{"-run=^TestOlder"})
}

// TestSilentLongerLogStopsNoPuts_I29 cuts an unconfirmed leader off from a follower that has just offered more records.
func TestSilentLongerLogStopsNoPuts_I29(t *testing.T) {
	defer report(t)
	o := newOutage(1, false, true, 0, 2)
	older, intact := o.nodes[0], o.nodes[1]
	o.boot(o.nodes...)
	o.appoint(older)
	for o.alarms[older.id] == 0 && o.clock < time.Minute {
		o.wait(healStep)
	}
	o.breakLink(older, intact)
	if o.run(3*time.Second, false); !older.only().Leading() || o.Counts.Fetches > 0 {
		t.Errorf("after %d fetches, the leader has %+v", o.Counts.Fetches, older.only().Status())
	}
	if o.mend(); o.end() > 0 {
		t.Error("the shard has not got the records back")
	}
}
