package queues

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"shardstream/broker/ledger"
	"shardstream/broker/link"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const (
	// leadAgain is the pause before the node tries again to lead a queue. The host learns of a
	// leadership a moment after the metadata.
	leadAgain = 5 * time.Millisecond
	// afterRefusal replaces leadAgain if the ledger is not open yet, or the disk is busy.
	afterRefusal = 100 * time.Millisecond
	// afterFailure replaces leadAgain after an unexpected error, because each attempt replays the ledger.
	afterFailure = 5 * time.Second
	// watchAgain is the pause before the node asks another node for its marks again.
	watchAgain = 100 * time.Millisecond
)

// queue is a ledger.Leader with its lock and its metrics.
type queue struct {
	mu     sync.Mutex // guards leader
	leader *ledger.Leader

	streamID      uint64
	records, dead counters
	measured      measurement
}

func (q *queue) with(f func(*ledger.Leader)) {
	q.mu.Lock()
	defer q.mu.Unlock()
	f(q.leader)
}

// lead serves a queue until ctx ends.
func (s *Service) lead(ctx context.Context, ledgerID uint64) {
	defer s.diskFull.Delete(ledgerID)
	for pause := time.Duration(0); link.Pause(ctx, pause); {
		s.diskFull.Delete(ledgerID)
		switch err := s.leadEpoch(ctx, ledgerID); stream.KindOf(err) {
		case stream.NotLeader, stream.NotFound, stream.Offline:
			pause = leadAgain
		case stream.Unavailable, stream.Throttled:
			pause = afterRefusal
		case stream.DiskFull:
			s.diskFull.Store(ledgerID, err)
			pause = afterFailure
		default:
			pause = afterFailure
			s.logger.Warn("can't serve a queue; will retry", "queue", s.control.Meta.State().Stream(ledgerID).GetQueue().GetName(), "error", err)
		}
	}
}

// leadEpoch serves a queue in the current epoch of its ledger. It always returns an error.
func (s *Service) leadEpoch(ctx context.Context, ledgerID uint64) error {
	state, changed := s.control.Meta.Watch()
	settings, epoch := state.Stream(ledgerID).GetQueue(), state.Shard(ledgerID, 0).GetEpoch()
	log, err := s.host.Leader(stream.ShardID{Stream: stream.StreamID(ledgerID)})
	if err != nil || settings == nil {
		return errNotLeader
	}
	shards, woken := state.Shards(settings.StreamId), make(chan struct{}, 1)
	q := &queue{leader: ledger.New(ledger.Config{
		Log: log, Epoch: stream.Epoch(epoch), Queue: settings, Shards: shards,
		FirstGrant: rand.Uint64() >> 1, Limits: ledger.DefaultLimits, Held: &s.held,
		Wake: func() {
			select {
			case woken <- struct{}{}:
			default:
			}
		},
	})}
	q.streamID, q.measured.turn = settings.StreamId, make(chan struct{}, 1)
	watches := newTasks[string](ctx)
	defer watches.close()
	s.watchLeaders(watches, q, shards)
	defer s.publish(ledgerID, q)()

	clock, timer := s.control.Clock, time.NewTimer(0)
	defer timer.Stop()
	for err == nil {
		select {
		case <-ctx.Done():
			return errNotLeader
		case <-woken:
		case <-timer.C:
		case <-changed:
			state, changed = s.control.Meta.Watch()
			if state.Shard(ledgerID, 0).GetEpoch() != epoch {
				return errNotLeader
			}
			if now := state.Stream(ledgerID).Queue; now != settings || !slices.Equal(state.Shards(now.StreamId), shards) {
				settings, shards = now, state.Shards(now.StreamId)
				q.with(func(l *ledger.Leader) { l.SetMetadata(settings, shards) })
				s.watchLeaders(watches, q, shards)
			}
		}
		var pause time.Duration
		q.with(func(l *ledger.Leader) { pause, err = l.Step(clock.Since(), clock.ArrivalMs()) })
		timer.Reset(pause)
	}
	return err
}

// publish lets calls find a queue. The returned function removes the queue, and fails the running calls.
func (s *Service) publish(ledgerID uint64, q *queue) (end func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.queues[ledgerID] = q
	return func() {
		q.with(func(l *ledger.Leader) { l.Close(errNotLeader) })
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.queues, ledgerID)
	}
}

// watchLeaders watches the marks of exactly the nodes that lead one of the shards.
func (s *Service) watchLeaders(watches tasks[string], q *queue, shards []*pb.Shard) {
	leads := make(map[string]bool)
	for _, shard := range shards {
		if node := metadata.LeaderNode(shard); node != "" && !leads[node] {
			leads[node] = true
			watches.start(node, func(ctx context.Context) {
				for pause := time.Duration(0); link.Pause(ctx, pause); pause = watchAgain {
					err := s.watch(ctx, node, shard.StreamId, q.setMarks)
					s.logger.Debug("a node no longer sends the marks for a queue", "node", node, "stream", shard.StreamId, "error", err)
				}
			})
		}
	}
	for node := range watches.stops {
		if !leads[node] {
			watches.stop(node)
		}
	}
}

// watch passes a node's marks of a stream to set, until ctx ends or the connection breaks.
func (s *Service) watch(ctx context.Context, node string, streamID uint64, set func(*pb.MarksEvent) error) error {
	if node == s.control.Node {
		return s.host.WatchMarks(ctx, streamID, set)
	}
	conn, err := s.control.Conns.To(ctx, node, s.control.Address(node))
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

func (q *queue) setMarks(e *pb.MarksEvent) error {
	q.with(func(l *ledger.Leader) {
		for _, m := range e.Marks {
			l.SetMark(m)
		}
	})
	return nil
}
