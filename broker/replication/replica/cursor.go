package replica

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

type cursorState uint8

const (
	handshaking cursorState = iota // waits for the follower's answer to the handshake (a Hand)
	replied                        // has the answer, which waits until the leader has all committed records
	truncating                     // has compared the logs, and waits until the follower has cut its log
	pushing                        // the follower's log is a prefix of the leader's and gets batches
)

// pushWindow limits the bytes that are on their way to a follower.
const pushWindow = 4 << 20

// cursor is what a leader knows about a follower in one epoch. All times are by Env.Elapsed.
//
// The leadership has a cursor for each other replica, in sync or not, and Replica.mu guards it. A cursor starts as
// handshaking. HandleReply moves it to replied, truncate to truncating, and the follower's next acknowledgement to pushing.
// It returns to handshaking if a response is overdue, the node reconnects, the next batch has expired, or the follower
// rejects a message. If the follower only reports a gap, the cursor keeps pushing, from the end of the follower's log.
//
// A cursor holds no batches. While it is pushing, the follower has synced the records below durable, those from there to
// next are in flight, and Fill reads the rest from the log.
//
// The batches travel on one of two gRPC streams, the lanes: Recent for new batches, and CatchUp for a backlog, which would
// otherwise delay the new batches of other shards. The lane changes only while no batch is in flight, which keeps the order.
type cursor struct {
	replica stream.ReplicaID
	node    stream.NodeID
	// eligible, corrupt and registered come from the metadata; see Member.
	eligible, corrupt bool
	registered        uint64

	state cursorState
	// session and incarnation come from the follower's last HandReply. incarnation may be older
	// than registered.
	session, incarnation uint64

	sendHandshake, sendFetch, sendTruncate bool // the next Fill sends the message
	handshakeAt                            time.Duration
	theirs                                 *logSummary // the follower's log, from its reply until its cut
	fetching                               bool        // the leader has asked for the batches after its log's end
	restart                                bool        // see reconcile
	// matched means that the follower has durably cut its log in this epoch. Nothing is committed
	// until that holds for all members (I2).
	matched bool

	lane Lane
	// hasBacklog keeps a follower on the CatchUp lane until the leader has sent it everything once, even from memory.
	hasBacklog bool
	deferred   int64         // bytes that the shard has received while the follower was on the CatchUp lane, since its handshake
	next       stream.Offset // offset of the next batch to send; while truncating, also of the cut
	hole       stream.Offset // if above next, the leader's log lacks the records from next to here
	inFlight   []sent        // sent, but not acknowledged
	bytes      int64         // total size of inFlight
	// A read from the disk runs without the lock. If generation changes during the read, the leader
	// discards the batches.
	generation uint64
	// hwSent and startSent are the last high watermark and log start sent to the follower.
	hwSent, startSent stream.Offset

	// durable is the last durable end that the follower has acknowledged. It counts only if
	// acked is set, which means that the follower has acknowledged it in this session. Invariant:
	// then durable <= the leader's log end (I5). highest is the highest durable end of all
	// sessions, so a follower that later reports less has lost data.
	durable, highest stream.Offset
	acked            bool
	progressAt       time.Duration // when durable increased, or the leader last waited for nothing
	ackTook          time.Duration // from sending the last acknowledged batch to its acknowledgement
	doublings        int           // how often repeatAfter and lostAfter have doubled for this follower
	// goal was the durable end of the leader's log at goalAt. Until the follower has reached it, it lags since then.
	goal   stream.Offset
	goalAt time.Duration
	pace   pace // unlike goal, it also covers the time outside the in-sync set

	// awaited is how many more ticks the high watermark waits for this follower. The follower
	// may join, and is close (see ticksToAwait). In a busy shard, a follower that is slower than
	// the members would otherwise never reach the high watermark.
	awaited int
	// mustReach is the durable end from which a follower may join after it has refused a batch.
	// Otherwise two followers with full disks would replace each other after each handshake.
	mustReach stream.Offset

	refusedAt time.Duration // when the metadata last refused to add this follower; 0 if never

	// A follower that was evicted for stalling is barred from the in-sync set for a while; see barFirst.
	barredUntil time.Duration
	barredFor   time.Duration // length of the last bar
	barredAt    time.Duration // when the last bar began
	// isBarStrict means that the follower earned its last bar although it had the longer stall limit of a required replica.
	isBarStrict bool
}

type sent struct {
	end   stream.Offset
	bytes int64
	at    time.Duration
}

// shakeHands begins a new handshake.
func (c *cursor) shakeHands(r *Replica) {
	c.state, c.acked = handshaking, false
	c.cancelMessages()
	c.sendHandshake = true
	c.handshakeAt = r.env.Elapsed()
	c.stopPushing()
	c.lane = Recent
	r.env.PushReady(c.node, Recent, r)
}

// cancelMessages withdraws the handshake's messages that Fill has not sent yet.
func (c *cursor) cancelMessages() {
	c.sendHandshake = false
	c.sendFetch = false
	c.sendTruncate = false
}

// stopPushing forgets which batches are on their way.
func (c *cursor) stopPushing() {
	c.inFlight, c.bytes = nil, 0
	c.hole = 0
	c.generation++
}

// overdue reports whether the follower's answer to a handshake or to a batch is so late that a
// message counts as lost. The time that a batch has waited for its lane does not count.
func (c *cursor) overdue(now, tolerance time.Duration) bool {
	if c.state != pushing {
		return now-c.handshakeAt >= max(repeatAfter<<c.doublings, tolerance/2) // leaves a member time for another attempt
	}
	timeout := max(lostAfter<<c.doublings, tolerance)
	if c.lane == CatchUp { // these batches wait in the follower's buffers until its disk has room
		timeout = max(timeout, catchUpLostAfter)
	}
	return len(c.inFlight) > 0 && now-max(c.progressAt, c.inFlight[0].at) >= timeout
}

// isSettled reports whether the leader of an idle shard has nothing to repeat or to decide for this follower. That includes
// a follower that may not join, as on a broker that is down: setView and PeerUp resume its handshake.
func (c *cursor) isSettled(member bool, end stream.Offset) bool {
	if member {
		return c.acked && c.durable >= end
	}
	isComparing := c.state == replied || c.state == truncating
	return !c.eligible && !isComparing && len(c.inFlight) == 0
}

// mayJoin reports whether the metadata would probably let the follower join the in-sync set. The
// follower must have caught up in the current process of its node (I11). If the metadata has
// refused a proposal, the leader waits before it proposes the follower again.
func (c *cursor) mayJoin(now time.Duration) bool {
	return c.eligible && c.state == pushing && c.acked && c.durable >= c.mustReach && c.incarnation == c.registered &&
		(c.refusedAt == 0 || now-c.refusedAt >= repeatAfter)
}

// bar delays the return of a follower that was evicted for stalling. See barFirst.
func (c *cursor) bar(now time.Duration) {
	if now-c.barredAt > barMemory {
		c.barredFor = 0
	}
	c.barredFor = min(max(2*c.barredFor, barFirst), barMost)
	c.barredAt, c.barredUntil = now, now+c.barredFor
}

// HandleReply handles a follower's answer to a Hand. Once the leader has all committed records, it
// sends the offset at which the follower must cut its log.
func (r *Replica) HandleReply(from stream.NodeID, m *pb.HandReply) {
	r.mu.Lock()
	defer r.unlock()
	c := r.cursorFor(from, m.Epoch, m.Replica)
	if c == nil || m.Incarnation < c.incarnation || (m.Incarnation == c.incarnation && m.Session <= c.session) {
		return // the reply belongs to an earlier epoch or handshake
	}
	c.stopPushing()
	c.acked = false
	if m.Incarnation > c.incarnation {
		// The process that stalled has ended. If the new process stayed barred, the next restart of
		// a rolling update would stop writes.
		c.barredUntil = 0
	}
	c.session, c.incarnation = m.Session, m.Incarnation
	follower := summaryOf(m)
	if follower.end < c.highest {
		r.env.Alarm(r, c.node, "as a follower, it lacked records that it had confirmed")
	}
	if (r.role == leading || r.lead.inSync.spare == 0) && missingCommitted(r.summary(), follower) != nil {
		r.env.Alarm(r, r.node, leaderLacks)
	}
	c.state, c.theirs = replied, &follower
	c.handshakeAt = r.env.Elapsed()
	c.sendFetch, c.fetching = false, false
	c.sendTruncate = false
	if r.role == comparing {
		r.compare()
	} else {
		r.truncate(c)
	}
	if r.role == leading && c.state == replied {
		r.changeInSync()
		r.needTick()
	}
}

func (r *Replica) summary() logSummary {
	return logSummary{start: r.log.Start(), end: r.log.End(), epochs: r.log.EpochTable()}
}

// truncate compares the log in a follower's reply with the leader's, and sends the offset for its cut.
func (r *Replica) truncate(c *cursor) {
	r.inheritEpochs()
	if spared, _ := r.spares(c); spared {
		return
	}
	complete := r.lead.inSync.spare == 0 && slices.Contains(r.lead.commitSet, c.replica)
	to, restart, ok := reconcile(r.summary(), *c.theirs, complete)
	if !ok {
		// No commit waits for a follower that is joining a quorum with a spare, so a trim can pass its end.
		if r.lead.next.spare == 0 || slices.Contains(r.lead.inSync.members, c.replica) {
			r.env.Alarm(r, c.node, "as an in-sync follower, it had no record in common with its leader")
		}
		to, restart = r.log.Start(), true
	}
	c.state, c.theirs = truncating, nil
	c.next, c.restart = to, restart
	c.sendFetch = false
	c.sendTruncate = true
	c.handshakeAt = r.env.Elapsed()
	r.env.PushReady(c.node, Recent, r)
}

// cursorFor returns the cursor of the follower that sent an answer. It returns nil if the
// answer is for another epoch or comes from another node.
func (r *Replica) cursorFor(from stream.NodeID, epoch uint32, replica uint64) *cursor {
	if r.lead == nil || stream.Epoch(epoch) != r.epoch {
		return nil
	}
	if c := r.lead.cursorOf(stream.ReplicaID(replica)); c != nil && c.node == from {
		return c
	}
	return nil
}

// HandleAck notes how far a follower's log is durable, which can commit puts or let the follower join
// the in-sync set. The first acknowledgement of a session also confirms the cut, so batches can follow.
func (r *Replica) HandleAck(from stream.NodeID, m *pb.Ack) {
	r.mu.Lock()
	defer r.unlock()
	c := r.cursorFor(from, m.Epoch, m.Replica)
	if c == nil || c.state < truncating || c.session != m.Session || c.incarnation != m.Incarnation {
		return // the ack is from another handshake, or from an earlier process (I7, I11)
	}
	durable := stream.Offset(m.DurableEnd)
	now := r.env.Elapsed()
	begins := c.state == truncating
	if begins {
		if c.sendTruncate {
			return // the cut has not been sent yet
		}
		c.state, c.matched = pushing, true
		c.hwSent = 0
		c.progressAt, c.deferred = now, 0
		c.hasBacklog = c.next < r.log.End() && r.isFarBehind(c.next)
	}
	if !c.acked || durable > c.durable {
		c.durable, c.acked = durable, true
		c.progressAt = now
		c.highest = max(c.highest, durable)
	}
	i := 0
	for ; i < len(c.inFlight) && c.inFlight[i].end <= c.durable; i++ {
		c.bytes -= c.inFlight[i].bytes
	}
	if i > 0 {
		c.ackTook = now - c.inFlight[0].at
		r.reportWait(c, c.ackTook, now)
	}
	c.inFlight = slices.Delete(c.inFlight, 0, i)
	// Fill would change the lane too, but only after the old batches of all other shards. By then
	// the follower may be in the in-sync set, and puts wait for it.
	caughtUp := c.lane == CatchUp && len(c.inFlight) == 0 && r.laneFor(c) == Recent
	if caughtUp {
		c.lane = Recent
	}
	if begins || caughtUp {
		r.env.PushReady(c.node, c.lane, r)
	} else if c.next < r.log.End() { // otherwise Fill has only a high watermark, which can wait
		r.pushOrDelay(c)
	}
	r.advance()
	r.changeInSync()
	r.needTick()
}

// HandleNack handles a follower's refusal of a message. The leader steps down if the follower knows a
// newer epoch, resends after a gap, and otherwise starts over with a handshake.
func (r *Replica) HandleNack(from stream.NodeID, m *pb.Nack) {
	r.mu.Lock()
	defer r.unlock()
	isForThisLeader := r.lead != nil && stream.Epoch(m.Epoch) == r.epoch
	if stream.Kind(m.Error) == stream.Stale && isForThisLeader && stream.Epoch(m.CurrentEpoch) > r.epoch {
		r.stepDown("another replica was elected")
		return
	}
	c := r.cursorFor(from, m.Epoch, m.Replica)
	if c == nil || c.state == handshaking || c.session != m.Session {
		return
	}
	expected := stream.Offset(m.Expected)
	if stream.Kind(m.Error) == stream.Gap && c.state == pushing && expected >= c.durable && expected <= r.log.End() {
		// A batch was lost or refused. Continue where the follower's log ends.
		c.stopPushing()
		c.next = expected
		r.env.PushReady(c.node, c.lane, r)
		return
	}
	// The follower's disk is full or damaged, or the follower is closed. Tick repeats the
	// handshake.
	c.stopPushing()
	c.state, c.acked = handshaking, false
	c.cancelMessages()
	c.handshakeAt = r.env.Elapsed()
	c.mustReach = min(expected+1, r.log.End())
	if expected >= r.hw {
		c.doublings = 0 // writes may be waiting for this follower, which is alive
	}
	r.needTick()
}

// Fill adds the leader's messages for a node and a lane to a frame, with about budget bytes of
// batches at most. It returns the size of the batches, and whether there are more. Calls for
// the same node and lane must not overlap.
func (r *Replica) Fill(to stream.NodeID, lane Lane, f *pb.PushFrame, budget int) (used int, more bool) {
	r.mu.Lock()
	defer r.unlock()
	if r.lead == nil {
		return 0, false
	}
	for _, c := range r.lead.cursors {
		if c.node != to {
			continue
		}
		if lane == Recent {
			used += r.fillHandshake(c, f)
		}
		if c.state == pushing && c.lane == lane {
			n, m := r.fillAppends(c, f, budget-used)
			used, more = used+n, more || m
		}
	}
	return used, more
}

// fillHandshake returns about the size of the table of epochs that it has added.
func (r *Replica) fillHandshake(c *cursor, f *pb.PushFrame) (used int) {
	id := r.key.Shard
	if c.sendHandshake {
		c.sendHandshake = false
		f.Hands = append(f.Hands, &pb.Hand{
			StreamId: uint64(id.Stream), Shard: id.Number, Epoch: uint32(r.epoch), Leader: uint64(r.key.Replica), Target: uint64(c.replica),
		})
	}
	if c.sendFetch {
		c.sendFetch = false
		f.Fetches = append(f.Fetches, &pb.Fetch{
			StreamId: uint64(id.Stream), Shard: id.Number, Epoch: uint32(r.epoch), Target: uint64(c.replica),
			Session: c.session, From: uint64(r.log.End()),
		})
	}
	if c.sendTruncate {
		c.sendTruncate = false
		f.Cuts = append(f.Cuts, &pb.Cut{
			StreamId: uint64(id.Stream), Shard: id.Number, Epoch: uint32(r.epoch), Target: uint64(c.replica),
			Session: c.session, To: uint64(c.next), Restart: c.restart, Epochs: epochMessages(r.log.EpochTable()),
		})
		used = proto.Size(f.Cuts[len(f.Cuts)-1])
	}
	return used
}

// fillAppends adds the next batches for a follower, or a newer high watermark. Batches that are
// no longer in memory go through the CatchUp lane, and are read without the lock.
func (r *Replica) fillAppends(c *cursor, f *pb.PushFrame, budget int) (used int, more bool) {
	end := r.log.End()
	if c.next < r.log.Start() { // the next batch has expired
		c.shakeHands(r)
		return 0, false
	}
	if lane := r.laneFor(c); c.next < end && lane != c.lane {
		if len(c.inFlight) > 0 {
			return 0, false // batches on two lanes could arrive in the wrong order
		}
		c.lane, c.hasBacklog = lane, lane == CatchUp
		r.env.PushReady(c.node, c.lane, r)
		return 0, false
	}
	room := min(int64(budget), pushWindow-c.bytes)
	if c.next < end && c.next >= c.hole && (room > 0 || len(c.inFlight) == 0) {
		batches, ok := r.readFor(c, end, int(max(room, 1)))
		if !ok {
			return 0, false
		}
		now := r.env.Elapsed()
		for _, b := range batches {
			n := int64(len(b))
			if b.Base() > c.next {
				c.hole = b.Base()
				break
			}
			f.Appends = append(f.Appends, r.appendMessage(c, b))
			used += int(n)
			c.next, c.bytes = b.End(), c.bytes+n
			c.inFlight = append(c.inFlight, sent{b.End(), n, now})
		}
		c.hwSent, c.startSent = r.hw, r.log.Start()
		c.hasBacklog = c.hasBacklog && c.next < end
		return used, used > 0 && c.next < r.log.End() && c.bytes < pushWindow
	}
	if start := r.log.Start(); r.hw > c.hwSent || start > c.startSent {
		c.hwSent, c.startSent = r.hw, start
		f.Marks = append(f.Marks, &pb.HighWatermark{
			StreamId: uint64(r.key.Shard.Stream), Shard: r.key.Shard.Number, Epoch: uint32(r.epoch), Target: uint64(c.replica),
			Session: c.session, HighWatermark: uint64(r.hw), Start: uint64(start),
		})
	}
	return 0, false
}

// readFor reads the next batches for a follower. To read from the disk, it releases the lock. It
// returns false if the read fails, or if the cursor or the leadership has changed meanwhile.
func (r *Replica) readFor(c *cursor, end stream.Offset, room int) ([]stream.Batch, bool) {
	if c.lane == Recent {
		batches, err := r.log.Read(c.next, end, room)
		return batches, err == nil
	}
	lead, from, generation := r.lead, c.next, c.generation
	r.mu.Unlock()
	batches, err := r.log.Read(from, end, room)
	r.mu.Lock()
	return batches, err == nil && r.lead == lead && c.generation == generation && c.next == from
}

func (r *Replica) appendMessage(c *cursor, b stream.Batch) *pb.AppendBatch {
	return &pb.AppendBatch{
		StreamId: uint64(r.key.Shard.Stream), Shard: r.key.Shard.Number, Epoch: uint32(r.epoch), Target: uint64(c.replica),
		Session: c.session, PrevEpoch: uint32(r.log.EpochOf(b.Base())), HighWatermark: uint64(r.hw), Start: uint64(r.log.Start()), Batch: b,
	}
}
