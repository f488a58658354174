package sim

import (
	"slices"
	"sync/atomic"
	"time"

	"shardstream/broker/consumers/queues/dispatch"
	"shardstream/broker/replication/replica"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// QueueOptions describes the queue of a run.
type QueueOptions struct {
	Limits      dispatch.Limits
	MaxReceives uint32
	Start       uint64 // the queue begins at this offset of the first shard
	Recoveries  int    // limit on recoveries with loss
}

// queue is a queue on the world's stream. This file does the work of package broker/consumers/queues,
// workers.go simulates the clients, and history.go checks what they saw.
//
// The ledger is an ordinary stream. The queue's settings and the expiry of whole shards bypass the
// metadata's state machine.
type queue struct {
	*world
	settings *pb.Queue
	expired  map[uint32]int // by shard: the first index in world.states at which it has expired
	faulty   bool           // messages get lost, and gateways fail to read
	muted    bool           // the shards' leaders send no marks

	messages []func() // calls, answers and marks in flight
	gateways [3]int   // index in world.states of each gateway's copy of the metadata
	workers  [5]*receive
	handles  []*grant // the grants that have reached a worker

	histories map[recordID][]*grant
	grants    []*grant // of all histories, oldest first
}

// queueLeader is a ledger.Leader with the state of the goroutine that drives it.
type queueLeader struct {
	*dispatch.Leader
	log    *replica.Replica
	meta   *pb.Shard // the ledger's shard when the leader began
	seen   int       // index in world.states of the leader's metadata
	stalls int       // the leader gets no metadata and does no work before this step
	origin time.Duration
	due    time.Duration // of the next Step
	held   atomic.Int64
	calls  []*call // receives that have no records yet
}

// ledgerLog reports to the checks of replication which entries the leader has trimmed.
type ledgerLog struct {
	*replica.Replica
	w *world
}

func (l ledgerLog) TrimTo(o stream.Offset) {
	l.w.logf("%s trims to %d", l.Key(), o)
	l.w.Counts.Compactions++
	l.Replica.TrimTo(o)
	l.w.low[l.w.ledger] = max(l.w.low[l.w.ledger], min(o, l.Status().HighWatermark)) // the trim may come later
}

func newQueue(w *world) *queue {
	w.ledger = shardID(w.createStream("ledger", 1), 0)
	w.activate(uint64(w.ledger.Stream))
	q := &queue{
		world: w, expired: make(map[uint32]int), histories: make(map[recordID][]*grant),
		settings: &pb.Queue{MaxReceives: w.Queue.MaxReceives, Starts: map[uint32]*pb.QueueStart{0: {Offset: w.Queue.Start}}},
	}
	q.pass(time.Second)
	return q
}

// run plays a random schedule, drains the queue and checks the history.
func (q *queue) run() {
	q.faulty = true
	q.play(append(q.moves(), []move{
		{300, q.advance},
		{40, q.carry},
		{10, q.tick},
		{30, func() { q.sendMarks(q.anyNode()) }},
		{30, func() { q.gateways[q.rng.IntN(len(q.gateways))] = len(q.states) - 1 }},
		{80, q.poll},
		{50, q.work},
		{10, q.endWait},
		{1, q.stall},
		{2, func() { q.moveLeader(q.ledgerIn(q.state())) }},
		{1, q.loseRecords},
		{1, q.expireShard},
	}...), func() {
		if q.step%200 == 0 { // the runs without a queue check each step
			q.check()
		}
	})
	q.faulty = false
	q.heal()
	q.drain()
}

func (q *queue) ledgerIn(st *metadata.State) *pb.Shard { return st.Shard(uint64(q.ledger.Stream), 0) }

// sources returns the stream's shards at an index in world.states.
func (q *queue) sources(index int) []*pb.Shard {
	shards := slices.Clone(q.states[index].Shards(q.streamID))
	for i, sh := range shards {
		if at, ok := q.expired[sh.Number]; ok && at <= index {
			shards[i] = &pb.Shard{Number: sh.Number, State: pb.ShardState_SHARD_STATE_EXPIRED}
		}
	}
	return shards
}

// follow starts, updates or ends a node's queue leader to match the node's copy of the metadata.
func (q *queue) follow(n *node) {
	l, meta := n.queueLeader, q.ledgerIn(q.states[n.seen])
	log := n.replicas[stream.ReplicaKey{Shard: q.ledger, Replica: stream.ReplicaID(meta.Leader)}]
	switch {
	case l == nil && log != nil:
		q.logf("%s leads the queue in epoch %d", n.id, meta.Epoch)
		q.Counts.QueueLeaders++
		l = &queueLeader{log: log, meta: meta, seen: n.seen, origin: time.Duration(q.rng.Int64N(int64(48 * time.Hour)))}
		l.Leader = dispatch.New(dispatch.Config{
			Log: ledgerLog{log, q.world}, Epoch: stream.Epoch(meta.Epoch), Queue: q.settings, Shards: q.sources(n.seen),
			FirstGrant: q.rng.Uint64() >> 1, Limits: q.Queue.Limits, Held: &l.held, Wake: func() { l.due = 0 },
		})
		n.queueLeader = l
	case l == nil || l.seen == n.seen || q.faulty && q.step < l.stalls:
	case meta.Epoch != l.meta.Epoch:
		q.endLeader(n, stream.NotLeader)
	default:
		l.seen = n.seen
		l.SetMetadata(q.settings, q.sources(n.seen))
	}
}

func (q *queue) endLeader(n *node, why error) {
	q.logf("%s no longer leads the queue: %v", n.id, why)
	n.queueLeader.Close(why)
	if held := n.queueLeader.held.Load(); held != 0 {
		q.fail("Q8: a closed leader counts %d records against its node's limit", held)
	}
	n.queueLeader = nil
}

// drive runs one Step of a node's queue leader, but only if the leader has asked for it.
func (q *queue) drive(n *node) {
	l := n.queueLeader
	if l == nil || q.clock < l.due || q.faulty && q.step < l.stalls {
		return
	}
	l.due = q.clock + time.Hour
	entry := l.log.Status().End
	pause, err := l.Step(l.origin+q.clock, q.nowMs()+l.origin.Milliseconds())
	l.due = min(l.due, q.clock+pause)
	for _, c := range l.calls {
		q.noteGrants(c, entry)
	}
	l.calls = slices.DeleteFunc(l.calls, func(c *call) bool { return c.ended || len(c.grants) > 0 })
	if held, limits := l.held.Load(), q.Queue.Limits; q.faulty && held > limits.Open+limits.Dead && len(l.meta.Recoveries) == 0 {
		q.fail("Q8: the queue has %d open records and dead letters", held)
	}
	if err != nil {
		q.endLeader(n, err)
	}
}

// stall pauses a queue leader while its replica goes on, maybe through several epochs.
func (q *queue) stall() {
	if l := q.anyNode().queueLeader; l != nil && q.chance(30) {
		l.stalls = q.step + q.rng.IntN(500)
	}
}

// advance makes many useful moves, because a delivery needs several commits in a row.
func (q *queue) advance() {
	for range 3 {
		q.send()
		q.deliver()
		q.syncDisk()
		q.answer()
		q.deliver()
	}
	q.carry()
	q.drive(q.anyNode())
	if q.chance(30) {
		q.connect()
		q.learn()
		q.decide()
		q.follow(q.anyNode())
		q.put()
	}
	if q.chance(10) {
		q.tick()
		q.unfence()
		q.restart()
		q.anyNode().disk.full = false
	}
}

func (q *queue) fault(percent int) bool { return q.faulty && q.chance(percent) }

func (q *queue) post(message func()) { q.messages = append(q.messages, message) }

// carry delivers or drops a few random messages.
func (q *queue) carry() {
	for range min(3, len(q.messages)) {
		i := q.rng.IntN(len(q.messages))
		message := q.messages[i]
		if q.messages = slices.Delete(q.messages, i, i+1); q.fault(5) {
			q.delay(message)
		} else if !q.fault(3) {
			message()
		}
	}
}

// delay makes a message wait for deliverLate, which often takes hundreds of steps.
func (q *queue) delay(message func()) {
	wire := q.wires[[2]int{q.anyNode().index, q.anyNode().index}]
	wire.late = append(wire.late, message)
}

// sendMarks sends the marks of the shards that a node believes it leads.
func (q *queue) sendMarks(n *node) {
	for _, key := range sortedKeys(n.replicas) {
		if s := n.replicas[key].Status(); s.Leading && key.Shard != q.ledger && !q.muted {
			m := &pb.Mark{Shard: key.Shard.Number, Epoch: uint32(s.Epoch), LogStart: uint64(s.Start), HighWatermark: uint64(s.HighWatermark)}
			q.post(func() { q.setMark(m) })
		}
	}
}

func (q *queue) setMark(m *pb.Mark) {
	for _, n := range q.nodes {
		if n.queueLeader != nil {
			q.logf("%s gets the mark %v", n.id, m)
			n.queueLeader.SetWatermark(m)
		}
	}
}

// loseRecords may recover a random shard, or the ledger, without its newest records.
func (q *queue) loseRecords() {
	sh := q.anyShard()
	if _, r := q.leaderOf(sh); r != nil && q.Counts.Recoveries < q.Queue.Recoveries && q.chance(30) {
		q.recoverWithLoss(sh, stream.Offset(q.rng.IntN(1+int(r.Status().HighWatermark))))
	}
}

// expireShard may expire all present records of a random shard, or the shard itself if it is closed.
func (q *queue) expireShard() {
	sh := q.anyShard()
	if _, r := q.leaderOf(sh); r != nil && sh.StreamId == q.streamID && q.chance(20) {
		q.expireAll(sh)
	}
}

func (q *queue) expireAll(sh *pb.Shard) {
	q.logf("the records of shard %d expire", sh.Number)
	if sh.State != pb.ShardState_SHARD_STATE_CLOSED {
		_, r := q.leaderOf(sh)
		r.Expire(q.nowMs() + 1)
		q.low[r.Key().Shard] = max(q.low[r.Key().Shard], r.Status().Start)
	} else if q.expired[sh.Number] == 0 {
		q.expired[sh.Number], q.states = len(q.states), append(q.states, q.state())
	}
}

// round advances the clock by d, and then lets each part of the cluster work once without faults.
func (q *queue) round(d time.Duration) {
	q.clock += d
	q.settle()
	for i := range q.gateways {
		q.gateways[i] = len(q.states) - 1
	}
	for _, n := range q.nodes {
		q.follow(n)
		q.sendMarks(n)
	}
	for len(q.messages) > 0 {
		q.carry()
	}
	for _, n := range q.nodes {
		q.drive(n)
	}
}

func (q *queue) pass(d time.Duration) {
	for range d / healStep {
		q.round(healStep)
	}
}
