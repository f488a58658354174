package replica

import (
	"slices"

	"shardstream/broker/storage/recordlog"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// upstream is what a follower knows about its leader.
//
// Replica.mu guards it. Each accepted handshake begins a new session, which passes through these states:
//   - Replying: once the leader's epoch is durable, FillResponse describes the follower's log to the leader.
//   - Waiting: the reply is sent, and the leader has not asked for a truncation (a Cut). Only now may it fetch batches.
//   - Truncating: HandleTruncate has made the log a prefix of the leader's, but that is not durable yet.
//   - Reconciled: HandleAppend accepts batches, and FillResponse acknowledges the log's durable end.
//
// A handler sends nothing itself. It notes what is due and calls Env.ResponseReady, and the node then calls FillResponse.
// So one acknowledgement can cover many batches. See "Starting a new leader epoch" in DESIGN.md for the messages.
type upstream struct {
	node    stream.NodeID
	session uint64 // increases with each handshake; messages of other sessions are ignored (I7)

	replying   bool // the next FillResponse answers the leader's handshake (a Hand)
	truncating bool // the session's cut is not durable yet
	// reconciled means that the cut is durable, so the follower accepts batches. Invariant: while it
	// is set, the log is a prefix of the leader's (I5), and the leader's epoch is on the disk (I6).
	reconciled bool
	ackDue     bool // the next FillResponse acknowledges the durable end, even if it is the same as before
	// acked is the durable end that was acknowledged last. It never covers a record that is not synced (I2).
	acked   stream.Offset
	fetched *pb.Fetched // the next FillResponse sends it

	nacks []nackTo // for any node, not only the leader's
}

type nackTo struct {
	node stream.NodeID
	nack *pb.Nack
}

// maxNacks limits the refusals that wait for nodes that can't be reached. The oldest are dropped;
// a leader repeats its handshake if it gets no answer.
const maxNacks = 8

// detach forgets the leader, but not the refusals.
func (u *upstream) detach() {
	*u = upstream{session: u.session, nacks: u.nacks}
}

// refuse tells a leader's node why this replica has refused a message. A closed replica sends no
// refusal: its epoch is higher than any other, and would make the leader step down.
func (r *Replica) refuse(to stream.NodeID, epoch stream.Epoch, session uint64, kind stream.Kind, detail string) {
	if r.epoch == closed {
		return
	}
	isSame := func(n nackTo) bool {
		return n.node == to && n.nack.Session == session && n.nack.Error == pb.ErrorKind(kind) && n.nack.Epoch == uint32(epoch)
	}
	if slices.ContainsFunc(r.up.nacks, isSame) {
		return // one refusal is enough for all messages of a session
	}
	if len(r.up.nacks) >= maxNacks {
		r.up.nacks = slices.Delete(r.up.nacks, 0, 1)
	}
	r.up.nacks = append(r.up.nacks, nackTo{to, &pb.Nack{
		StreamId: uint64(r.key.Shard.Stream), Shard: r.key.Shard.Number, Epoch: uint32(epoch), Replica: uint64(r.key.Replica),
		Session: session, Error: pb.ErrorKind(kind), CurrentEpoch: uint32(r.epoch), Expected: uint64(r.log.End()), Detail: detail,
	}})
	r.env.ResponseReady(to, r)
}

// HandleHandshake begins to follow a leader. The replica refuses all messages of older epochs and
// handshakes from now on. It answers with its log's end when the epoch is durable.
func (r *Replica) HandleHandshake(from stream.NodeID, m *pb.Hand) {
	r.mu.Lock()
	defer r.unlock()
	epoch := stream.Epoch(m.Epoch)
	switch {
	case stream.ReplicaID(m.Target) != r.key.Replica:
		r.refuse(from, epoch, 0, stream.NotFound, "this node has another replica of the shard")
		return
	case epoch < r.epoch, epoch == r.epoch && (r.lead != nil || r.role == preparing):
		r.refuse(from, epoch, 0, stream.Stale, "the replica has adopted a newer epoch")
		return
	}
	previous, previousEpoch := r.up, r.epoch
	r.stepDown("another replica was elected")
	r.role = following
	r.up.detach()
	r.up.node = from
	r.up.session++
	r.up.replying = true
	if epoch > r.epoch {
		r.adopt(epoch)
	} else if !r.adopting {
		r.env.ResponseReady(from, r)
	}
	r.deposeLeader(previous, previousEpoch)
}

// deposeLeader tells the previous leader, if it is on another node, that there is a newer epoch.
// Otherwise that leader could take this node's answers to its pings as proof that it still leads,
// and keep answering reads.
func (r *Replica) deposeLeader(previous upstream, epoch stream.Epoch) {
	if previous.node != "" && previous.node != r.up.node {
		r.refuse(previous.node, epoch, previous.session, stream.Stale, "another leader was elected")
	}
}

// attached reports whether a message belongs to the current session. It refuses messages of
// older epochs.
func (r *Replica) attached(from stream.NodeID, epoch stream.Epoch, session uint64) bool {
	if epoch < r.epoch {
		r.refuse(from, epoch, session, stream.Stale, "the replica has adopted a newer epoch")
		return false
	}
	return r.role == following && epoch == r.epoch && !r.adopting && r.up.node == from && r.up.session == session && !r.up.replying
}

// HandleTruncate cuts the log, so that it becomes a prefix of the leader's. It does so once in each
// session.
func (r *Replica) HandleTruncate(from stream.NodeID, m *pb.Cut) {
	r.mu.Lock()
	defer r.unlock()
	if !r.attached(from, stream.Epoch(m.Epoch), m.Session) || r.up.reconciled || r.up.truncating {
		return
	}
	to, session, epochs := stream.Offset(m.To), m.Session, epochTable(m.Epochs)
	done := func(err error) {
		r.mu.Lock()
		defer r.unlock()
		if err != nil || r.role != following || r.up.session != session {
			return
		}
		r.log.InheritEpochs(epochs)
		r.up.truncating = false
		r.up.reconciled = true
		r.up.ackDue = true
		r.env.ResponseReady(r.up.node, r)
	}
	var err error
	switch {
	case m.Restart && to > r.hw:
		// All records here are below the start of the leader's log.
		r.up.truncating = true
		r.hw = to
		r.dedup.truncate(0)
		err = r.log.Restart(to, done)
	case to < r.hw:
		// The leader lacks committed records, so a disk has lost data (I7). Only a leader of an older
		// release asks for this.
		r.env.Alarm(r, from, leaderLacks)
		r.refuse(from, r.epoch, session, stream.Corrupt, "a leader asks for a cut below the high watermark")
		r.role = idle
		r.up.detach()
	default:
		// Even if there is nothing to cut, done must wait for the cut of an earlier session. Until
		// that cut is durable, a crash would bring the old records back.
		r.up.truncating = true
		r.dedup.truncate(to)
		end, lastArrival := r.log.End(), r.log.LastArrival()
		err = r.log.TruncateAsync(to, done)
		if err == nil && to < end {
			r.env.Dropped(r.key, to, end, lastArrival)
		}
	}
	if err != nil {
		r.refuse(from, r.epoch, session, stream.KindOf(err), err.Error())
		r.role = idle
		r.up.detach()
	}
}

// HandleAppend stores a batch that begins at the log's end. If the batch begins later, the
// refusal tells the leader where to continue.
func (r *Replica) HandleAppend(from stream.NodeID, m *pb.AppendBatch) {
	r.mu.Lock()
	defer r.unlock()
	if !r.attached(from, stream.Epoch(m.Epoch), m.Session) || !r.up.reconciled {
		return
	}
	b := stream.Batch(m.Batch)
	if len(b) < stream.BatchHeaderSize {
		r.refuse(from, r.epoch, m.Session, stream.Corrupt, "a batch without a header")
		return
	}
	end := r.log.End()
	switch {
	case b.Base() > end:
		r.refuse(from, r.epoch, m.Session, stream.Gap, "")
		return
	case b.Base() < end: // a duplicate batch, so the acknowledgement may have been lost
		r.up.ackDue = true
		r.env.ResponseReady(from, r)
	case m.PrevEpoch != 0 && r.log.EpochOf(end) != stream.Epoch(m.PrevEpoch) && end > r.log.Start():
		r.refuse(from, r.epoch, m.Session, stream.Corrupt, "the record before the batch is of another epoch")
		return
	default:
		if err := r.log.Append(b, r.onDurable); err != nil { // Append verifies the checksum (I14)
			r.refuse(from, r.epoch, m.Session, stream.KindOf(err), err.Error())
			break // still apply the log's start, which frees space on a full disk
		}
		r.noteRequest(b)
		if b.Epoch() == r.epoch { // the log has caught up with this leader
			r.unconfirmed = false
		}
	}
	r.learnWatermark(stream.Offset(m.HighWatermark), stream.Offset(m.Start))
}

// noteRequest remembers the request of a batch from another replica, if a client may still repeat it (I22).
func (r *Replica) noteRequest(b stream.Batch) {
	if b.Arrival() >= r.env.Recent() {
		r.dedup.add(b, r.env.Elapsed())
	}
}

// HandleWatermark learns the leader's high watermark and log start.
func (r *Replica) HandleWatermark(from stream.NodeID, m *pb.HighWatermark) {
	r.mu.Lock()
	defer r.unlock()
	if r.attached(from, stream.Epoch(m.Epoch), m.Session) && r.up.reconciled {
		if stream.Offset(m.HighWatermark) == r.log.End() {
			r.unconfirmed = false
		}
		r.learnWatermark(stream.Offset(m.HighWatermark), stream.Offset(m.Start))
	}
}

// learnWatermark applies the leader's high watermark and log start, as far as this log has the
// records. Expired records are deleted only below the high watermark (I17).
func (r *Replica) learnWatermark(hw, start stream.Offset) {
	hw = min(hw, r.log.End())
	if hw > r.hw {
		r.hw = hw
		r.log.SetHW(hw)
	}
	start = min(start, r.hw)
	if start > r.log.Start() {
		r.log.TrimTo(start)
	}
}

// FillResponse adds the replica's answers for a node to a frame.
func (r *Replica) FillResponse(to stream.NodeID, f *pb.AnswerFrame) {
	r.mu.Lock()
	defer r.unlock()
	kept := r.up.nacks[:0]
	for _, n := range r.up.nacks {
		if n.node == to {
			f.Nacks = append(f.Nacks, n.nack)
		} else {
			kept = append(kept, n)
		}
	}
	clear(r.up.nacks[len(kept):])
	r.up.nacks = kept
	if len(kept) == 0 {
		r.up.nacks = nil
	}
	if r.role != following || r.up.node != to || r.adopting {
		return
	}
	if r.up.replying {
		r.up.replying = false
		f.Replies = append(f.Replies, r.handshakeReply())
		return
	}
	if r.up.fetched != nil {
		f.Fetched = append(f.Fetched, r.up.fetched)
		r.up.fetched = nil
	}
	if !r.up.reconciled {
		return
	}
	// Not End: the disk may lack the last batches (I2).
	if durable := r.log.DurableEnd(); r.up.ackDue || durable > r.up.acked {
		r.up.ackDue, r.up.acked = false, durable
		f.Acks = append(f.Acks, &pb.Ack{
			StreamId: uint64(r.key.Shard.Stream), Shard: r.key.Shard.Number, Epoch: uint32(r.epoch), Replica: uint64(r.key.Replica),
			Incarnation: r.incarnation, Session: r.up.session, DurableEnd: uint64(durable),
		})
	}
}

func (r *Replica) handshakeReply() *pb.HandReply {
	return &pb.HandReply{
		StreamId: uint64(r.key.Shard.Stream), Shard: r.key.Shard.Number, Epoch: uint32(r.epoch), Replica: uint64(r.key.Replica),
		Incarnation: r.incarnation, Session: r.up.session,
		Start: uint64(r.log.Start()), End: uint64(r.log.End()), HighWatermark: uint64(r.hw),
		Epochs: epochMessages(r.log.EpochTable()),
	}
}

func epochMessages(table []recordlog.EpochStart) []*pb.EpochStart {
	out := make([]*pb.EpochStart, len(table))
	for i, e := range table {
		out[i] = &pb.EpochStart{Epoch: uint32(e.Epoch), First: uint64(e.First)}
	}
	return out
}
