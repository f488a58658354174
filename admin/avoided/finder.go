package avoided

import (
	"context"
	"maps"
	"slices"
	"time"

	"shardstream/internal/memo"
	"shardstream/internal/parallel"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

const (
	// statusTimeout is below the default timeout of a Kubernetes probe.
	statusTimeout = 800 * time.Millisecond
	// cacheFor is how long callers share a result. cachePerReplica is added for each reported replica, so that the
	// reports take a fixed share of the CPU.
	cacheFor        = 500 * time.Millisecond
	cachePerReplica = 100 * time.Microsecond
)

// A StatusFunc requests the status of a broker.
type StatusFunc func(ctx context.Context, node string, req *pb.NodeStatusRequest) (*pb.NodeStatusResponse, error)

// A Finder asks the brokers for the avoided replicas. It is safe for concurrent use. A nil Finder finds none.
type Finder struct {
	status StatusFunc

	found memo.Cache[struct{}, Set]
}

// NewFinder returns a Finder that reaches the brokers through status.
func NewFinder(status StatusFunc) *Finder { return &Finder{status: status} }

// Find returns the avoided replicas. The caller must not change the result. If a replica's leader or its own broker does
// not respond, the replica counts as behind. While all replicas on running brokers are in sync, Find sends no request.
func (f *Finder) Find(ctx context.Context, state *metadata.State) Set {
	if f == nil {
		return nil
	}
	// The requests use the caller's context, so that a controller that stops does not wait for them.
	found, _ := f.found.Get(ctx, struct{}{}, func(context.Context, Set) (Set, time.Duration) { // nil if ctx has ended
		statuses, lifetime := f.ask(ctx, brokersToAsk(state)), cacheFor
		for _, status := range statuses {
			lifetime += time.Duration(len(status.GetReplicas())) * cachePerReplica
		}
		return NewSet(statuses), lifetime
	})
	return found
}

func (f *Finder) ask(ctx context.Context, nodes map[string]bool) Statuses {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	statuses, _ := parallel.ByKey(slices.Collect(maps.Keys(nodes)), func(node string) (*pb.NodeStatusResponse, error) {
		return f.status(ctx, node, &pb.NodeStatusRequest{Replicas: true, OnlyTroubled: true})
	})
	return statuses
}

// brokersToAsk returns the running brokers that have an out-of-sync replica, and the leaders of those replicas.
func brokersToAsk(state *metadata.State) map[string]bool {
	nodes := make(map[string]bool)
	for _, s := range state.Streams() {
		for _, shard := range state.Shards(s.Id) {
			for _, r := range Candidates(state, shard) {
				nodes[r.NodeId], nodes[metadata.LeaderNode(shard)] = true, true
			}
		}
	}
	return nodes
}

// Candidates returns the replicas of a shard that may join its in-sync set, but have not. The shard may be nil.
func Candidates(state *metadata.State, shard *pb.Shard) (candidates []*pb.Replica) {
	if shard.GetLeader() == 0 || len(shard.InSync) == len(shard.Replicas) {
		return nil
	}
	for _, r := range shard.Replicas {
		if !slices.Contains(shard.InSync, r.Id) && state.MayJoin(r) {
			candidates = append(candidates, r)
		}
	}
	return candidates
}
