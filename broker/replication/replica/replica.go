// Package replica replicates a shard. A Replica is one copy of a shard on one node. As a leader, it
// handles puts, reads and its followers' answers. As a follower, it handles its leader's messages.
// DESIGN.md describes the protocol.
//
// A Replica has no disk, network, clock or goroutine of its own. The caller provides the record log
// (Log) and the node (Env). Methods never wait for another node, and wait for the disk only to read
// records. The metadata decides which replica leads; SetView delivers that decision.
//
// These terms recur:
//   - An epoch is one leadership of the shard. A replica adopts an epoch by making it durable.
//   - A member is a replica in the in-sync set. The spare is how many members a commit need not
//     wait for: 0, or 1 with --acknowledge two.
//   - The high watermark is the offset below which all records are committed.
//   - A cut is a truncation of a follower's log, which makes that log a prefix of the leader's.
//   - A repeat is a client's or a gateway's retry of a put.
//   - A log's durable end is the offset after its last synced record.
//   - A hole is a range of offsets that a log lacks, because an operator has accepted the loss of those records.
//   - A ledger is an internal stream that stores the state of a queue or of the lease store.
//   - A batch with origins has records that a mirror has copied from another stream. A promotion ends the copying.
//
// The package keeps this invariant: each committed record is on the disks of the metadata's in-sync set, except for as many
// members as the shard's spare (I2, I3). So the metadata can elect any member, which then compares its log with that many
// others.
package replica

import (
	"slices"
	"sync/atomic"
	"time"

	"shardstream/broker/storage/recordlog"
	"shardstream/internal/invariants"
	"shardstream/internal/wait"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Log is a replica's record log; *recordlog.Replica implements it. Only Read and FindTime wait
// for the disk. The callbacks (done) run in the order of the calls, after the call has
// returned, and without a lock.
type Log interface {
	// Append stores a stamped batch that begins at End. The bytes belong to the log from then
	// on.
	Append(b stream.Batch, done func(error)) error
	// AppendToReserve is like Append, but also succeeds on a disk that has only its reserve left.
	AppendToReserve(b stream.Batch, done func(error)) error
	// Adopt makes the epoch durable (I6).
	Adopt(epoch stream.Epoch, done func(error)) error
	// TruncateAsync drops all records from an offset on. End returns that offset at once.
	TruncateAsync(to stream.Offset, done func(error)) error
	// Restart drops all records. The empty log begins at the given offset.
	Restart(at stream.Offset, done func(error)) error
	// InheritEpochs takes the epochs before the log's start from a log with the same history.
	InheritEpochs([]recordlog.EpochStart)

	Epoch() stream.Epoch // the adopted epoch
	Start() stream.Offset
	DurableEnd() stream.Offset
	End() stream.Offset
	LastArrival() int64
	EpochTable() []recordlog.EpochStart
	EpochOf(stream.Offset) stream.Epoch // of the record before the offset; 0 if there is none
	HW() stream.Offset                  // the high watermark; may be too low after a process restart
	SetHW(stream.Offset)
	RecentStart() stream.Offset // batches from this offset on are in memory
	Read(from, limit stream.Offset, maxBytes int) ([]stream.Batch, error)
	FindTime(ms int64) (stream.Offset, error)
	// TrimBefore moves the log's start to the first batch that arrived at or after ms, but not
	// beyond limit. It returns the new start.
	TrimBefore(ms int64, limit stream.Offset) stream.Offset
	TrimTo(stream.Offset)
}

// Lane is one of the two streams from one node to another.
type Lane uint8

// Batches that are no longer in memory use a lane of their own, so that a replica which is
// far behind does not delay the others.
const (
	Recent  Lane = iota // new batches, and all other messages
	CatchUp             // old batches
)

// Env is the node of a replica. Replicas call it while they hold their lock, so its methods
// must not wait, and must not call the replica.
type Env interface {
	// Now returns the arrival time for new batches, in Unix ms.
	Now() int64
	// Recent returns the oldest arrival time, Unix ms, of batches that clients may still
	// repeat. The cluster has been up for stream.RepeatWindow since then.
	Recent() int64
	// Elapsed returns the time since some moment in the past. It measures delays, and never
	// jumps.
	Elapsed() time.Duration
	// PushReady asks for a call of Fill, which has messages for a node.
	PushReady(to stream.NodeID, lane Lane, r *Replica)
	// WatermarkReady asks for a call of Fill within a few milliseconds. Fill has a newer high
	// watermark or late batches for a node. If a batch is sent before that, they go with it.
	WatermarkReady(to stream.NodeID, lane Lane, r *Replica)
	// Deferred reports the size of a new batch that a node gets later, because its follower is
	// on the CatchUp lane. isNear reports that all batches that the follower still needs are in memory.
	Deferred(to stream.NodeID, bytes int, isNear bool)
	// ResponseReady asks for a call of FillResponse, which has answers for a node.
	ResponseReady(to stream.NodeID, r *Replica)
	// ProposeInSync proposes a change of the in-sync set to the raft leader. The replica reads the
	// outcome from the metadata, and repeats the proposal until the outcome is known.
	ProposeInSync(r *Replica, c *pb.InSyncChange)
	// ProposeSeal proposes to the raft leader that a shard ends at the offset final. All its
	// records are committed, and it accepts no more. The replica repeats the proposal until the
	// metadata has it. lastArrival is the arrival time of the last record, Unix ms.
	ProposeSeal(r *Replica, epoch stream.Epoch, version uint64, final stream.Offset, lastArrival int64)
	// NeedTick asks for a call of Tick every TickEvery, until Tick returns false.
	NeedTick(r *Replica)
	// NeedHedge asks for a call of Hedge every HedgeEvery, until Hedge returns false.
	NeedHedge(r *Replica)
	// Waited reports how long a follower on a node takes to acknowledge a batch.
	Waited(node stream.NodeID, w Wait)
	// Tolerance returns for how long the present load can keep a healthy disk from making progress, judging by this node's
	// disk. It is 0 without load.
	Tolerance() time.Duration
	// IsSlow reports whether a node keeps taking far longer than its peers.
	IsSlow(node stream.NodeID) bool
	// Alarm reports a state that the protocol excludes: a disk has lost data, or a program is
	// wrong. An operator should examine the suspect node.
	Alarm(r *Replica, suspect stream.NodeID, what string)
	// Dropped reports that a follower has cut off records of which nobody knows that they were committed.
	// That is normal after a failover, but is also the only trace of a loss without proof (I29).
	Dropped(key stream.ReplicaKey, from, end stream.Offset, lastArrival int64)
}

// View is the part of a shard's metadata that a replica needs.
type View struct {
	Version   uint64
	Epoch     stream.Epoch
	Leader    stream.ReplicaID // 0 while offline
	MinInSync int
	InSync    []stream.ReplicaID
	Spare     int           // how many of InSync may lack a committed record
	MaySpare  bool          // a leader should make Spare 1 if the in-sync set is large enough, and otherwise 0
	Alone     bool          // too few members run for a new leader to compare its log (metadata.State.CanElect)
	Final     stream.Offset // the end of a sealed shard
	Members   []Member      // all replicas, including this one
	CreatedMs int64         // no record of the shard may have an earlier arrival time
	Open      bool          // the shard accepts puts
	Mirrored  bool          // the shard takes only batches with origins, and other shards take none (M3)
	Renewed   int64         // the promoted second that each batch must have after a promotion (M6); otherwise 0
	Sealing   bool          // the shard accepts no more puts, and its leader must propose its end (I21)
	// Stranded reports that the shard has too few replicas to acknowledge puts, and can't get
	// more (see metadata.Stranded). It can only be read and closed. Repeats are not acknowledged
	// either, because only one disk has their records.
	Stranded bool
	// MoveTargets has the replicas that may remain when the controller drops a surplus replica. It is empty if the shard has
	// no surplus, or too few other replicas.
	MoveTargets []stream.ReplicaID
}

// Member describes one of the shard's replicas.
type Member struct {
	ID       stream.ReplicaID
	Node     stream.NodeID
	Eligible bool // may join the in-sync set (metadata.State.MayJoin)
	Corrupt  bool
	// Maintenance reports that the node is in maintenance, and may stop at any time.
	Maintenance bool
	// Incarnation identifies the node's current process. The replica may join only if it has caught
	// up in this process (I11).
	Incarnation uint64
}

type role uint8

const (
	idle      role = iota
	preparing      // was elected; its epoch is not durable yet
	comparing      // exchanges messages as a leader, but serves nobody, because it may lack committed records
	leading
	following // a leader has begun a handshake with this replica
)

// Replica is this node's copy of a shard. Its methods may be called concurrently.
//
// A replica has one role at a time, and starts idle. Its callers and the log's callbacks change the role, under mu:
//   - It becomes preparing when SetView names it the leader of an epoch that it has not adopted yet.
//   - When that epoch is durable, takeOver creates lead. The replica is comparing while it may lack committed records
//     (compare.go), and leading otherwise. Only a leading replica accepts puts.
//   - It becomes following, from any role, when HandleHandshake accepts a leader. Its state as a follower is in up.
//   - An elected replica becomes idle when the metadata or a follower reports a newer epoch, and a follower does when it
//     can't truncate its log as asked. After Close, a replica stays idle.
//
// See "Terms" and "Starting a new leader epoch" in DESIGN.md.
type Replica struct {
	// Set once.
	key         stream.ReplicaKey
	node        stream.NodeID
	incarnation uint64
	log         Log
	env         Env
	onDurable   func(error) // r.durable, made once because each method value is an allocation

	mu     invariants.Mutex // guards the fields below; see checker
	view   View
	viewAt time.Duration // when the view's epoch began, or its sealing
	role   role
	// epoch is the adopted epoch, or the epoch being adopted. Invariant: it never decreases, and
	// log.Epoch() <= epoch (I6).
	epoch    stream.Epoch
	adopting bool // epoch is not durable yet, so the replica neither leads nor responds in it
	// hw is the high watermark as far as this replica knows it. All records below it are committed,
	// and readers see no others (I12). Invariant: hw <= log.End(), and hw never decreases in a
	// process, so no cut goes below it (I7).
	hw      stream.Offset
	ticking bool     // Env calls Tick
	hedging bool     // Env calls Hedge
	done    *waiter  // puts with a known outcome; unlock runs their callbacks
	watches []*Watch // wait for a change
	woken   []*Watch // unlock wakes them

	// unconfirmed is set from the opening of a used log until the replica has caught up with a leader. The
	// disk may have lost its last writes (I29).
	unconfirmed bool
	// recalled has, by follower, the epoch that this replica has requested in order to fetch that follower's records. It
	// requests at most one such epoch for each follower; see spares.
	recalled map[stream.ReplicaID]stream.Epoch

	up upstream // used while following
	// lead is nil unless the replica is comparing or leading. While it is set, the log's end never
	// decreases, and epoch is on the disk and was first adopted by this process (I4, I6).
	lead *leadership
	// dedup has the recent batches of the log. Each append and each cut updates it, on followers
	// too, so it is complete after a failover (I22).
	dedup dedupTable

	saving atomic.Int32 // the share that compression saved in the last read; the next read asks the log for that much less
}

// New returns a replica on a node with the given incarnation. All replicas of a node share the
// memory. The replica does nothing until SetView is called or a leader begins a handshake.
func New(key stream.ReplicaKey, node stream.NodeID, incarnation uint64, log Log, env Env, memory *DedupBudget) *Replica {
	r := &Replica{key: key, node: node, incarnation: incarnation, log: log, env: env, epoch: log.Epoch()}
	r.dedup = dedupTable{memory: memory, from: log.End()}
	r.hw = max(log.HW(), log.Start())
	r.unconfirmed = r.epoch > 0
	// The same process may have closed this replica before. Session numbers must be higher than
	// those of the closed instance.
	r.up.session = uint64(env.Elapsed())
	r.onDurable = r.durable
	if invariants.Enabled {
		r.mu.Verify(newChecker(r).check)
	}
	return r
}

func (r *Replica) Key() stream.ReplicaKey { return r.key }

// unlock releases the lock. Then it wakes watches and calls the callbacks of puts, which must
// not run under the lock.
func (r *Replica) unlock() {
	w, woken := r.done, r.woken
	r.done, r.woken = nil, nil
	r.mu.Unlock()
	for _, w := range woken {
		wait.Wake(w.C)
	}
	for w != nil {
		next := w.next
		w.done(w.err)
		w = next
	}
}

// SetView applies the shard's metadata. It ignores a view that is older than the current view.
func (r *Replica) SetView(v View) {
	r.mu.Lock()
	defer r.unlock()
	if v.Version < r.view.Version {
		return
	}
	if v.Epoch != r.view.Epoch || v.Sealing != r.view.Sealing {
		r.viewAt = r.env.Elapsed()
	}
	r.view = v
	r.wakeWatches()
	switch {
	case v.Leader == r.key.Replica && v.Epoch > r.epoch:
		// A replica may lead only in an epoch that it has never adopted before. In an epoch from
		// before a restart, it may have written other records at the same offsets (I4).
		previous, previousEpoch := r.up, r.epoch
		r.stepDown("a new epoch begins")
		r.role = preparing
		r.up.detach()
		r.adopt(v.Epoch)
		r.deposeLeader(previous, previousEpoch)
	case v.Epoch > r.epoch && (r.lead != nil || r.role == preparing):
		r.stepDown("another replica was elected")
	case r.lead != nil && v.Epoch == r.epoch:
		r.lead.setView(r, v)
		r.compare()
		r.advance()
		r.changeInSync()
	}
}

// adopt makes an epoch durable. The replica must not lead or follow in that epoch any earlier (I6).
func (r *Replica) adopt(epoch stream.Epoch) {
	r.epoch, r.adopting = epoch, true
	err := r.log.Adopt(epoch, func(err error) {
		r.mu.Lock()
		defer r.unlock()
		if r.epoch != epoch || err != nil {
			return // a newer epoch is being adopted, or the log has failed and the process ends
		}
		r.adopting = false
		switch r.role {
		case preparing:
			r.takeOver()
		case following:
			r.env.ResponseReady(r.up.node, r)
		}
	})
	if err != nil { // the log is closed or has failed, so the process ends
		r.role, r.adopting = idle, false
	}
}

// stepDown ends the leadership, if there is one. Puts that are not committed fail with Kind
// NotLeader. The next leader may have their records.
func (r *Replica) stepDown(why string) {
	r.wakeWatches()
	if r.lead != nil {
		r.lead.fail(r, stream.Errorf(stream.NotLeader, "replica.Append", "shard %s: %s", r.key.Shard, why))
		r.lead = nil
	}
	r.role = idle
}

// closed is the epoch of a closed replica. All messages that still arrive have an older
// epoch, and are ignored.
const closed = ^stream.Epoch(0)

// Close ends the replica's work. Later calls do nothing or fail.
func (r *Replica) Close() {
	r.mu.Lock()
	defer r.unlock()
	if r.role == following {
		// The leader must not count this node's answers to pings for this replica any more. If the node
		// reopens the replica and the replica is elected, it does not know which leader to depose (I12).
		r.refuse(r.up.node, r.epoch, r.up.session, stream.Unavailable, "the replica is closed")
	}
	r.stepDown("the replica is closed")
	r.up.detach()
	r.dedup.truncate(0)
	for r.dedup.list.len() > 0 { // refusals at offset 0
		r.dedup.forgetFirst()
	}
	r.epoch = closed
}

// durable is the callback of all appends.
func (r *Replica) durable(err error) {
	if err != nil {
		return // the log has failed, so the process ends (I15)
	}
	r.mu.Lock()
	defer r.unlock()
	switch r.role {
	case leading:
		r.advance()
		if r.lead.next.members != nil { // the change may have waited for this disk
			r.changeInSync()
		}
	case following:
		r.env.ResponseReady(r.up.node, r)
	}
}

// Preparing reports whether the replica was elected and does not lead yet, because its epoch
// is not durable.
func (r *Replica) Preparing() bool {
	r.mu.Lock()
	defer r.unlock()
	return r.role == preparing
}

func (r *Replica) Leading() bool {
	r.mu.Lock()
	defer r.unlock()
	return r.role == leading
}

// Behind reports whether the replica leads and a follower lacks records.
func (r *Replica) Behind() bool {
	r.mu.Lock()
	defer r.unlock()
	return r.lead != nil && slices.ContainsFunc(r.lead.cursors, func(c *cursor) bool { return c.durable < r.log.End() })
}

// stalled returns how long an elected replica has kept puts or readers waiting, or 0.
func (r *Replica) stalled() time.Duration {
	l := r.lead
	isElected := r.view.Leader == r.key.Replica && r.view.Epoch == r.epoch
	switch {
	case !isElected:
		return 0
	case r.role != leading, r.hw < l.epochStart, r.view.Sealing:
		return r.env.Elapsed() - r.viewAt
	case l.first != nil:
		return r.env.Elapsed() - l.first.since
	}
	return 0
}

// Status describes a replica for operators.
type Status struct {
	Epoch         stream.Epoch
	Leading       bool
	Following     bool
	Stranded      bool // see View.Stranded
	Start         stream.Offset
	HighWatermark stream.Offset
	DurableEnd    stream.Offset
	End           stream.Offset
	Followers     []FollowerStatus // empty unless Leading
	Stalled       time.Duration    // see stalled
}

// FollowerStatus describes a follower as its leader sees it.
type FollowerStatus struct {
	Replica    stream.ReplicaID
	Node       stream.NodeID
	Attached   bool // has acknowledged its log since the last handshake began
	CatchingUp bool // see isCatchingUp
	DurableEnd stream.Offset
	// Barred is how much longer the follower may join the in-sync set only if writes need it. The
	// follower was evicted for stalling.
	Barred time.Duration
	// Ahead is how many records only the follower has, if some of them are committed (I29).
	Ahead uint64
}

func (r *Replica) Status() Status {
	r.mu.Lock()
	defer r.unlock()
	s := Status{
		Epoch: r.epoch, Leading: r.role == leading, Following: r.role == following, Stranded: r.view.Stranded,
		Start: r.log.Start(), HighWatermark: r.hw, DurableEnd: r.log.DurableEnd(), End: r.log.End(), Stalled: r.stalled(),
	}
	if r.lead != nil {
		now := r.env.Elapsed()
		for _, c := range r.lead.cursors {
			s.Followers = append(s.Followers, FollowerStatus{
				Replica: c.replica, Node: c.node, Attached: c.acked, CatchingUp: r.isCatchingUp(c, now), DurableEnd: c.durable,
				Barred: max(0, c.barredUntil-now), Ahead: r.ahead(c),
			})
		}
	}
	return s
}
