package avoided

import (
	"context"
	"slices"
	"sync"
	"time"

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

// A Finder asks the shard leaders for their avoided replicas. It is safe for concurrent use. A nil Finder finds none.
type Finder struct {
	status StatusFunc

	lock    chan struct{} // capacity 1; guards the fields below, and is held during the requests
	found   Set
	expires time.Time
}

// NewFinder returns a Finder that reaches the brokers through status.
func NewFinder(status StatusFunc) *Finder {
	return &Finder{status: status, lock: make(chan struct{}, 1)}
}

// Find returns the avoided replicas. The caller must not change the result. If a leader does not respond, its out-of-sync
// followers count as behind. While all replicas on running brokers are in sync, Find sends no request.
func (f *Finder) Find(ctx context.Context, state *metadata.State) Set {
	if f == nil {
		return nil
	}
	f.lock <- struct{}{}
	defer func() { <-f.lock }()
	if time.Now().Before(f.expires) {
		return f.found
	}
	found, lifetime := Set{}, cacheFor
	for _, status := range f.askLeaders(ctx, state) {
		found.Add(status)
		lifetime += time.Duration(len(status.GetReplicas())) * cachePerReplica
	}
	f.found, f.expires = found, time.Now().Add(lifetime)
	return found
}

// askLeaders returns nil in place of the status of a broker that has not responded.
func (f *Finder) askLeaders(ctx context.Context, state *metadata.State) []*pb.NodeStatusResponse {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	nodes := leadersToAsk(state)
	statuses := make([]*pb.NodeStatusResponse, len(nodes))
	var requests sync.WaitGroup
	for i, node := range nodes {
		req := &pb.NodeStatusRequest{Replicas: true, OnlyTroubled: IsSupportedAt(state.Broker(node).GetFeatureLevel())}
		requests.Go(func() { statuses[i], _ = f.status(ctx, node, req) })
	}
	requests.Wait()
	return statuses
}

// leadersToAsk returns the brokers that lead a shard with an out-of-sync replica on a running broker.
func leadersToAsk(state *metadata.State) (nodes []string) {
	for _, s := range state.Streams() {
		for _, shard := range state.Shards(s.Id) {
			if len(shard.InSync) == len(shard.Replicas) || shard.Leader == 0 {
				continue
			}
			couldJoin := func(r *pb.Replica) bool { return !slices.Contains(shard.InSync, r.Id) && state.MayJoin(r) }
			if node := metadata.LeaderNode(shard); !slices.Contains(nodes, node) && slices.ContainsFunc(shard.Replicas, couldJoin) {
				nodes = append(nodes, node)
			}
		}
	}
	return nodes
}
