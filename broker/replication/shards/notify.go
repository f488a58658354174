package shards

import (
	"context"
	"sync"

	"shardstream/broker/membership/link"
	"shardstream/internal/wait"
	"shardstream/metadata"
)

// notifier wakes only the goroutines whose streams a change of the metadata affects. It has its own
// goroutine, because Host.run may wait for the disk. The zero value is ready.
type notifier struct {
	mu       sync.Mutex
	byStream map[uint64]map[chan struct{}]bool
}

// add signals c after each change of a stream or its shards, until remove runs.
func (n *notifier) add(streamID uint64, c chan struct{}) (remove func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.byStream == nil {
		n.byStream = make(map[uint64]map[chan struct{}]bool)
	}
	if n.byStream[streamID] == nil {
		n.byStream[streamID] = make(map[chan struct{}]bool)
	}
	n.byStream[streamID][c] = true
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		if delete(n.byStream[streamID], c); len(n.byStream[streamID]) == 0 {
			delete(n.byStream, streamID)
		}
	}
}

// run follows the metadata until ctx ends.
func (n *notifier) run(ctx context.Context, meta link.Metadata) {
	var seen *metadata.State
	for {
		state, changed := meta.Watch()
		n.announce(seen, state)
		seen = state
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
	}
}

func (n *notifier) announce(old, now *metadata.State) {
	streams := make(map[uint64]bool)
	for _, e := range metadata.Diff(old, now) {
		for _, s := range e.Streams {
			streams[s.Id] = true
		}
		for _, s := range e.Shards {
			streams[s.StreamId] = true
		}
		for _, id := range e.RemovedStreams {
			streams[id] = true
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	for id := range streams {
		for c := range n.byStream[id] {
			wait.Wake(c)
		}
	}
}
