package ledger

import (
	"context"
	"log/slog"
	"maps"
	"sync"
	"time"

	"shardstream/broker/membership/link"
	"shardstream/broker/replication/shards"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const (
	// afterRefusal is the pause before the node tries again to lead a ledger that is not open yet, or whose disk is busy.
	afterRefusal = 100 * time.Millisecond
	// afterFailure is the pause after an unexpected error, because each attempt replays the ledger.
	afterFailure = 5 * time.Second
)

var ErrNotLeader = stream.Errorf(stream.NotLeader, "ledgerlog", "this node does not lead the ledger now")

// Leader serves one ledger in one epoch. A single goroutine calls these methods.
type Leader interface {
	// SetMetadata passes the metadata after a change of the ledger or of its queue's stream. The ledger
	// still has the Leader's epoch.
	SetMetadata(*metadata.State)
	// Step runs again after the pause, or after Config.Wake. An error ends the Leader.
	Step() (pause time.Duration, err error)
	// Close fails all current and future calls.
	Close()
}

// Config is what a new Leader starts with.
type Config struct {
	State  *metadata.State
	Ledger *pb.Stream
	Log    Log
	Epoch  stream.Epoch
	Wake   func()
}

// Leaders runs a Leader for each ledger of one kind that this node leads.
type Leaders[L Leader] struct {
	Host    *shards.Host
	Control *link.Control
	Logger  *slog.Logger
	Serves  func(*pb.Stream) bool // reports whether a stream is a ledger of this kind
	New     func(context.Context, Config) L

	// diskFull has the error of each ledger that pauses because the disk is full, by its id.
	diskFull sync.Map
	mu       sync.RWMutex // guards current
	current  map[uint64]L // by the ledger's id
}

// Run leads the ledgers that the metadata assigns to this node, until ctx ends.
func (s *Leaders[L]) Run(ctx context.Context) {
	leading := NewTasks[uint64](ctx)
	defer leading.Close()
	var seen *metadata.State
	for {
		state, changed := s.Control.Meta.Watch()
		for _, e := range metadata.Diff(seen, state) {
			for _, shard := range e.Shards {
				if id := shard.StreamId; s.Serves(state.Stream(id)) && metadata.LeaderNode(shard) == s.Control.Node {
					leading.Start(id, func(ctx context.Context) { s.lead(ctx, id) })
				} else {
					leading.stop(id)
				}
			}
			for _, id := range e.RemovedStreams {
				leading.stop(id)
			}
		}
		seen = state
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
	}
}

// lead serves a ledger until ctx ends.
func (s *Leaders[L]) lead(ctx context.Context, id uint64) {
	defer s.diskFull.Delete(id)
	var again poll
	for pause := time.Duration(0); wait.For(ctx, pause) == nil; {
		s.diskFull.Delete(id)
		switch err := s.leadEpoch(ctx, id); stream.KindOf(err) {
		case stream.NotLeader, stream.NotFound, stream.Offline:
			pause = again.next() // the host learns of a leadership a moment after the metadata
		case stream.Unavailable, stream.Throttled:
			pause = afterRefusal
		case stream.DiskFull:
			s.diskFull.Store(id, err)
			pause = afterFailure
		default:
			pause = afterFailure
			ledger := s.Control.Meta.State().Stream(id)
			s.Logger.Warn("can't serve a ledger; will retry", "ledger", ledger.GetName(), "queue", ledger.GetQueue().GetName(), "error", err)
		}
	}
}

// leadEpoch serves a ledger in its current epoch. It always returns an error. It subscribes to the changes of the ledger, and of
// a queue's stream, before it reads the metadata for the Leader, so that it misses none. If the queue has another stream by then,
// it returns ErrNotLeader, and the caller starts again.
func (s *Leaders[L]) leadEpoch(ctx context.Context, id uint64) error {
	changed := make(chan struct{}, 1)
	defer s.Host.Notify(id, changed)()
	q := s.Control.Meta.State().Stream(id).GetQueue()
	if q != nil {
		defer s.Host.Notify(q.StreamId, changed)()
	}
	state := s.Control.Meta.State()
	log, err := s.Host.Leader(stream.ShardID{Stream: stream.StreamID(id)})
	if err != nil || state.Stream(id) == nil || state.Stream(id).GetQueue().GetStreamId() != q.GetStreamId() {
		return ErrNotLeader
	}
	epoch, woken := state.Shard(id, 0).GetEpoch(), make(chan struct{}, 1)
	leader := s.New(ctx, Config{State: state, Ledger: state.Stream(id), Log: log, Epoch: stream.Epoch(epoch), Wake: func() {
		wait.Wake(woken)
	}})
	defer s.publish(id, leader)()
	defer leader.Close()

	timer := time.NewTimer(0)
	defer timer.Stop()
	for err == nil {
		select {
		case <-ctx.Done():
			return ErrNotLeader
		case <-woken:
		case <-timer.C:
		case <-changed:
			state = s.Control.Meta.State()
			if state.Shard(id, 0).GetEpoch() != epoch {
				return ErrNotLeader
			}
			leader.SetMetadata(state)
		}
		var pause time.Duration
		pause, err = leader.Step()
		timer.Reset(pause)
	}
	return err
}

// publish lets calls find a leader, until the returned function runs.
func (s *Leaders[L]) publish(id uint64, leader L) (end func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current == nil {
		s.current = make(map[uint64]L)
	}
	s.current[id] = leader
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.current, id)
	}
}

// Find returns the leader of a ledger. Kinds: NotFound, NotLeader, Offline, DiskFull.
func (s *Leaders[L]) Find(id uint64) (L, error) {
	s.mu.RLock()
	leader, found := s.current[id]
	s.mu.RUnlock()
	if found {
		return leader, nil
	}
	if _, err := s.Host.Leader(stream.ShardID{Stream: stream.StreamID(id)}); err != nil {
		return leader, err
	}
	if err, full := s.diskFull.Load(id); full {
		return leader, err.(error)
	}
	return leader, ErrNotLeader
}

// All returns the current leaders by the ids of their ledgers.
func (s *Leaders[L]) All() map[uint64]L {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return maps.Clone(s.current)
}
