package shards

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"shardstream/broker/membership/link"
	"shardstream/broker/replication/gray"
	"shardstream/broker/replication/replica"
	"shardstream/broker/storage/diskhealth"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// inSyncTimeout limits each proposal that proposeOne sends. Failed proposals are repeated.
const inSyncTimeout = 2 * time.Second

// env implements replica.Env for the replicas of this node.
type env struct {
	// Set once.
	node          stream.NodeID
	incarnation   uint64
	clock         *link.Clock
	control       *link.Control
	peers         *peers
	gray          *gray.Detector
	slow          gray.Judge
	diskLoad      *diskhealth.Load
	logger        *slog.Logger
	ticks, hedges *rounds
	wakeChanges   chan struct{} // capacity 1; has a value if there is something to propose

	mu      sync.Mutex
	changes map[*replica.Replica]*pb.InSyncChange
	seals   map[*replica.Replica]*pb.Seal
	alarms  map[stream.NodeID]alarm // by suspect
	// suspect and created hold the damaged and the newly created replicas that this node must still
	// report, by replica id.
	suspect, created map[uint64]*pb.ReplicaRef
}

var _ replica.Env = (*env)(nil)

func newEnv(node stream.NodeID, incarnation uint64, c *link.Clock, ctl *link.Control, logger *slog.Logger) *env {
	return &env{
		node: node, incarnation: incarnation, clock: c, control: ctl, logger: logger,
		gray: gray.New(), diskLoad: new(diskhealth.Load),
		ticks:       newRounds(replica.TickEvery, (*replica.Replica).Tick),
		hedges:      newRounds(replica.HedgeEvery, (*replica.Replica).Hedge),
		wakeChanges: make(chan struct{}, 1), alarms: make(map[stream.NodeID]alarm),
		changes: make(map[*replica.Replica]*pb.InSyncChange), seals: make(map[*replica.Replica]*pb.Seal),
		suspect: make(map[uint64]*pb.ReplicaRef), created: make(map[uint64]*pb.ReplicaRef),
	}
}

func (e *env) Now() int64 { return e.clock.ArrivalMs() }
func (e *env) Recent() int64 {
	state := e.control.Meta.State()
	return metadata.SubtractUptime(state.Cluster(), e.clock.ClusterMsBy(link.TimeOf(state)), stream.RepeatWindow)
}

func (e *env) Elapsed() time.Duration { return e.clock.Since() }

func (e *env) PushReady(to stream.NodeID, lane replica.Lane, r *replica.Replica) {
	e.peers.peer(to).pushes[lane].add(r)
}

func (e *env) WatermarkReady(to stream.NodeID, lane replica.Lane, r *replica.Replica) {
	e.peers.peer(to).marks[lane].add(r)
}

func (e *env) Deferred(to stream.NodeID, bytes int, isNear bool) {
	e.peers.peer(to).deferred.Add(int64(bytes))
	if isNear {
		e.peers.host.records.IO().ReserveRepairShare()
	}
}

func (e *env) ResponseReady(to stream.NodeID, r *replica.Replica) { e.peers.peer(to).answers.add(r) }

func (e *env) Waited(node stream.NodeID, w replica.Wait) {
	if !gray.IsShort(w) {
		e.gray.Follower(node).Waited(w)
	}
}

func (e *env) Tolerance() time.Duration { return e.diskLoad.Tolerance() }

func (e *env) IsSlow(node stream.NodeID) bool { return e.slow.IsSlow(node) }

// Slow returns the judge whose verdicts this node's leaders follow. The caller runs it.
func (h *Host) Slow() *gray.Judge { return &h.env.slow }

// Gray returns the detector that gets the waits of this node's leaders. The caller runs it.
func (h *Host) Gray() *gray.Detector { return h.env.gray }

func (e *env) NeedTick(r *replica.Replica)  { e.ticks.add(r) }
func (e *env) NeedHedge(r *replica.Replica) { e.hedges.add(r) }

func (e *env) ProposeInSync(r *replica.Replica, c *pb.InSyncChange) {
	e.mu.Lock()
	e.changes[r] = c
	e.mu.Unlock()
	wait.Wake(e.wakeChanges)
}

// ProposeSeal queues the final offset of a closing shard.
func (e *env) ProposeSeal(r *replica.Replica, epoch stream.Epoch, version uint64, final stream.Offset, lastArrival int64) {
	e.mu.Lock()
	e.seals[r] = &pb.Seal{
		StreamId: uint64(r.Key().Shard.Stream), Shard: r.Key().Shard.Number,
		Epoch: uint32(epoch), Version: version, FinalOffset: uint64(final), LastArrivalMs: lastArrival,
	}
	e.mu.Unlock()
	wait.Wake(e.wakeChanges)
}

// reportReplicas queues reports to the metadata about damaged replicas, and about new
// replicas that are on the disk now.
func (e *env) reportReplicas(suspect, created []*pb.ReplicaRef) {
	if len(suspect)+len(created) == 0 {
		return
	}
	e.mu.Lock()
	for _, r := range suspect {
		e.suspect[r.ReplicaId] = r
	}
	for _, r := range created {
		e.created[r.ReplicaId] = r
	}
	e.mu.Unlock()
	wait.Wake(e.wakeChanges)
}

// propose sends queued changes of in-sync sets, final offsets of closing shards and reports
// about replicas to the raft leader, until ctx ends. Each kind is one command. Leaders
// learn the outcome from the metadata.
func (e *env) propose(ctx context.Context) {
	again := time.NewTimer(time.Hour)
	defer again.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-e.wakeChanges:
		case <-again.C:
		}
		if !e.proposeReplicas(ctx) {
			again.Reset(retryDelay)
		}
		e.mu.Lock()
		c := &pb.AlterInSync{NodeId: string(e.node), Incarnation: e.incarnation, Changes: slices.Collect(maps.Values(e.changes))}
		clear(e.changes)
		s := &pb.SealShards{NodeId: string(e.node), Incarnation: e.incarnation, Seals: slices.Collect(maps.Values(e.seals))}
		clear(e.seals)
		e.mu.Unlock()
		if len(c.Changes) > 0 {
			e.proposeOne(ctx, &pb.Command{Op: &pb.Command_AlterInSync{AlterInSync: c}}, "in-sync sets could not be changed yet; will retry", len(c.Changes))
		}
		if len(s.Seals) > 0 {
			e.proposeOne(ctx, &pb.Command{Op: &pb.Command_SealShards{SealShards: s}}, "shards could not be closed yet; will retry", len(s.Seals))
		}
	}
}

// proposeReplicas sends the queued reports about replicas. It returns false if it must be
// called again.
func (e *env) proposeReplicas(ctx context.Context) bool {
	e.mu.Lock()
	suspect, created := slices.Collect(maps.Values(e.suspect)), slices.Collect(maps.Values(e.created))
	e.mu.Unlock()
	if len(suspect) > 0 && !e.proposeOne(ctx, &pb.Command{Op: &pb.Command_MarkSuspect{MarkSuspect: &pb.MarkSuspect{
		NodeId: string(e.node), Incarnation: e.incarnation, Replicas: suspect,
	}}}, "corrupt replicas could not be reported yet; will retry", len(suspect)) {
		return false
	}
	e.removeReported(e.suspect, suspect)
	if len(created) > 0 && !e.proposeOne(ctx, &pb.Command{Op: &pb.Command_ReplicasCreated{ReplicasCreated: &pb.ReplicasCreated{
		NodeId: string(e.node), Incarnation: e.incarnation, Replicas: created,
	}}}, "new replicas could not be reported yet; will retry", len(created)) {
		return false
	}
	e.removeReported(e.created, created)
	return true
}

// removeReported removes reports that the raft leader has answered.
func (e *env) removeReported(waiting map[uint64]*pb.ReplicaRef, done []*pb.ReplicaRef) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, r := range done {
		if waiting[r.ReplicaId] == r { // otherwise there is a newer report
			delete(waiting, r.ReplicaId)
		}
	}
}

// proposeOne sends a command. It returns false if the call fails, and true even if the metadata
// refuses the command.
func (e *env) proposeOne(ctx context.Context, c *pb.Command, failed string, shards int) bool {
	proposing, cancel := context.WithTimeout(ctx, inSyncTimeout)
	defer cancel()
	_, err := e.control.Propose(proposing, c)
	if err != nil && ctx.Err() == nil {
		e.logger.Warn(failed, "shards", shards, "error", err)
	}
	return err == nil
}
