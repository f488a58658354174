package controller

import (
	"sync"
	"sync/atomic"

	"shardstream/metadata"
	"shardstream/placement"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// loadCounter counts each broker's replicas. It follows the differences between
// the states that it gets, so placing a stream does not visit the others. The zero value is ready for use.
type loadCounter struct {
	spreadLeaders atomic.Bool                     // Config.SpreadLeaders: the order of new replicas evens out the leaderships
	space         atomic.Pointer[placement.Space] // nil if no disk is known

	mu       sync.Mutex // guards the fields below
	seen     *metadata.State
	replicas map[string]int // by node
}

// liveBrokers returns the live brokers of a state with their counts.
func (l *loadCounter) liveBrokers(state *metadata.State) (live []placement.Broker) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.followLocked(state)
	for _, b := range state.Brokers() {
		if b.State == pb.BrokerState_BROKER_STATE_LIVE {
			live = append(live, placement.Broker{
				Node: stream.NodeID(b.NodeId), Zone: b.Zone, Replicas: l.replicas[b.NodeId],
				Weight: placement.WeightOf(state.Cluster().GetGrouping().GetWeights(), b.NodeId),
			})
		}
	}
	return live
}

// followLocked makes the counts those of state. Concurrent proposals may bring an older state than seen.
func (l *loadCounter) followLocked(state *metadata.State) {
	if l.seen == nil {
		l.seen, l.replicas = metadata.NewState(), make(map[string]int)
	}
	changed := make(map[uint64]bool)
	for _, e := range metadata.Diff(l.seen, state) {
		for _, s := range e.Streams {
			changed[s.Id] = true
		}
		for _, s := range e.Shards {
			changed[s.StreamId] = true
		}
		for _, id := range e.RemovedStreams {
			changed[id] = true
		}
	}
	for id := range changed {
		before, after := l.seen.Shards(id), state.Shards(id)
		l.addLocked(before, after, -1)
		l.addLocked(after, before, +1)
	}
	l.seen = state
}

// addLocked adds n for each replica of the shards, except for shards that others has at the same position.
func (l *loadCounter) addLocked(shards, others []*pb.Shard, n int) {
	for i, shard := range shards {
		if i < len(others) && others[i] == shard {
			continue
		}
		for _, r := range shard.Replicas {
			l.replicas[r.NodeId] += n
		}
	}
}
