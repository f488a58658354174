package queues

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"shardstream/broker/consumers/ledger"
	"shardstream/broker/consumers/queues/dispatch"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// This file connects a queue's dispatch.Leader with the cluster. A mark is a shard leader's report of its log's start
// and high watermark. The queue watches the marks of its stream to learn of new and expired records.

// watchAgain is the pause before the node asks another node for its marks again.
const watchAgain = 100 * time.Millisecond

// queue is a ledger.Leader with its lock and its metrics.
type queue struct {
	mu     sync.Mutex // guards leader and unreachable
	leader *dispatch.Leader
	// unreachable has the shard leaders whose watch has failed, and has delivered no marks since.
	unreachable map[string]bool

	service            *Service
	ledgerID, streamID uint64
	records, dead      counters
	measured           measurement

	// Only the methods of ledger.Leader use the fields below.
	settings *pb.Queue
	shards   []*pb.Shard
	watches  ledger.Tasks[string] // by node
}

func (q *queue) with(f func(*dispatch.Leader)) {
	q.mu.Lock()
	defer q.mu.Unlock()
	f(q.leader)
}

func (s *Service) newQueue(ctx context.Context, c ledger.Config) *queue {
	settings := c.Ledger.Queue
	q := &queue{
		service: s, ledgerID: c.Ledger.Id, streamID: settings.StreamId, unreachable: make(map[string]bool),
		settings: settings, shards: c.State.Shards(settings.StreamId), watches: ledger.NewTasks[string](ctx),
	}
	q.measured.turn = make(chan struct{}, 1)
	q.leader = dispatch.New(dispatch.Config{
		Log: c.Log, Epoch: c.Epoch, Queue: settings, Shards: q.shards,
		FirstGrant: rand.Uint64() >> 1, Limits: dispatch.DefaultLimits, Held: &s.held, Wake: c.Wake,
	})
	q.leader.SetStopped(metadata.ConsumersStopped(c.State.Stream(q.streamID)))
	s.watchLeaders(q)
	return q
}

func (q *queue) SetMetadata(state *metadata.State) {
	q.with(func(l *dispatch.Leader) { l.SetStopped(metadata.ConsumersStopped(state.Stream(q.streamID))) })
	settings, shards := state.Stream(q.ledgerID).Queue, state.Shards(q.streamID)
	if settings != q.settings || !slices.Equal(shards, q.shards) {
		q.settings, q.shards = settings, shards
		q.with(func(l *dispatch.Leader) { l.SetMetadata(settings, shards) })
		q.service.watchLeaders(q)
	}
}

func (q *queue) Step() (pause time.Duration, err error) {
	clock := q.service.control.Clock
	q.with(func(l *dispatch.Leader) { pause, err = l.Step(clock.Since(), clock.ArrivalMs()) })
	return pause, err
}

func (q *queue) Close() {
	q.with(func(l *dispatch.Leader) { l.Close(ledger.ErrNotLeader) })
	q.watches.Close()
}

// watchLeaders watches the marks of exactly the nodes that lead one of the shards.
func (s *Service) watchLeaders(q *queue) {
	leads := make(map[string]bool)
	for _, shard := range q.shards {
		if node := metadata.LeaderNode(shard); node != "" && !leads[node] {
			leads[node] = true
			q.watches.Start(node, func(ctx context.Context) { s.keepWatching(ctx, q, node) })
		}
	}
	q.watches.Keep(leads)
}

// keepWatching passes a node's marks to the queue until ctx ends, and tracks whether they are current.
func (s *Service) keepWatching(ctx context.Context, q *queue, node string) {
	defer q.with(func(*dispatch.Leader) { delete(q.unreachable, node) })
	setMarks := func(e *pb.MarksEvent) error {
		q.with(func(l *dispatch.Leader) {
			delete(q.unreachable, node)
			for _, m := range e.Marks {
				l.SetWatermark(m)
			}
		})
		return nil
	}
	for pause := time.Duration(0); wait.For(ctx, pause) == nil; pause = watchAgain {
		err := s.watch(ctx, node, q.streamID, setMarks)
		q.with(func(*dispatch.Leader) { q.unreachable[node] = true })
		s.logger.Debug("a node no longer sends the marks for a queue", "node", node, "stream", q.streamID, "error", err)
	}
}

// watch passes a node's marks of a stream to set, until ctx ends or the connection breaks.
func (s *Service) watch(ctx context.Context, node string, streamID uint64, set func(*pb.MarksEvent) error) error {
	if node == s.control.Node {
		return s.host.WatchMarks(ctx, streamID, set)
	}
	conn, err := s.routes.To(ctx, node)
	if err != nil {
		return err
	}
	events, err := pb.NewReplicationClient(conn).Marks(ctx, &pb.MarksRequest{ClusterId: s.control.ClusterID(), Node: node, StreamId: streamID})
	for err == nil {
		var e *pb.MarksEvent
		if e, err = events.Recv(); err == nil {
			err = set(e)
		}
	}
	return err
}
