package shards

import (
	"context"
	"sync"
	"time"

	pb "shardstream/proto/shardstream/v1"
)

// A small put that is spread over many shards costs a journal write, and replication messages for each of those shards.
// When such puts queue up, they start in groups, which share that cost.

const (
	// A call is scattered if it has at least scatteredBatches batches, and at most scatteredBytes in all.
	scatteredBatches = 8
	scatteredBytes   = 32 << 10
	// A group starts when it has groupCalls calls, or after groupDelay.
	groupCalls = 8
	groupDelay = 20 * time.Millisecond
	// Groups form for congestedFor after congestedCalls calls were in flight at once. Even producers that wait for each
	// response are then numerous enough to fill one group while another commits.
	congestedCalls = 2 * groupCalls
	congestedFor   = time.Second
)

func isScattered(batches []*pb.ShardBatch) bool {
	return len(batches) >= scatteredBatches && sizeOf(batches) <= scatteredBytes
}

// appendGroups decides when scattered calls start. The zero value is ready for use.
type appendGroups struct {
	mu          sync.Mutex
	inFlight    int
	congestedAt time.Time
	group       context.Context // ends when the newest group starts; nil before the first group
	start       context.CancelFunc
	members     int
}

// enter waits until a call may start, for at most groupDelay. The caller must call leave when the call ends.
func (g *appendGroups) enter() {
	if started := g.join(); started != nil {
		<-started
	}
}

// join returns a channel that is closed when the call's group starts, or nil if the call needs no group.
func (g *appendGroups) join() <-chan struct{} {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.inFlight++
	if g.inFlight >= congestedCalls {
		g.congestedAt = time.Now()
	}
	if time.Since(g.congestedAt) > congestedFor {
		return nil
	}
	if g.group == nil || g.group.Err() != nil {
		g.group, g.start = context.WithTimeout(context.Background(), groupDelay)
		g.members = 0
	}
	g.members++
	if g.members == groupCalls {
		g.start()
	}
	return g.group.Done()
}

func (g *appendGroups) leave() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.inFlight--
}
