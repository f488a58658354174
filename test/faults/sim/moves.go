package sim

import (
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"shardstream/broker/replication/replica"
	"shardstream/broker/storage/diskhealth"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// move is a possible next step of the simulation, with its relative probability.
type move struct {
	weight int
	do     func()
}

func (w *world) moves() []move {
	moves := []move{
		{30, w.deliver},
		{2, w.deliverLate},
		{30, w.send},
		{20, w.answer},
		{20, w.syncDisk},
		{1, w.hangDisk},
		{1, w.fillDisk},
		{14, w.put},
		{3, w.restore},
		{6, w.tick},
		{6, func() { w.anyNode().ping(w.anyNode()) }},
		{8, w.learn},
		{6, w.decide},
		{2, w.connect},
		{1, w.disconnect},
		{4, w.reconnect},
		{1, w.crash},
		{3, w.restart},
		{1, w.fence},
		{2, w.unfence},
		{1, w.drainOrNot},
		{1, func() { w.moveLeader(w.anyShard()) }},
		{1, w.moveReplica},
		{1, w.reopen},
		{1, w.expire},
		{1, w.loseDisk},
		{1, w.repeatProposal},
		{1, func() { w.reshard(2) }},
		{2, w.sealParents},
	}
	if w.Two {
		moves = append(moves, move{1, w.changeSetting}, move{1, func() { w.addReplicaOn(w.anyShard(), w.anyNode()) }}, move{3, w.rush})
	}
	if w.Slow {
		moves = append(moves, move{2, w.chooseSlow})
	}
	return moves
}

func (w *world) chooseSlow() {
	w.slow = map[stream.NodeID]bool{w.anyNode().id: w.chance(70), w.anyNode().id: w.chance(30)}
	w.tolerance = map[stream.NodeID]time.Duration{w.anyNode().id: time.Duration(w.rng.Int64N(int64(diskhealth.MaxTolerance)))}
	w.logf("slow: %v, tolerance: %v", w.slow, w.tolerance)
}

func (w *world) anyNode() *node { return w.nodes[w.rng.IntN(len(w.nodes))] }

func (w *world) deliver() {
	var full []*wire
	for i := range w.nodes {
		for j := range w.nodes {
			if wire := w.wires[[2]int{i, j}]; len(wire.frames) > 0 {
				full = append(full, wire)
			}
		}
	}
	if len(full) == 0 {
		return
	}
	wire := full[w.rng.IntN(len(full))]
	d := wire.frames[0]
	wire.frames = slices.Delete(wire.frames, 0, 1)
	if w.chance(3) {
		wire.lostAt = w.event()
		return // drop the message
	}
	if w.chance(3) {
		wire.late = append(wire.late, d) // deliver a duplicate later
	}
	d()
}

func (w *world) deliverLate() {
	i, j := w.rng.IntN(len(w.nodes)), w.rng.IntN(len(w.nodes))
	wire := w.wires[[2]int{i, j}]
	if len(wire.late) == 0 {
		return
	}
	k := w.rng.IntN(len(wire.late))
	d := wire.late[k]
	wire.late = slices.Delete(wire.late, k, k+1)
	w.logf("late:")
	d()
}

func pick(w *world, m map[push]bool) (push, bool) {
	if len(m) == 0 {
		return push{}, false
	}
	keys := sortedPushes(m)
	return keys[w.rng.IntN(len(keys))], true
}

func sortedPushes(m map[push]bool) []push {
	return slices.SortedFunc(maps.Keys(m), push.compare)
}

func (w *world) send() {
	n := w.anyNode()
	if p, ok := pick(w, n.pushes); ok && n.up {
		n.sendPush(p)
	}
}

func (w *world) answer() {
	n := w.anyNode()
	if p, ok := pick(w, n.answers); ok && n.up {
		n.sendAnswer(p)
	}
}

func (w *world) syncDisk() {
	n := w.anyNode()
	if k := len(n.disk.journal); n.up && k > 0 && w.step >= n.disk.hangs {
		n.disk.sync(1 + w.rng.IntN(k))
	}
}

// hangDisk delays a node's next sync, so that several handshakes may pass before
// an earlier cut is durable.
func (w *world) hangDisk() { w.anyNode().disk.hangs = w.step + w.rng.IntN(100) }

// fillDisk makes a random node's disk full, or frees it.
func (w *world) fillDisk() { w.anyNode().disk.full = w.chance(30) }

// request is a client's put. All its attempts have the same records and the same
// invocation id.
type request struct {
	shard       stream.ShardID
	id          [16]byte // the gateway's request id; changes when the SDK retries
	invocation  [16]byte // the SDK's invocation id
	attempt     uint16
	value       []byte
	count       int
	firstSentAt time.Duration
	acked       bool
	// firstAttempt is unstamped, and never sent on its own.
	firstAttempt stream.Batch
}

// put sends a new or repeated request to a random replica.
func (w *world) put() {
	n := w.anyNode()
	if !n.up || len(n.replicas) == 0 {
		return
	}
	keys := sortedKeys(n.replicas)
	r := n.replicas[keys[w.rng.IntN(len(keys))]]
	if r.Key().Shard == w.ledger {
		return
	}
	if len(w.requests) == 0 || w.chance(70) {
		if len(w.requests)%4 == 3 {
			w.putMerged(n, r)
		} else {
			w.putAt(n, r, func() {})
		}
		return
	}
	q := w.requests[len(w.requests)-1-w.rng.IntN(min(len(w.requests), 20))]
	if q.acked && w.chance(90) { // the other 10% simulate a lost reply
		return
	}
	if q.shard != r.Key().Shard || w.clock-q.firstSentAt > stream.RepeatWindow/2 {
		return
	}
	again := w.chance(50)
	if !again {
		q.attempt++
		q.id = w.newID()
	}
	w.sendPut(n, r, q, again, func() {})
}

func (w *world) newID() (id [16]byte) {
	w.ids++
	binary.LittleEndian.PutUint64(id[:], w.ids)
	return id
}

func (w *world) newRequest(shard stream.ShardID) *request {
	w.values++
	q := &request{
		shard: shard, id: w.newID(), invocation: w.newID(), attempt: 1,
		value: binary.LittleEndian.AppendUint64(nil, w.values), count: 1 + w.rng.IntN(2), firstSentAt: w.clock,
	}
	q.firstAttempt = q.batch()
	w.requests = append(w.requests, q)
	return q
}

func (q *request) batch() stream.Batch {
	b := stream.NewBatch(nil, q.shard, q.id, q.invocation, q.attempt)
	for i := range q.count {
		b = b.AppendRecord(stream.Record{PartitionKey: []byte("k"), Data: q.value, Ordinal: uint16(i)})
	}
	stream.FinishBatch(b, q.count)
	return b
}

// putAt sends a new request to a replica, and calls acked when the request is acknowledged.
func (w *world) putAt(n *node, r *replica.Replica, acked func()) {
	w.sendPut(n, r, w.newRequest(r.Key().Shard), false, acked)
}

// putMerged sends a new request in one batch with another one. Sometimes that is a replayed or delayed first attempt.
func (w *world) putMerged(n *node, r *replica.Replica) {
	shard := r.Key().Shard
	other := w.requests[len(w.requests)-1]
	if other.shard == shard && w.clock-other.firstSentAt <= stream.RepeatWindow/2 && w.chance(30) {
		w.readBack(r) // until then, a leader can't recognise a first attempt
	} else {
		other = w.newRequest(shard)
	}
	q := w.newRequest(shard)
	w.sendBatch(n, r, stream.Merge(nil, []stream.Batch{q.firstAttempt, other.firstAttempt}), false, func() { q.acked = true })
}

// sendPut sends one attempt of a request to a replica. again marks a retry by
// the gateway.
func (w *world) sendPut(n *node, r *replica.Replica, q *request, again bool, acked func()) {
	w.sendBatch(n, r, q.batch(), again, func() {
		q.acked = true
		acked()
	})
}

func (w *world) sendBatch(n *node, r *replica.Replica, b stream.Batch, again bool, acked func()) {
	log, values := n.logs[r.Key()], valuesOf(b)
	var base stream.Offset
	answered, committed := false, false
	acknowledge := func() {
		stored := log.containing(base)
		if stored == nil {
			if base < log.mem.start { // the record has expired
				return
			}
			w.fail("I22: %s acknowledges value %x at offset %d, but has no batch there", n.id, values[0], base)
		}
		if there := valuesOf(stored)[base-stored.Base():]; len(there) < len(values) || !slices.Equal(there[:len(values)], values) {
			w.fail("I22: %s acknowledges a request at offset %d, but has another request there", n.id, base)
		}
		w.checkSeal(b.Shard(), stored)
		w.logf("%s acknowledges %d of %s", n.id, base, r.Key())
		w.Counts.Acked++
		w.commitAt(b.Shard(), stored)
		acked()
	}
	base, _, err := r.Append(b, replica.AppendOptions{Repeat: again}, func(err error) {
		if committed = err == nil; committed && answered {
			acknowledge()
		}
	})
	answered = true
	if err != nil {
		return
	}
	if b.Epoch() == 0 {
		w.Counts.Repeats++
	}
	w.logf("%s appends %d (values %x, attempt %d, again %v) to %s in epoch %d", n.id, base, values, b.Attempt(), again, r.Key(), b.Epoch())
	if committed {
		acknowledge()
	}
}

// repeatPuts resends the recent unacknowledged requests to their leaders.
func (w *world) repeatPuts() {
	for _, q := range w.requests {
		if q.acked || w.clock-q.firstSentAt > stream.RepeatWindow/2 {
			continue
		}
		key := stream.ReplicaKey{Shard: q.shard, Replica: stream.ReplicaID(w.state().Shard(uint64(q.shard.Stream), q.shard.Number).GetLeader())}
		for _, n := range w.nodes {
			if r := n.replicas[key]; r != nil {
				w.sendPut(n, r, q, true, func() {})
			}
		}
	}
}

// restore makes a random replica reload the request ids from its log.
func (w *world) restore() {
	n := w.anyNode()
	if !n.up || len(n.replicas) == 0 {
		return
	}
	keys := sortedKeys(n.replicas)
	w.readBack(n.replicas[keys[w.rng.IntN(len(keys))]])
}

func (w *world) readBack(r *replica.Replica) {
	if err := r.Restore(); err != nil {
		w.fail("%s can't read back its requests: %v", r.Key(), err)
	}
}

func (w *world) tick() {
	w.clock += time.Duration(w.rng.IntN(300)) * time.Millisecond
	w.tickAll()
}

func (w *world) tickAll() {
	for _, n := range w.nodes {
		if !n.up {
			continue
		}
		for _, key := range sortedKeys(n.ticking) {
			if !n.replicas[key].Tick() {
				delete(n.ticking, key)
			}
		}
	}
}

func (w *world) learn() {
	if n := w.anyNode(); n.up && n.registered && n.seen < len(w.states)-1 {
		n.learn(n.seen + 1 + w.rng.IntN(len(w.states)-1-n.seen))
		w.logf("%s has learned %d", n.id, n.seen)
	}
}

// decide commits or drops a random pending proposal.
func (w *world) decide() {
	if len(w.proposals) == 0 {
		return
	}
	i := w.rng.IntN(len(w.proposals))
	if w.chance(10) {
		w.proposals = slices.Delete(w.proposals, i, i+1)
		return
	}
	w.propose(i)
}

func (w *world) repeatProposal() {
	if len(w.proposals) > 0 && len(w.proposals) < 10 {
		w.proposals = append(w.proposals, w.proposals[w.rng.IntN(len(w.proposals))])
	}
}

func (w *world) connect() {
	a, b := w.anyNode(), w.anyNode()
	wire := w.wires[[2]int{a.index, b.index}]
	if a == b || wire.up || !a.up || !b.up || !a.registered || !b.registered {
		return
	}
	w.open(a, b)
}

// open connects a to b. The leaders on a then start handshakes with their
// followers on b.
func (w *world) open(a, b *node) {
	wire := w.wires[[2]int{a.index, b.index}]
	wire.up, wire.openedAt = true, w.event()
	w.logf("%s connects to %s", a.id, b.id)
	for _, key := range sortedKeys(a.replicas) {
		a.replicas[key].PeerUp(b.id)
	}
}

// reconnect breaks a connection and reopens it at once. This causes new
// handshakes in the same epoch, while the followers' disks may still be busy.
func (w *world) reconnect() {
	a, b := w.anyNode(), w.anyNode()
	if w.wires[[2]int{a.index, b.index}].up {
		w.cut(a, b)
		w.open(a, b)
	}
}

func (w *world) disconnect() {
	a, b := w.anyNode(), w.anyNode()
	if w.wires[[2]int{a.index, b.index}].up {
		w.Counts.Breaks++
		w.logf("%s is cut from %s", a.id, b.id)
		w.cut(a, b)
	}
}

func (w *world) crash() {
	if n := w.anyNode(); n.up && w.crashes < w.Crashes {
		w.crashes++
		w.logf("%s crashes", n.id)
		n.crash()
	}
}

func (w *world) restart() {
	n := w.anyNode()
	switch {
	case !n.up:
		w.logf("%s starts", n.id)
		n.start()
	case !n.registered:
		w.logf("%s registers", n.id)
		n.register()
	}
}

// fence may fence a random node. It sometimes fences a running node, as a real
// controller can.
func (w *world) fence() {
	n := w.anyNode()
	b := w.state().Broker(string(n.id))
	fenced := 0
	for _, b := range w.state().Brokers() {
		if b.State == pb.BrokerState_BROKER_STATE_FENCED {
			fenced++
		}
	}
	if b.GetState() == pb.BrokerState_BROKER_STATE_LIVE && 2*(fenced+1) <= len(w.nodes) && (!n.up || w.chance(20)) {
		w.commit(&pb.Command{Op: &pb.Command_FenceBroker{FenceBroker: &pb.FenceBroker{NodeId: b.NodeId, Incarnation: b.Incarnation, Reason: "silent"}}})
	}
}

func (w *world) unfence() {
	n := w.anyNode()
	if b := w.state().Broker(string(n.id)); n.up && n.registered && b.GetState() == pb.BrokerState_BROKER_STATE_FENCED {
		w.commit(&pb.Command{Op: &pb.Command_UnfenceBroker{UnfenceBroker: &pb.UnfenceBroker{NodeId: b.NodeId, Incarnation: b.Incarnation}}})
	}
}

// drainOrNot starts or cancels the drain of a random node.
func (w *world) drainOrNot() {
	if id := string(w.anyNode().id); w.state().Broker(id).GetDraining() {
		w.undrain(id)
	} else {
		w.drain(id)
	}
}

func (w *world) drain(id string) {
	w.commit(&pb.Command{Op: &pb.Command_DrainBroker{DrainBroker: &pb.DrainBroker{NodeId: id}}})
}

func (w *world) undrain(id string) {
	w.commit(&pb.Command{Op: &pb.Command_UndrainBroker{UndrainBroker: &pb.UndrainBroker{NodeId: id}}})
}

func (w *world) anyShard() *pb.Shard {
	shards := w.shards(w.state())
	return shards[w.rng.IntN(len(shards))]
}

func (w *world) moveLeader(sh *pb.Shard) {
	if len(sh.InSync) == 0 {
		return
	}
	w.commit(&pb.Command{Op: &pb.Command_MoveLeaders{MoveLeaders: &pb.MoveLeaders{Moves: []*pb.ReplicaChange{{
		StreamId: sh.StreamId, Shard: sh.Number, Version: sh.Version, ReplicaId: sh.InSync[w.rng.IntN(len(sh.InSync))],
	}}}}})
}

// moveReplica adds a missing replica to a random shard, or else drops a replica. It skips a shard
// with fewer than two in-sync replicas.
func (w *world) moveReplica() {
	sh := w.anyShard()
	if len(sh.InSync) < 2 || w.addReplica(sh) {
		return
	}
	w.commit(&pb.Command{Op: &pb.Command_DropReplicas{DropReplicas: &pb.DropReplicas{Replicas: []*pb.ReplicaChange{{
		StreamId: sh.StreamId, Shard: sh.Number, Version: sh.Version, ReplicaId: sh.Replicas[w.rng.IntN(len(sh.Replicas))].Id,
	}}}}})
}

// reopen closes and reopens a random follower.
func (w *world) reopen() {
	n := w.anyNode()
	if !n.up || !n.registered || len(n.replicas) == 0 {
		return
	}
	keys := sortedKeys(n.replicas)
	key := keys[w.rng.IntN(len(keys))]
	leader := w.states[n.seen].Shard(uint64(key.Shard.Stream), key.Shard.Number).GetLeader()
	if uint64(key.Replica) != leader {
		n.reopen(key)
	}
}

// addReplica adds a replica on a random free node if the shard has too few. It
// reports whether it sent the command.
func (w *world) addReplica(sh *pb.Shard) bool {
	free, have := make([]string, 0, len(w.nodes)), 0
	for _, n := range w.nodes {
		if slices.ContainsFunc(sh.Replicas, func(r *pb.Replica) bool {
			return r.NodeId == string(n.id) && r.State != pb.ReplicaState_REPLICA_STATE_LOST
		}) {
			have++
		} else {
			free = append(free, string(n.id))
		}
	}
	if len(free) == 0 || have >= int(sh.ReplicationFactor) {
		return false
	}
	w.addReplicaOn(sh, w.nodeOf(stream.NodeID(free[w.rng.IntN(len(free))])))
	return true
}

// addReplicaOn adds a replica, even if the shard has enough, as a move between brokers does.
func (w *world) addReplicaOn(sh *pb.Shard, n *node) {
	w.commit(&pb.Command{Op: &pb.Command_AddReplicas{AddReplicas: &pb.AddReplicas{Places: []*pb.ReplicaPlace{{
		StreamId: sh.StreamId, Shard: sh.Number, Version: sh.Version, NodeId: string(n.id),
	}}}}})
}

// reshard begins a random split or merge. If shift is 1, each child gets three
// replicas. With a larger shift, a child may get fewer.
func (w *world) reshard(shift int) {
	if w.Counts.Reshards >= w.Reshards {
		return
	}
	c := &pb.Reshard{StreamId: w.streamID, Kind: pb.ReshardKind_RESHARD_KIND_SPLIT}
	sh := w.anyShard()
	c.Shard = sh.Number
	mid := sh.Range.StartHi/2 + sh.Range.EndHi/2
	c.SplitAtHi, c.SplitAtLo = mid, 12345
	children := 2
	if w.chance(40) {
		other := w.anyShard()
		c.Kind, c.AdjacentShard, children = pb.ReshardKind_RESHARD_KIND_MERGE, other.Number, 1
	}
	for i := range children {
		nodes := &pb.ReplicaNodes{}
		for j := range 3 {
			nodes.NodeIds = append(nodes.NodeIds, string(nodeID((i+j+w.rng.IntN(shift))%w.Nodes)))
		}
		slices.Sort(nodes.NodeIds)
		nodes.NodeIds = slices.Compact(nodes.NodeIds)
		c.Placement = append(c.Placement, nodes)
	}
	if r := w.commit(&pb.Command{Op: &pb.Command_Reshard{Reshard: c}}); r.Error == 0 {
		w.Counts.Reshards++
	}
}

// sealParents sends SealParents, as the controller does. The metadata refuses
// the command if it comes too early.
func (w *world) sealParents() {
	if w.state().Stream(w.streamID).GetReshard() != nil {
		w.commit(&pb.Command{Op: &pb.Command_SealParents{SealParents: &pb.SealParents{StreamId: w.streamID}}})
	}
}

// expire applies a random retention to the leaders on a random node.
func (w *world) expire() {
	n := w.anyNode()
	for _, key := range sortedKeys(n.replicas) {
		r := n.replicas[key]
		if n.up && r.Status().Leading && key.Shard != w.ledger {
			cutoff := w.nowMs() - int64(w.rng.IntN(20_000))
			r.Expire(cutoff)
			start, err := r.Start(cutoff)
			if err == nil && start > w.low[key.Shard] {
				w.logf("%s expires %s below %d", n.id, key, start)
				w.low[key.Shard] = start
			}
		}
	}
}

// loseDisk empties the disk of a stopped node. I1 covers only one loss at a
// time, so all in-sync replicas must be intact first.
func (w *world) loseDisk() {
	n := w.anyNode()
	if n.up || w.losses >= w.Losses || !w.whole() || slices.ContainsFunc(w.shards(w.state()), recovering) {
		return
	}
	w.losses++
	w.logf("%s loses its disk", n.id)
	n.loseDisk()
}

// leaderOf returns the replica that leads a shard in its newest epoch, or nil if none does yet.
func (w *world) leaderOf(sh *pb.Shard) (*node, *replica.Replica) {
	for _, n := range w.nodes {
		r := n.replicas[stream.ReplicaKey{Shard: shardID(sh.StreamId, sh.Number), Replica: stream.ReplicaID(sh.Leader)}]
		if r != nil && r.Leading() && r.Status().Epoch == stream.Epoch(sh.Epoch) {
			return n, r
		}
	}
	return nil, nil
}

// recoverWithLoss damages all replicas of a shard that has a leader. An operator then recovers the
// shard from the leader's replica, which has lost the holes and the batches that end after an offset.
func (w *world) recoverWithLoss(sh *pb.Shard, from stream.Offset, holes ...*pb.LostRange) {
	n, r := w.leaderOf(sh)
	key, end := r.Key(), r.Status().End
	for _, m := range w.nodes {
		for _, corrupt := range m.replicaOf(key.Shard, 0) {
			corrupt.Close()
		}
	}
	for _, rep := range sh.Replicas {
		w.commit(&pb.Command{Op: &pb.Command_MarkSuspect{MarkSuspect: &pb.MarkSuspect{
			NodeId: rep.NodeId, Incarnation: w.state().Broker(rep.NodeId).Incarnation, Replicas: []*pb.ReplicaRef{{StreamId: sh.StreamId, Shard: sh.Number, ReplicaId: rep.Id}},
		}}})
	}
	lost := func(o stream.Offset) bool {
		return o >= from || slices.ContainsFunc(holes, func(h *pb.LostRange) bool { return h.Start <= uint64(o) && uint64(o) < h.End })
	}
	n.disk.sync(len(n.disk.journal))
	c := n.disk.durable[key]
	c.batches, c.start = slices.DeleteFunc(c.batches, func(b stream.Batch) bool { return lost(b.End() - 1) }), min(c.start, from)
	from = c.end()
	c.hw, w.low[key.Shard], w.requests = min(c.hw, from), min(w.low[key.Shard], from), nil
	maps.DeleteFunc(w.committed[key.Shard], func(o stream.Offset, _ string) bool { return lost(o) })
	maps.DeleteFunc(w.shownAt[key.Shard], func(o stream.Offset, _ int) bool { return lost(o) })
	if r := w.commit(&pb.Command{Op: &pb.Command_RecoverShard{RecoverShard: &pb.RecoverShard{
		StreamId: sh.StreamId, Shard: sh.Number, Version: w.state().Shard(sh.StreamId, sh.Number).Version, ReplicaId: sh.Leader,
		NodeId: string(n.id), Incarnation: n.incarnation, LostFrom: uint64(from), LostTo: uint64(end), Damage: holes,
	}}}); r.Error != 0 {
		w.fail("can't recover: %s", r.Detail)
	}
	w.Counts.Recoveries++
	n.logs[key] = openLog(w, n.disk, key)
	n.open(key)
	n.learn(len(w.states) - 1)
}

// whole reports whether every in-sync replica exists on its disk.
func (w *world) whole() bool {
	for _, sh := range w.shards(w.state()) {
		for _, rep := range sh.Replicas {
			m := w.nodeOf(stream.NodeID(rep.NodeId))
			key := stream.ReplicaKey{Shard: shardID(sh.StreamId, sh.Number), Replica: stream.ReplicaID(rep.Id)}
			if slices.Contains(sh.InSync, rep.Id) && (rep.State != pb.ReplicaState_REPLICA_STATE_CREATED || m.disk.durable[key] == nil) {
				return false
			}
		}
	}
	return true
}
