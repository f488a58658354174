package sim

import (
	"fmt"
	"slices"
	"time"

	"shardstream/broker/replication/replica"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

func valuesOf(b stream.Batch) (values []string) {
	records(b, func(_ stream.Offset, v string) { values = append(values, v) })
	return values
}

func records(b stream.Batch, f func(stream.Offset, string)) {
	for o, r := range b.Records() {
		f(o, string(r.Data)+string(rune(r.Ordinal)))
	}
}

// sawBatch checks that an epoch and an offset always identify the same record
// (I4).
func (w *world) sawBatch(key stream.ReplicaKey, b stream.Batch) {
	records(b, func(o stream.Offset, v string) {
		k := at{key.Shard, b.Epoch(), o}
		if old, ok := w.payloads[k]; ok && old != v {
			w.fail("I4: epoch %d, offset %d of %s names two records", b.Epoch(), o, key.Shard)
		}
		w.payloads[k] = v
	})
}

// commitAt records a batch as committed. It checks that committed records never
// change (I12) and are stored once (I22).
func (w *world) commitAt(shard stream.ShardID, b stream.Batch) {
	m := w.committed[shard]
	if m == nil {
		m = make(map[stream.Offset]string)
		w.committed[shard], w.shownAt[shard] = m, make(map[stream.Offset]int)
		w.placed[shard] = make(map[string]stream.Offset)
	}
	records(b, func(o stream.Offset, v string) {
		// Allow a duplicate of an expired record, which a restarted node cannot
		// recognize. Real retention is longer than any client's retries. The expired copy may be seen last.
		// A ledger can have equal entries.
		if at, ok := w.placed[shard][v]; ok && at != o && min(at, o) >= w.low[shard] && shard != w.ledger {
			w.fail("I22: one record of %s is stored at offsets %d and %d", shard, at, o)
		}
		w.placed[shard][v] = max(o, w.placed[shard][v])
		if old, ok := m[o]; ok && old != v {
			w.fail("I12: the committed record at offset %d of %s has changed", o, shard)
		}
		if m[o] = v; w.shownAt[shard][o] == 0 {
			w.shownAt[shard][o] = w.event()
		}
	})
}

// check verifies the invariants on the current state.
func (w *world) check() {
	w.checkMatching()
	w.checkInSync()
	w.checkClosed()
	w.checkEnds()
	w.checkTips()
	w.checkReads()
}

// checkReads checks leaders that do not know that they were replaced (I12). If other nodes confirm
// such a leader, that leader must serve every record that was committed before it asked them.
func (w *world) checkReads() {
	for _, n := range w.nodes {
		for _, key := range sortedKeys(n.replicas) {
			r := n.replicas[key]
			s := r.Status()
			if !n.up || !s.Leading || s.Epoch == stream.Epoch(w.state().Shard(uint64(key.Shard.Stream), key.Shard.Number).GetEpoch()) {
				continue
			}
			asked := w.events
			tip, err := r.Read(0, 0, 0, 0)
			if err != nil || tip.Settling || !r.LeadershipConfirmed(func(other stream.NodeID) bool {
				asked = min(asked, n.confirmed[other])
				return n.confirmed[other] > 0
			}) {
				continue
			}
			for o, at := range w.shownAt[key.Shard] {
				if o >= tip.HighWatermark && at < asked {
					w.fail("I12: a deposed leader, %s in epoch %d, shows %d as the end, and offset %d was committed before it was confirmed", key, s.Epoch, tip.HighWatermark, o)
				}
			}
		}
	}
}

// checkTips checks that a settled leader's high watermark covers all committed
// records (I12).
func (w *world) checkTips() {
	for _, sh := range w.shards(w.state()) {
		shard := shardID(sh.StreamId, sh.Number)
		for _, n := range w.nodes {
			r := n.replicas[stream.ReplicaKey{Shard: shard, Replica: stream.ReplicaID(sh.Leader)}]
			if r == nil || r.Status().Epoch != stream.Epoch(sh.Epoch) {
				continue
			}
			tip, err := r.Read(0, 0, 0, 0)
			if err != nil || tip.Settling {
				continue
			}
			for o := range w.committed[shard] {
				if o >= tip.HighWatermark {
					w.fail("I12: the leader of %s in epoch %d shows %d as the end, and offset %d was committed", shard, sh.Epoch, tip.HighWatermark, o)
				}
			}
		}
	}
}

// checkMatching checks that two logs with the same epoch at an offset are equal
// up to that offset (I5).
func (w *world) checkMatching() {
	type one struct {
		key stream.ReplicaKey
		c   *content
	}
	logs := make(map[stream.ShardID][]one)
	for _, n := range w.nodes {
		for _, key := range sortedKeys(n.logs) {
			logs[key.Shard] = append(logs[key.Shard], one{key, n.logs[key].mem})
		}
	}
	for shard, all := range logs {
		for i := range all {
			for j := range i {
				a, b := flatten(all[i].c), flatten(all[j].c)
				same := false
				low := max(all[i].c.start, all[j].c.start)
				for o := min(all[i].c.end(), all[j].c.end()); o > low; o-- {
					x, y := a[o-1], b[o-1]
					same = same || x.epoch == y.epoch
					if same && x != y {
						w.fail("I5: %s and %s of %s have an epoch in common above offset %d, where they differ", all[i].key, all[j].key, shard, o-1)
					}
				}
			}
		}
	}
}

type record struct {
	epoch stream.Epoch
	value string
}

func flatten(c *content) map[stream.Offset]record {
	m := make(map[stream.Offset]record)
	for _, b := range c.batches {
		records(b, func(o stream.Offset, v string) { m[o] = record{b.Epoch(), v} })
	}
	return m
}

// checkInSync checks that each committed record is on the disks of all in-sync replicas, except for
// the shard's spare, and that none has another record in its place (I2).
func (w *world) checkInSync() {
	for _, sh := range w.shards(w.state()) {
		shard := shardID(sh.StreamId, sh.Number)
		lacking := make(map[stream.Offset]uint32)
		for _, rep := range sh.Replicas {
			if rep.State != pb.ReplicaState_REPLICA_STATE_CREATED || !slices.Contains(sh.InSync, rep.Id) {
				continue
			}
			n := w.nodeOf(stream.NodeID(rep.NodeId))
			key := stream.ReplicaKey{Shard: shard, Replica: stream.ReplicaID(rep.Id)}
			c := n.disk.durable[key]
			if c == nil {
				if !n.registered || n.disk.incarnation != w.state().Broker(string(n.id)).GetIncarnation() {
					continue // the metadata does not know yet that the disk is lost
				}
				w.fail("I8: in-sync replica %s is on no disk", key)
			}
			have := flatten(c)
			for o, v := range w.committed[shard] {
				if o < max(c.start, w.low[shard]) || have[o].value == v {
					continue
				}
				if have[o].value != "" {
					w.fail("I2: in-sync replica %s has another record than the committed one at offset %d on its disk", key, o)
				}
				if lacking[o]++; lacking[o] > sh.Spare {
					w.fail("I2: in-sync replica %s lacks the committed record at offset %d on its disk", key, o)
				}
			}
		}
	}
}

// checkSeal checks an acknowledged batch against I21. The batch must not extend
// past its shard's final offset, and the shard's parents must be closed.
func (w *world) checkSeal(shard stream.ShardID, b stream.Batch) {
	sh := w.state().Shard(uint64(shard.Stream), shard.Number)
	if sh.State == pb.ShardState_SHARD_STATE_CLOSED && uint64(b.End()) > sh.FinalOffset {
		w.fail("I21: offset %d of %s is acknowledged, which was closed at %d", b.End(), shard, sh.FinalOffset)
	}
	if b.Arrival() < sh.CreatedMs {
		w.fail("I21: a record of %s arrived at %d, and the shard was created at %d", shard, b.Arrival(), sh.CreatedMs)
	}
	for _, p := range sh.Parents {
		if parent := w.state().Shard(sh.StreamId, p); parent.LastArrivalMs > parent.ClosedMs {
			w.fail("I21: %s has a record of %d, and was closed at %d", shardID(sh.StreamId, p), parent.LastArrivalMs, parent.ClosedMs)
		}
		if parent := w.state().Shard(sh.StreamId, p); parent.State != pb.ShardState_SHARD_STATE_CLOSED {
			w.fail("I21: %s takes records while its parent %d is %s", shard, p, parent.State)
		}
	}
}

// checkClosed checks that no closed shard has committed records after its final
// offset (I21).
func (w *world) checkClosed() {
	for _, sh := range w.shards(w.state()) {
		if sh.State != pb.ShardState_SHARD_STATE_CLOSED {
			continue
		}
		committed := w.committed[shardID(sh.StreamId, sh.Number)]
		for o := range committed {
			if uint64(o) >= sh.FinalOffset {
				w.fail("I21: offset %d of shard %d is committed, which was closed at %d", o, sh.Number, sh.FinalOffset)
			}
		}
	}
}

// checkEnds checks that every in-sync replica of a sealed shard ends exactly at
// the final offset (I21). Any of them may lead next and serve readers.
func (w *world) checkEnds() {
	for _, sh := range w.shards(w.state()) {
		for _, rep := range sh.Replicas {
			key := stream.ReplicaKey{Shard: shardID(sh.StreamId, sh.Number), Replica: stream.ReplicaID(rep.Id)}
			c := w.nodeOf(stream.NodeID(rep.NodeId)).disk.durable[key]
			if sh.Sealed && slices.Contains(sh.InSync, rep.Id) && c != nil && c.end() != stream.Offset(sh.FinalOffset) {
				w.fail("I21: in-sync replica %s ends at %d on its disk, and the shard was sealed at %d", key, c.end(), sh.FinalOffset)
			}
		}
	}
}

// checkMetadata checks one change of the metadata, and counts elections and
// in-sync changes.
func (w *world) checkMetadata(before, after *metadata.State) {
	for _, sh := range w.shards(after) {
		old := before.Shard(sh.StreamId, sh.Number)
		switch {
		case old == nil:
			continue
		case sh.Epoch < old.Epoch || sh.Version < old.Version:
			w.fail("epoch or version of shard %d goes back", sh.Number)
		case sh.Leader != old.Leader && sh.Epoch == old.Epoch:
			w.fail("the leader of shard %d changes in epoch %d", sh.Number, sh.Epoch)
		case sh.State == pb.ShardState_SHARD_STATE_OPEN && len(sh.InSync) < int(sh.MinInSync+sh.Spare) && !recovering(sh):
			w.fail("I1: the in-sync set of shard %d is %v with a spare of %d, min-in-sync is %d", sh.Number, sh.InSync, sh.Spare, sh.MinInSync)
		case sh.Leader != 0 && !slices.Contains(sh.InSync, sh.Leader):
			w.fail("the leader of shard %d is not in sync", sh.Number)
		}
		if sh.Epoch != old.Epoch {
			w.Counts.Elections++
		}
		if sh.Spare != old.Spare {
			w.Counts.SpareChanges++
		}
		if !slices.Equal(sh.InSync, old.InSync) {
			w.Counts.InSyncChanges++
		}
	}
}

// recovering reports whether a shard's only in-sync replica is the one that an operator chose.
func recovering(sh *pb.Shard) bool {
	return len(sh.Recoveries) > 0 && slices.Equal(sh.InSync, []uint64{sh.Recoveries[len(sh.Recoveries)-1].ReplicaId})
}

// checkAck checks a follower's acknowledgement (I2). The follower's disk must have all records
// before end. The disk must hold no cut records, because a crash would bring them back.
func (n *node) checkAck(key stream.ReplicaKey, end stream.Offset) {
	disk, mem := n.disk.durable[key], n.logs[key].mem
	if disk.end() < end {
		n.w.fail("I2: %s acknowledges %d, and its disk ends at %d", key, end, disk.end())
	}
	want := flatten(mem)
	for o, r := range flatten(disk) {
		if o >= mem.start && want[o] != r {
			n.w.fail("I2: %s acknowledges %d, and its disk still has a cut record at %d", key, end, o)
		}
	}
}

// Shards with enough healthy replicas must accept writes within resumeWithin. During the next
// restFor, each shard may cause at most restChanges commands on average.
const (
	resumeWithin = 5 * time.Second
	restFor      = 5 * time.Second
	restChanges  = 5
)

// resume checks that all open shards accept writes within resumeWithin. It first breaks one link if
// the shards can tolerate that, and sometimes starts a reshard. If restart is set, it also restarts
// a node on that link and checks the limit restChanges.
func (w *world) resume(restart bool) {
	if w.toleratesBrokenLink() {
		i := w.rng.IntN(len(w.nodes))
		j := (i + 1 + w.rng.IntN(len(w.nodes)-1)) % len(w.nodes)
		w.logf("the link between %s and %s stays down", nodeID(i), nodeID(j))
		w.breakLink(w.nodes[i], w.nodes[j])
		if restart {
			w.logf("%s is started again", nodeID(i))
			w.nodes[i].crash()
			w.nodes[i].start()
			w.nodes[i].register()
		}
	}
	if w.chance(30) {
		w.Reshards = w.Counts.Reshards + 1
		w.reshard(1)
	}
	from, resumed := w.clock, make(map[uint32]bool)
	for missing := w.missing(resumed); missing != ""; missing = w.missing(resumed) {
		if w.clock-from > resumeWithin {
			w.fail("after %v without another fault: %s", resumeWithin, missing)
		}
		w.wait(healStep)
	}
	w.repeatPuts()
	if restart {
		before := w.changes
		w.wait(restFor)
		if n, shards := w.changes-before, len(w.shards(w.state())); n > restChanges*shards {
			w.fail("%d changes of %d shards in %v without a fault", n, shards, restFor)
		}
	}
	w.check()
	for _, wire := range w.wires {
		wire.broken = false
	}
}

// breakLink disconnects two nodes until the caller clears wire.broken.
func (w *world) breakLink(a, b *node) {
	w.cut(a, b)
	w.cut(b, a)
	w.wires[[2]int{a.index, b.index}].broken, w.wires[[2]int{b.index, a.index}].broken = true, true
}

// toleratesBrokenLink reports whether every shard can commit with any one link
// down.
func (w *world) toleratesBrokenLink() bool {
	for _, sh := range w.shards(w.state()) {
		if len(sh.Replicas) < 3 {
			return false
		}
	}
	return w.whole()
}

// missing puts a record to each open shard that is not yet in resumed. It
// returns why writes have not resumed, or "" if they have.
func (w *world) missing(resumed map[uint32]bool) (what string) {
	if w.state().Stream(w.streamID).GetReshard() != nil {
		return "a reshard has not ended"
	}
	for _, sh := range w.state().Shards(w.streamID) {
		if sh.State != pb.ShardState_SHARD_STATE_OPEN || resumed[sh.Number] {
			continue
		}
		what = fmt.Sprintf("shard %d takes no writes", sh.Number)
		key := stream.ReplicaKey{Shard: shardID(sh.StreamId, sh.Number), Replica: stream.ReplicaID(sh.Leader)}
		for _, n := range w.nodes {
			if r := n.replicas[key]; r != nil {
				w.putAt(n, r, func() { resumed[sh.Number] = true })
			}
		}
	}
	return what
}

// healStep is the simulated time per call of settle in wait.
const healStep = 50 * time.Millisecond

// wait advances the simulation by d without new faults.
func (w *world) wait(d time.Duration) {
	for until := w.clock + d; w.clock < until; {
		w.clock += healStep
		w.settle()
	}
}

// heal ends all faults and checks that the cluster recovers. Every open shard
// must accept a put, no committed record may be lost, and all replicas must
// catch up.
func (w *world) heal() {
	clear(w.slow)
	clear(w.tolerance)
	for _, n := range w.nodes {
		n.disk.hangs, n.disk.full = 0, false
	}
	for _, n := range w.nodes {
		if !n.up {
			n.start()
		}
		if !n.registered {
			n.register()
		}
		w.commit(&pb.Command{Op: &pb.Command_UnfenceBroker{UnfenceBroker: &pb.UnfenceBroker{NodeId: string(n.id), Incarnation: n.incarnation}}})
		w.undrain(string(n.id))
	}
	for _, a := range w.nodes {
		for _, b := range w.nodes {
			w.cut(a, b) // a new handshake detects lost messages
		}
	}
	for _, restart := range []bool{false, false, true} {
		w.resume(restart)
		w.wait(time.Second) // shorter than an evicted replica's wait to rejoin
	}
	wrong := ""
	for round := range 400 {
		w.clock += 200 * time.Millisecond
		if round > 100 { // a replica that was evicted repeatedly waits minutes to rejoin
			w.clock += 2 * time.Second
		}
		for range 4 {
			w.settle()
		}
		w.check()
		if wrong = w.healed(); wrong == "" {
			return
		}
	}
	w.fail("the cluster does not recover: %s", wrong)
}

// settle runs one fault-free round of proposals, syncs, messages and ticks.
func (w *world) settle() {
	w.exchange()
	w.tickAll()
}

// exchange is settle without the final ticks.
func (w *world) exchange() {
	for i, a := range w.nodes {
		for j := range w.nodes {
			if wire := w.wires[[2]int{i, j}]; i != j && !wire.up && !wire.broken {
				w.open(a, w.nodes[j])
			}
		}
	}
	for len(w.proposals) > 0 {
		w.propose(0)
	}
	for _, n := range w.nodes {
		if !n.deaf {
			n.learn(len(w.states) - 1)
		}
		for _, key := range sortedKeys(n.replicas) {
			w.readBack(n.replicas[key])
		}
		if w.step >= n.disk.hangs {
			n.disk.sync(len(n.disk.journal))
		}
		held := make(map[push]bool)
		for len(n.pushes) > 0 {
			if p, _ := pick(w, n.pushes); p.lane == replica.CatchUp && w.catchUpBusy {
				held[p] = true
				delete(n.pushes, p)
			} else {
				n.sendPush(p)
			}
		}
		n.pushes = held
		for len(n.answers) > 0 {
			p, _ := pick(w, n.answers)
			n.sendAnswer(p)
		}
	}
	for _, a := range w.nodes {
		for _, b := range w.nodes {
			a.ping(b)
		}
	}
	for until := w.clock + w.lag; w.clock < until; {
		w.clock += healStep
		w.tickAll()
	}
	for i := range w.nodes {
		for j := range w.nodes {
			wire := w.wires[[2]int{i, j}]
			for len(wire.frames) > 0 {
				d := wire.frames[0]
				wire.frames = slices.Delete(wire.frames, 0, 1)
				if wire.copies {
					wire.late = append(wire.late, d)
				}
				d()
			}
		}
	}
	w.step++
	w.sealParents()
	for _, sh := range w.shards(w.state()) {
		w.addReplica(sh)
	}
}

// healed returns why the cluster has not recovered yet, or "" if it has.
func (w *world) healed() string {
	if w.state().Stream(w.streamID).GetReshard() != nil {
		return "a reshard has not ended"
	}
	for _, sh := range w.shards(w.state()) {
		shard := shardID(sh.StreamId, sh.Number)
		if len(sh.InSync) < len(sh.Replicas) {
			return "some replicas are not in sync"
		}
		var leader *content
		for _, rep := range sh.Replicas {
			n := w.nodeOf(stream.NodeID(rep.NodeId))
			key := stream.ReplicaKey{Shard: shard, Replica: stream.ReplicaID(rep.Id)}
			if rep.Id == sh.Leader && n.replicas[key] != nil {
				s := n.replicas[key].Status()
				if !s.Leading || s.HighWatermark != s.End {
					return "the leader has not committed everything"
				}
				leader = n.logs[key].mem
			}
		}
		if leader == nil {
			return "there is no leader"
		}
		have := flatten(leader)
		for o, v := range w.committed[shard] {
			if o >= leader.start && have[o].value != v {
				w.fail("I1: the committed record at offset %d of %s is lost", o, shard)
			}
		}
		if leader.start > w.low[shard] {
			w.fail("I17: %s begins at %d, but records expired only below %d", shard, leader.start, w.low[shard])
		}
		for _, rep := range sh.Replicas {
			n := w.nodeOf(stream.NodeID(rep.NodeId))
			l := n.logs[stream.ReplicaKey{Shard: shard, Replica: stream.ReplicaID(rep.Id)}]
			if l == nil || l.mem.end() != leader.end() {
				return "a replica is behind"
			}
		}
	}
	return ""
}
