// Package sim runs the real leader, follower and election code of a small cluster in one goroutine.
// A seed controls the simulated network, disks and clock. After every step, the simulation checks
// the replication invariants of ARCHITECTURE.md. The real metadata state machine runs on an ideal
// raft log, and each node sees its changes late. A run can include a queue, whose real leader then
// serves simulated gateways and workers (queue.go).
//
// The simulation does not test raft, gRPC or the record log's files.
package sim

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"shardstream/broker/replication/replica"
	"shardstream/internal/invariants"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Options sets the size of a run.
type Options struct {
	Nodes, Shards, Steps int
	Crashes, Losses      int           // limits on crashes and lost disks
	Reshards             int           // limit on splits and merges
	Queue                *QueueOptions // nil for a run without a queue
	// Two starts the brokers with --acknowledge two, and adds moves that change the setting.
	Two bool
	// Slow adds a move that declares any node slow or saturated, or well again.
	Slow  bool
	Trace bool
}

// violation is the panic value for a broken invariant.
type violation struct{ text string }

// world is a simulated cluster.
type world struct {
	Options
	rng   *rand.Rand
	step  int
	trace []string
	clock time.Duration
	lag   time.Duration // delay of all messages in settle
	// catchUpBusy makes settle hold back the catch-up lane, as the batches of other shards do.
	catchUpBusy bool
	// alarms counts the alarms about each node once a disk has lost writes. While it is nil, an alarm is a violation.
	alarms map[stream.NodeID]int
	slow   map[stream.NodeID]bool
	// tolerance has the nodes that take their disks for saturated.
	tolerance map[stream.NodeID]time.Duration

	states    []*metadata.State // the metadata after each command, oldest first
	proposals []*pb.Command     // commands that raft has not committed yet
	nodes     []*node
	wires     map[[2]int]*wire
	streamID  uint64
	ledger    stream.ShardID // zero without a queue
	crashes   int
	losses    int
	values    uint64
	ids       uint64
	requests  []*request
	changes   int // number of AlterInSync and SealShards commands

	// These fields hold the history that the checks need.
	committed map[stream.ShardID]map[stream.Offset]string // all records ever seen as committed
	shownAt   map[stream.ShardID]map[stream.Offset]int    // event at which each record was first seen as committed
	events    int
	low       map[stream.ShardID]stream.Offset            // retention has trimmed the records below this offset
	payloads  map[at]string                               // the record at each epoch and offset (I4)
	placed    map[stream.ShardID]map[string]stream.Offset // offset of each committed record (I22)

	Counts Counts
}

// Counts holds the numbers of events in a run. Tests use it to detect runs that
// exercise nothing.
type Counts struct {
	Acked, Repeats, Elections, InSyncChanges, Crashes, Losses, Breaks, Reshards int
	// These events occur only with Options.Two.
	Fetches, SpareChanges int
	// These events occur only with a queue.
	Recoveries, QueueLeaders, Compactions, Deliveries, DeadLetters int
}

type at struct {
	shard  stream.ShardID
	epoch  stream.Epoch
	offset stream.Offset
}

// wire holds the messages in flight from one node to another, including late
// messages of earlier connections.
type wire struct {
	up     bool
	broken bool // settle does not reconnect this wire
	copies bool // settle also adds each message to late
	frames []delivery
	late   []delivery
	// openedAt and lostAt are the event numbers of the last connect and the last
	// lost message.
	openedAt, lostAt int
}

type delivery func()

func (w *world) logf(format string, args ...any) {
	if w.Trace {
		w.trace = append(w.trace, fmt.Sprintf("%5d  ", w.step)+fmt.Sprintf(format, args...))
	}
}

func (w *world) fail(format string, args ...any) {
	panic(violation{fmt.Sprintf("step %d: ", w.step) + fmt.Sprintf(format, args...)})
}

// event returns the next value of a logical clock.
func (w *world) event() int {
	w.events++
	return w.events
}

func (w *world) chance(percent int) bool { return w.rng.IntN(100) < percent }

func (w *world) state() *metadata.State { return w.states[len(w.states)-1] }

// shards returns the stream's shards, and the ledger's shard if there is a queue.
func (w *world) shards(st *metadata.State) []*pb.Shard {
	return append(slices.Clip(st.Shards(w.streamID)), st.Shards(uint64(w.ledger.Stream))...)
}

func nodeID(i int) stream.NodeID { return stream.NodeID(fmt.Sprintf("n%d", i)) }

func (w *world) nodeOf(id stream.NodeID) *node {
	for _, n := range w.nodes {
		if n.id == id {
			return n
		}
	}
	return nil
}

// commit applies a command to the metadata.
func (w *world) commit(c *pb.Command) *pb.CommandResult {
	c.TimeMs = w.nowMs()
	data, err := proto.Marshal(c) // copy the command, as raft does
	if err != nil {
		w.fail("%v", err)
	}
	decoded, err := metadata.DecodeCommand(data)
	if err != nil {
		w.fail("%v", err)
	}
	if c.GetAlterInSync() != nil || c.GetSealShards() != nil {
		w.changes++
	}
	before := w.state()
	after, result := before.Apply(uint64(len(w.states)), decoded)
	w.states = append(w.states, after)
	w.logf("raft %d: %v -> %v %s", len(w.states)-1, c.Op, result.Error, result.Detail)
	w.checkMetadata(before, after)
	return result
}

func (w *world) nowMs() int64 { return 1_700_000_000_000 + w.clock.Milliseconds() }

func newWorld(seed uint64, o Options) *world {
	w := &world{
		Options: o, rng: rand.New(rand.NewPCG(seed, 7)),
		wires:     make(map[[2]int]*wire),
		committed: make(map[stream.ShardID]map[stream.Offset]string),
		shownAt:   make(map[stream.ShardID]map[stream.Offset]int),
		low:       make(map[stream.ShardID]stream.Offset),
		payloads:  make(map[at]string),
		placed:    make(map[stream.ShardID]map[string]stream.Offset),
		states:    []*metadata.State{metadata.NewState()},
	}
	w.commit(&pb.Command{Op: &pb.Command_InitCluster{InitCluster: &pb.InitCluster{
		ClusterId: "sim", TokenKey: make([]byte, 32), AccountId: "000000000000", Limits: &pb.Limits{Shards: 100, OnDemandStreams: 10},
	}}})
	for i := range o.Nodes {
		n := &node{w: w, index: i, id: nodeID(i), disk: newDisk(i), two: o.Two}
		w.nodes = append(w.nodes, n)
		for j := range o.Nodes {
			w.wires[[2]int{i, j}] = &wire{}
		}
	}
	for _, n := range w.nodes {
		n.start()
		n.register()
	}
	w.streamID = w.createStream("s", o.Shards)
	w.activate(w.streamID)
	return w
}

func (w *world) createStream(name string, shards int) (id uint64) {
	c := &pb.CreateStream{Name: name, ShardCount: uint32(shards), Mode: pb.StreamMode_STREAM_MODE_PROVISIONED}
	for i := range shards {
		nodes := &pb.ReplicaNodes{}
		for j := range 3 {
			nodes.NodeIds = append(nodes.NodeIds, string(nodeID((i+j)%w.Nodes)))
		}
		c.Placement = append(c.Placement, nodes)
	}
	return w.commit(&pb.Command{Op: &pb.Command_CreateStream{CreateStream: c}}).StreamId
}

// activate creates the replicas of a new stream.
func (w *world) activate(id uint64) {
	for _, n := range w.nodes {
		n.learn(len(w.states) - 1)
		n.disk.sync(len(n.disk.journal))
		n.report()
	}
	for len(w.proposals) > 0 {
		w.propose(0)
	}
	if r := w.commit(&pb.Command{Op: &pb.Command_ActivateStream{ActivateStream: &pb.ActivateStream{StreamId: id}}}); r.Error != 0 {
		w.fail("can't activate: %s", r.Detail)
	}
}

// propose removes the i-th pending proposal and commits it.
func (w *world) propose(i int) {
	c := w.proposals[i]
	w.proposals = slices.Delete(w.proposals, i, i+1)
	w.commit(c)
}

// violationOf returns the text of a panic that reports a violation, and continues any other panic.
func violationOf(p any) string {
	if v, ok := p.(violation); ok {
		return v.text
	}
	if err, ok := p.(error); ok && errors.Is(err, invariants.ErrViolated) {
		return err.Error()
	}
	panic(p)
}

// Run runs the schedule of one seed. wrong describes the first violation, and is
// empty if there is none.
func Run(seed uint64, o Options) (counts Counts, wrong string, trace string) {
	var w *world
	defer func() {
		if p := recover(); p != nil {
			wrong = violationOf(p)
		}
		if w != nil {
			counts, trace = w.Counts, strings.Join(w.trace, "\n")
		}
	}()
	w = newWorld(seed, o)
	if o.Queue != nil {
		newQueue(w).run()
		return
	}
	w.play(w.moves(), w.check)
	w.heal()
	return
}

// play makes random moves, and calls check after each.
func (w *world) play(moves []move, check func()) {
	total := 0
	for i := range moves {
		// Vary the weights, so that each run stresses different moves.
		moves[i].weight = 1 + moves[i].weight*[]int{1, 4, 10, 30}[w.rng.IntN(4)]
		total += moves[i].weight
	}
	for w.step = 0; w.step < w.Steps; w.step++ {
		pick := w.rng.IntN(total)
		for _, m := range moves {
			if pick -= m.weight; pick < 0 {
				m.do()
				break
			}
		}
		check()
	}
}

// env implements replica.Env for one process of a node. It drops the messages
// and proposals of a process that has crashed.
type env struct {
	n    *node
	life int
}

func (e env) alive() bool { return e.n.up && e.n.life == e.life }

func (e env) Now() int64             { return e.n.w.nowMs() }
func (e env) Recent() int64          { return e.Now() - stream.RepeatWindow.Milliseconds() }
func (e env) Elapsed() time.Duration { return e.n.w.clock }

func (e env) PushReady(to stream.NodeID, lane replica.Lane, r *replica.Replica) {
	if e.alive() {
		e.n.pushes[push{to, lane, r.Key()}] = true
	}
}

func (e env) WatermarkReady(to stream.NodeID, lane replica.Lane, r *replica.Replica) {
	e.PushReady(to, lane, r)
}

func (e env) Deferred(stream.NodeID, int, bool) {}

func (e env) ResponseReady(to stream.NodeID, r *replica.Replica) {
	if e.alive() {
		e.n.answers[push{to, 0, r.Key()}] = true
	}
}

func (e env) ProposeInSync(r *replica.Replica, c *pb.InSyncChange) {
	if e.alive() {
		w := e.n.w
		w.logf("%s proposes in-sync %v (added %d, spare %d) for %s at version %d", e.n.id, c.InSync, c.Added, c.Spare, r.Key(), c.Version)
		w.proposals = append(w.proposals, &pb.Command{Op: &pb.Command_AlterInSync{AlterInSync: &pb.AlterInSync{
			NodeId: string(e.n.id), Incarnation: e.n.incarnation, Changes: []*pb.InSyncChange{proto.Clone(c).(*pb.InSyncChange)},
		}}})
	}
}

func (e env) ProposeSeal(r *replica.Replica, epoch stream.Epoch, version uint64, final stream.Offset, lastArrival int64) {
	if e.alive() {
		e.n.w.logf("%s proposes the end of %s at %d", e.n.id, r.Key(), final)
		e.n.w.proposals = append(e.n.w.proposals, &pb.Command{Op: &pb.Command_SealShards{SealShards: &pb.SealShards{
			NodeId: string(e.n.id), Incarnation: e.n.incarnation, Seals: []*pb.Seal{{
				StreamId: uint64(r.Key().Shard.Stream), Shard: r.Key().Shard.Number, Epoch: uint32(epoch), Version: version, FinalOffset: uint64(final), LastArrivalMs: lastArrival,
			}},
		}}})
	}
}

func (e env) NeedTick(r *replica.Replica) {
	if e.alive() {
		e.n.ticking[r.Key()] = true
	}
}

// NeedHedge does nothing, because WatermarkReady sends late batches at any time.
func (e env) NeedHedge(*replica.Replica) {}

func (e env) Waited(stream.NodeID, replica.Wait) {}

func (e env) Tolerance() time.Duration { return e.n.w.tolerance[e.n.id] }

func (e env) IsSlow(node stream.NodeID) bool { return e.n.w.slow[node] }

func (e env) Dropped(stream.ReplicaKey, stream.Offset, stream.Offset, int64) {}

func (e env) Alarm(r *replica.Replica, suspect stream.NodeID, what string) {
	if e.n.w.alarms == nil {
		e.n.w.fail("alarm at %s of broker %s: %s", r.Key(), suspect, what)
	}
	e.n.w.alarms[suspect]++
}

func (c *Counts) add(o Counts) {
	c.Acked += o.Acked
	c.Repeats += o.Repeats
	c.Elections += o.Elections
	c.InSyncChanges += o.InSyncChanges
	c.Crashes += o.Crashes
	c.Losses += o.Losses
	c.Breaks += o.Breaks
	c.Reshards += o.Reshards
	c.Fetches += o.Fetches
	c.SpareChanges += o.SpareChanges
	c.Recoveries += o.Recoveries
	c.QueueLeaders += o.QueueLeaders
	c.Compactions += o.Compactions
	c.Deliveries += o.Deliveries
	c.DeadLetters += o.DeadLetters
}
