package sim

import "slices"

// This file has the moves that only Options.Two adds.

// changeSetting changes --acknowledge on a random node. A broker needs a restart for that, and this does not.
func (w *world) changeSetting() {
	n := w.anyNode()
	n.two = w.chance(75)
	w.logf("%s acknowledges on two disks: %v", n.id, n.two)
	if n.up && n.registered {
		n.look()
	}
}

// rush makes many moves in which nothing fails, but one node may stand still. It often ends with an election.
// Other moves rarely let two disks commit records that the third lacks, or give a leader a short epoch.
func (w *world) rush() {
	still, sh := w.rng.IntN(len(w.nodes)+1), w.anyShard()
	for range w.rng.IntN(60) {
		a, b := w.anyNode(), w.anyNode()
		if a.index == still || b.index == still || !a.up || !a.registered {
			continue
		}
		w.connect()
		w.decide()
		a.learn(len(w.states) - 1)
		if n, r := w.leaderOf(w.state().Shard(sh.StreamId, sh.Number)); r != nil && r.Key().Shard != w.ledger && w.chance(15) {
			w.putAt(n, r, func() {})
		}
		w.flush(a, b)
		w.checkInSync()
	}
	if w.chance(40) {
		w.moveLeader(w.state().Shard(sh.StreamId, sh.Number))
	}
}

// flush syncs a node's disk, and delivers its messages to another node.
func (w *world) flush(from, to *node) {
	if w.step >= from.disk.hangs {
		from.disk.sync(len(from.disk.journal))
	}
	for _, p := range sortedPushes(from.pushes) {
		from.sendPush(p)
	}
	for _, p := range sortedPushes(from.answers) {
		from.sendAnswer(p)
	}
	for wire := w.wires[[2]int{from.index, to.index}]; len(wire.frames) > 0; {
		d := wire.frames[0]
		wire.frames = slices.Delete(wire.frames, 0, 1)
		d()
	}
}
