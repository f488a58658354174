package controller

import (
	"context"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"shardstream/broker/membership/link"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// Sequence numbers, consumers' ARNs and creation timestamps distinguish two streams of one name only
// by a second. So a stream is not created in a second in which an earlier stream had its name.

// maxNameWait limits the wait for a name, because the cluster's time can be corrected backwards.
const maxNameWait = 2 * time.Second

// freedNames remembers, for the names that became free lately, from when (Unix ms) a stream may have them.
type freedNames struct {
	// Each CreateStream holds mu for reading until it is applied, so it cannot overtake a removal unseen.
	mu     sync.RWMutex
	fromMs map[string]int64
	allMs  int64         // the same for all names, because earlier raft leaders may have freed any of them
	term   atomic.Uint64 // raft's term when allMs was set
}

// takeOver sets allMs once in each term, because this node does not know which names earlier raft leaders have freed. A
// cluster that never had a stream needs no wait. This node must lead raft.
func (f *freedNames) takeOver(meta link.Metadata) {
	term := meta.Status().Term
	if f.term.Load() == term {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if cluster := meta.State().Cluster(); f.term.Swap(term) != term && cluster.GetNextStreamId() > 1 {
		f.allMs = nextSecond(cluster.GetNowMs())
	}
}

func nextSecond(ms int64) int64 { return ms/1000*1000 + 1000 }

// free records that a deleted stream is about to lose its name.
func (f *freedNames) free(state *metadata.State, id uint64) {
	now := state.Cluster().GetNowMs()
	last := now
	for _, s := range state.Shards(id) {
		last = max(last, s.CreatedMs)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.fromMs, func(_ string, from int64) bool { return from <= now })
	if f.fromMs == nil {
		f.fromMs = make(map[string]int64)
	}
	f.fromMs[state.Stream(id).GetName()] = nextSecond(last)
}

// create calls propose as soon as a new stream may have the name.
func (f *freedNames) create(ctx context.Context, name string, nowMs func() int64, propose func() (*pb.CommandResult, error)) (*pb.CommandResult, error) {
	for {
		f.mu.RLock()
		pause := time.Duration(max(f.allMs, f.fromMs[name])-nowMs()) * time.Millisecond
		if pause <= 0 || pause > maxNameWait {
			defer f.mu.RUnlock()
			return propose()
		}
		f.mu.RUnlock()
		if wait.For(ctx, pause) != nil {
			return nil, ctx.Err()
		}
	}
}
