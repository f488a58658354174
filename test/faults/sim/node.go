package sim

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"shardstream/broker/replication/replica"
	"shardstream/broker/replication/shards"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

type push struct {
	to   stream.NodeID
	lane replica.Lane
	key  stream.ReplicaKey
}

func (p push) compare(q push) int {
	return cmp.Or(cmp.Compare(p.to, q.to), cmp.Compare(p.lane, q.lane), cmp.Compare(p.key.Shard.Stream, q.key.Shard.Stream),
		cmp.Compare(p.key.Shard.Number, q.key.Shard.Number), cmp.Compare(p.key.Replica, q.key.Replica))
}

// node is a process with its disk.
type node struct {
	w     *world
	index int
	id    stream.NodeID
	disk  *disk
	deaf  bool // settle delivers no metadata to this node
	two   bool // --acknowledge two

	up          bool
	life        int // number of starts
	registered  bool
	incarnation uint64
	seen        int // index in world.states of the node's copy of the metadata
	logs        map[stream.ReplicaKey]*log
	replicas    map[stream.ReplicaKey]*replica.Replica
	pushes      map[push]bool
	answers     map[push]bool
	ticking     map[stream.ReplicaKey]bool
	confirmed   map[stream.NodeID]int // by peer: the send event of the last ping that the peer answered
	queueLeader *queueLeader          // nil unless the process leads the queue
}

// start starts a new process from the disk's durable state.
func (n *node) start() {
	n.up = true
	n.life++
	n.registered = false
	n.incarnation = 0
	n.logs = make(map[stream.ReplicaKey]*log)
	n.replicas = make(map[stream.ReplicaKey]*replica.Replica)
	n.pushes = make(map[push]bool)
	n.answers = make(map[push]bool)
	n.ticking = make(map[stream.ReplicaKey]bool)
	n.confirmed = make(map[stream.NodeID]int)
	for _, key := range sortedKeys(n.disk.durable) {
		n.logs[key] = openLog(n.w, n.disk, key)
	}
}

func sortedKeys[V any](m map[stream.ReplicaKey]V) []stream.ReplicaKey {
	return slices.SortedFunc(maps.Keys(m), func(a, b stream.ReplicaKey) int { return push{key: a}.compare(push{key: b}) })
}

// register registers the process in the metadata and then opens its replicas.
func (n *node) register() {
	r := n.w.commit(&pb.Command{Op: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{
		Broker: &pb.Broker{
			NodeId: string(n.id), DiskId: string(rune('a' + n.disk.id)), GrpcAddress: string(n.id), FeatureLevel: metadata.FeatureLevel, State: pb.BrokerState_BROKER_STATE_LIVE,
		},
		LastIncarnation: n.disk.incarnation,
	}}})
	if r.Error != 0 {
		n.w.fail("can't register %s: %s", n.id, r.Detail)
	}
	n.registered, n.incarnation, n.disk.incarnation = true, r.Incarnation, r.Incarnation
	n.seen = len(n.w.states) - 1
	for _, key := range sortedKeys(n.logs) {
		n.open(key)
	}
	n.look()
}

func (n *node) open(key stream.ReplicaKey) *replica.Replica {
	r := replica.New(key, n.id, n.incarnation, n.logs[key], env{n, n.life}, &replica.DedupBudget{})
	n.replicas[key] = r
	return r
}

// reopen closes a follower and opens it again in the same process, as a broker
// does after an operator gives up damaged records.
func (n *node) reopen(key stream.ReplicaKey) {
	n.w.logf("%s closes and opens %s", n.id, key)
	n.replicas[key].Close()
	for _, p := range sortedPushes(n.answers) {
		if p.key == key {
			n.sendAnswer(p)
		}
	}
	n.w.clock += time.Microsecond // session numbers rely on a clock that never stands still
	n.open(key)
	n.look()
}

// learn brings the node's copy of the metadata up to an index.
func (n *node) learn(index int) {
	n.seen = max(n.seen, index)
	n.look()
}

// look creates, updates and closes replicas to match the node's copy of the
// metadata.
func (n *node) look() {
	st := n.w.states[n.seen]
	for _, sh := range n.w.shards(st) {
		for _, rep := range sh.Replicas {
			if rep.NodeId != string(n.id) || rep.State == pb.ReplicaState_REPLICA_STATE_LOST {
				continue
			}
			key := stream.ReplicaKey{Shard: stream.ShardID{Stream: stream.StreamID(sh.StreamId), Number: sh.Number}, Replica: stream.ReplicaID(rep.Id)}
			if n.logs[key] == nil {
				if rep.State != pb.ReplicaState_REPLICA_STATE_NEW {
					continue // the replica was on a disk that the node has lost
				}
				n.disk.write(op{key: key, made: true})
				n.logs[key] = openLog(n.w, n.disk, key)
				n.open(key)
			}
			n.replicas[key].SetView(shards.ViewOf(st, sh, n.two))
		}
	}
	// Keep closed replicas in the map: in a broker, a message can race with Close.
	for _, key := range sortedKeys(n.replicas) {
		sh := st.Shard(uint64(key.Shard.Stream), key.Shard.Number)
		if !slices.ContainsFunc(sh.GetReplicas(), func(r *pb.Replica) bool { return r.Id == uint64(key.Replica) }) {
			n.replicas[key].Close()
		}
	}
	n.report()
}

// report proposes ReplicasCreated for the node's new replicas.
func (n *node) report() {
	st := n.w.states[n.seen]
	var refs []*pb.ReplicaRef
	for _, sh := range n.w.shards(st) {
		for _, rep := range sh.Replicas {
			if rep.NodeId == string(n.id) && rep.State == pb.ReplicaState_REPLICA_STATE_NEW {
				refs = append(refs, &pb.ReplicaRef{StreamId: sh.StreamId, Shard: sh.Number, ReplicaId: rep.Id})
			}
		}
	}
	if len(refs) > 0 {
		n.w.proposals = append(n.w.proposals, &pb.Command{Op: &pb.Command_ReplicasCreated{ReplicasCreated: &pb.ReplicasCreated{
			NodeId: string(n.id), Incarnation: n.incarnation, Replicas: refs,
		}}})
	}
}

// crash kills the process. A random prefix of the unsynced writes survives.
func (n *node) crash() {
	n.w.Counts.Crashes++
	n.disk.crash(n.w.rng.IntN(len(n.disk.journal) + 1))
	n.up, n.queueLeader = false, nil
	n.logs, n.replicas, n.pushes, n.answers, n.ticking = nil, nil, nil, nil, nil
	for _, m := range n.w.nodes {
		n.w.cut(n, m)
		n.w.cut(m, n)
	}
}

func (n *node) loseDisk() {
	n.w.Counts.Losses++
	n.disk = newDisk(n.disk.id + len(n.w.nodes))
}

// cut breaks the connection from one node to another. Messages in flight are
// lost, or arrive late among the messages of a new connection.
func (w *world) cut(from, to *node) {
	wire := w.wires[[2]int{from.index, to.index}]
	if w.chance(50) {
		wire.late = append(wire.late, wire.frames...)
	}
	wire.up, wire.frames = false, nil
	wire.lostAt = w.event()
}

func (n *node) replicaOf(shard stream.ShardID, target uint64) []*replica.Replica {
	var out []*replica.Replica
	for _, key := range sortedKeys(n.replicas) {
		if key.Shard == shard && (target == 0 || uint64(key.Replica) == target) {
			out = append(out, n.replicas[key])
		}
	}
	return out
}

func shardID(streamID uint64, number uint32) stream.ShardID {
	return stream.ShardID{Stream: stream.StreamID(streamID), Number: number}
}

// sendPush puts a leader's pending messages on the wire.
func (n *node) sendPush(p push) {
	delete(n.pushes, p)
	to := n.w.nodeOf(p.to)
	wire := n.w.wires[[2]int{n.index, to.index}]
	if !wire.up {
		return // the next connection starts a new handshake
	}
	f := &pb.PushFrame{}
	_, more := n.replicas[p.key].Fill(p.to, p.lane, f, 1+n.w.rng.IntN(600))
	if more {
		n.pushes[p] = true
	}
	add := func(m proto.Message, what func(t *node, r *replica.Replica)) {
		n.w.logf("%s -> %s: %T %v", n.id, p.to, m, brief(m))
		var d delivery = func() {
			if to.up && to.registered {
				for _, r := range to.replicaOf(p.key.Shard, target(m)) {
					n.w.logf("%s handles %T of %s", to.id, m, n.id)
					what(to, r)
				}
			}
		}
		wire.frames = append(wire.frames, d)
	}
	for _, m := range f.Hands {
		add(m, func(_ *node, r *replica.Replica) { r.HandleHandshake(n.id, m) })
	}
	for _, m := range f.Fetches {
		add(m, func(_ *node, r *replica.Replica) { r.HandleFetch(n.id, m) })
	}
	for _, m := range f.Cuts {
		add(m, func(_ *node, r *replica.Replica) { r.HandleTruncate(n.id, m) })
	}
	for _, m := range f.Appends {
		m := proto.Clone(m).(*pb.AppendBatch)
		add(m, func(_ *node, r *replica.Replica) { r.HandleAppend(n.id, m) })
	}
	for _, m := range f.Marks {
		add(m, func(_ *node, r *replica.Replica) { r.HandleWatermark(n.id, m) })
	}
}

func target(m proto.Message) uint64 {
	switch m := m.(type) {
	case *pb.Hand:
		return m.Target
	case *pb.Fetch:
		return m.Target
	case *pb.Cut:
		return m.Target
	case *pb.AppendBatch:
		return m.Target
	case *pb.HighWatermark:
		return m.Target
	}
	return 0
}

func brief(m proto.Message) any {
	if a, ok := m.(*pb.AppendBatch); ok {
		b := stream.Batch(a.Batch)
		return []any{"epoch", a.Epoch, "session", a.Session, "batch", b.Epoch(), b.Base(), b.End(), "hw", a.HighWatermark}
	}
	return m
}

// ping sends a ping to a node. As on a real stream, the reply comes after the
// pending answers of that node's followers.
func (n *node) ping(to *node) {
	there, back := n.w.wires[[2]int{n.index, to.index}], n.w.wires[[2]int{to.index, n.index}]
	if !there.up || !n.up || !n.registered {
		return
	}
	for _, p := range sortedPushes(n.pushes) {
		if p.to == to.id && p.lane == replica.Recent {
			n.sendPush(p)
		}
	}
	sent, opened, life := n.w.event(), there.openedAt, n.life
	there.frames = append(there.frames, func() {
		if !to.up || !to.registered {
			return
		}
		for _, p := range sortedPushes(to.answers) {
			if p.to == n.id {
				to.sendAnswer(p)
			}
		}
		back.frames = append(back.frames, func() {
			// A real stream breaks if it loses a message, so ignore replies after a loss.
			if n.life == life && there.openedAt == opened && max(there.lostAt, back.lostAt) < opened {
				n.confirmed[to.id] = max(n.confirmed[to.id], sent)
			}
		})
	})
}

// sendAnswer puts a replica's answers on the wire.
func (n *node) sendAnswer(p push) {
	delete(n.answers, p)
	to := n.w.nodeOf(p.to)
	r := n.replicas[p.key]
	if to == nil || r == nil {
		return
	}
	f := &pb.AnswerFrame{}
	r.FillResponse(p.to, f)
	wire := n.w.wires[[2]int{n.index, to.index}]
	add := func(m proto.Message, what func(r *replica.Replica)) {
		n.w.logf("%s -> %s: %T %v", n.id, p.to, m, m)
		if !n.w.wires[[2]int{to.index, n.index}].up { // answers travel on the connection that the leader opened
			return
		}
		wire.frames = append(wire.frames, func() {
			if to.up && to.registered {
				for _, r := range to.replicaOf(p.key.Shard, 0) {
					what(r)
				}
			}
		})
	}
	for _, m := range f.Replies {
		add(m, func(r *replica.Replica) { r.HandleReply(n.id, m) })
	}
	for _, m := range f.Fetched {
		n.w.Counts.Fetches++
		add(m, func(r *replica.Replica) { r.HandleFetched(n.id, m) })
	}
	for _, m := range f.Acks {
		n.checkAck(p.key, stream.Offset(m.DurableEnd))
		add(m, func(r *replica.Replica) { r.HandleAck(n.id, m) })
	}
	for _, m := range f.Nacks {
		add(m, func(r *replica.Replica) { r.HandleNack(n.id, m) })
	}
}
