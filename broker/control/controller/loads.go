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

	mu    sync.Mutex // guards tally
	tally metadata.Tally
}

// liveBrokers returns the live brokers of a state with their counts.
func (l *loadCounter) liveBrokers(state *metadata.State) (live []placement.Broker) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.tally.Follow(state) // concurrent proposals may bring an older state
	for _, b := range state.Brokers() {
		if b.State == pb.BrokerState_BROKER_STATE_LIVE {
			live = append(live, placement.Broker{
				Node: stream.NodeID(b.NodeId), Zone: b.Zone, Replicas: l.tally.Replicas[b.NodeId],
				Weight: placement.WeightOf(state.Cluster().GetGrouping().GetWeights(), b.NodeId),
			})
		}
	}
	return live
}
