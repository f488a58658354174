package raftfsm

import (
	"cmp"
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// fsm applies raft's log to the metadata. Raft calls its methods from one goroutine.
type fsm struct {
	state *latest[*metadata.State]
	// seen is the last log index that state reflects. Unlike the state's own
	// index, it also advances for entries that are not commands.
	seen *latest[uint64]
	// samples has the newest samples, the oldest first.
	samples  *latest[[]*Sample]
	digester metadata.Digester
	removed  bool  // the current batch has removed a stream
	broken   error // set by an undecodable command; stops all later entries
	fatal    func(error)
	limit    int           // bytes of entries between two snapshots
	bytes    int           // bytes applied since the last signal on large
	large    chan struct{} // wakes compactLoop when bytes reaches limit

	// The remaining fields decide when to request an erasure of the texts of deleted channels; see erase.go.
	//
	// channels has the ids of the channels that have existed since the last request for an erasure.
	channels map[string]bool
	// isHistoryUnknown means that the state has come from a snapshot since that request, so that channels may be incomplete.
	isHistoryUnknown bool
	purged           chan struct{} // wakes eraseLoop when a stream is gone whose channels may have left texts
	started          atomic.Bool   // raft has restored the node's own snapshot, so a further snapshot is a leader's
}

var _ raft.BatchingFSM = (*fsm)(nil)

func newFSM(fatal func(error), limit int) *fsm {
	return &fsm{
		state: newLatest(metadata.NewState()), seen: newLatest(uint64(0)), samples: newLatest[[]*Sample](nil),
		fatal: fatal, limit: limit, large: make(chan struct{}, 1), purged: make(chan struct{}, 1), channels: map[string]bool{},
	}
}

func (f *fsm) Apply(log *raft.Log) any { return f.ApplyBatch([]*raft.Log{log})[0] }

// ApplyBatch applies committed entries. Each command's result is a
// *pb.CommandResult, or an error if the node must stop. ApplyBatch publishes the
// state before it returns, so a proposer always sees its own change.
func (f *fsm) ApplyBatch(logs []*raft.Log) []any {
	before, _ := f.state.load()
	state, seen := before, uint64(0)
	results := make([]any, len(logs))
	for i, log := range logs {
		if f.broken == nil && log.Type == raft.LogCommand {
			state, results[i] = f.applyOne(state, log)
		}
		if f.broken != nil {
			results[i] = f.broken
			continue
		}
		seen = log.Index
		f.bytes += len(log.Data)
	}
	if f.bytes >= f.limit {
		f.bytes = 0
		wait.Wake(f.large)
	}
	if state != before {
		f.state.publish(state)
	}
	if f.removed && f.mayHaveTexts(state) {
		f.requestErasure(state)
	}
	f.removed = false
	f.reached(seen)
	return results
}

func (f *fsm) applyOne(s *metadata.State, log *raft.Log) (*metadata.State, *pb.CommandResult) {
	c, err := metadata.DecodeCommand(log.Data)
	if err != nil {
		f.broken = fmt.Errorf("raft log entry %d cannot be applied: %w", log.Index, err)
		f.fatal(f.broken)
		return s, nil
	}
	s, result := s.Apply(log.Index, c)
	if id := cmp.Or(c.GetCreateChannel().GetChannel().GetId(), c.GetChangeChannel().GetChannelId()); id != "" {
		f.channels[id] = true
	}
	if r := c.GetRemoveStream(); r != nil && s.Stream(r.StreamId) == nil {
		f.removed = true
	}
	if isSampled(c) {
		f.keepSample(s)
	}
	return s, result
}

func (f *fsm) reached(index uint64) {
	f.seen.update(func(seen uint64) uint64 { return max(seen, index) })
}

// Snapshot returns the current state. It needs no copy, because states are
// immutable.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	if f.broken != nil {
		return nil, f.broken
	}
	s, _ := f.state.load()
	return snapshot{s}, nil
}

// Restore replaces the state with a snapshot and wakes the watchers.
func (f *fsm) Restore(r io.ReadCloser) error {
	defer r.Close()
	s, err := readState(r)
	if err != nil {
		f.fatal(err)
		return err
	}
	before, _ := f.state.load()
	f.state.publish(s)
	f.reached(s.Index())
	// The snapshot hides which channels the skipped entries have deleted. If a leader's snapshot skips the purge of a stream,
	// this node will never apply that purge, so it must erase its old files now.
	f.isHistoryUnknown = true
	if f.started.Load() && s.PurgedStreams() > before.PurgedStreams() {
		f.requestErasure(s)
	}
	return nil
}

// mayHaveTexts reports whether a channel may have been deleted since the last request for an erasure.
func (f *fsm) mayHaveTexts(s *metadata.State) bool {
	if f.isHistoryUnknown || len(f.channels) == 0 {
		return f.isHistoryUnknown
	}
	existing := s.ChannelIDs()
	for id := range f.channels {
		if !existing[id] {
			return true
		}
	}
	return false
}

// requestErasure wakes eraseLoop for a published state.
func (f *fsm) requestErasure(s *metadata.State) {
	f.channels, f.isHistoryUnknown = s.ChannelIDs(), false
	wait.Wake(f.purged)
}

// readState decodes a snapshot's contents. It fails with Kind Internal if it can't read the file.
func readState(r io.Reader) (*metadata.State, error) {
	s, err := metadata.ReadSnapshot(r)
	return s, fileErrorOr(err)
}

type snapshot struct{ *metadata.State }

func (s snapshot) Persist(sink raft.SnapshotSink) error {
	if err := s.WriteSnapshot(sink); err != nil {
		_ = sink.Cancel()
		return stream.Errorf(stream.Internal, "raftfsm.Persist", "%w", err)
	}
	return sink.Close()
}

func (s snapshot) Release() {}

// latest holds the newest version of a value. Publishers never wait for readers,
// so a slow reader skips versions.
type latest[T any] struct {
	mu      sync.Mutex
	value   T
	changed chan struct{} // closed by the next update
}

func newLatest[T any](v T) *latest[T] { return &latest[T]{value: v, changed: make(chan struct{})} }

// load returns the value and a channel that the next update closes.
func (l *latest[T]) load() (T, <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.value, l.changed
}

func (l *latest[T]) publish(v T) { l.update(func(T) T { return v }) }

// update replaces the value with f's result. f runs under the lock and must not
// block.
func (l *latest[T]) update(f func(T) T) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.value = f(l.value)
	close(l.changed)
	l.changed = make(chan struct{})
}
