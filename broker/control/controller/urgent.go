package controller

import (
	"maps"
	"slices"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// urgentPlan returns the part of fullPlan that callers wait for: the commands for stopping brokers,
// and the next step of streams that are being created, changed or deleted. It only looks at the
// shards of these streams, so its cost does not grow with the cluster.
func urgentPlan(state *metadata.State, view planView, changing []uint64) planned {
	p := newPlanner(state, view)
	p.beginStops()
	for _, id := range changing {
		p.stream(state.Stream(id))
	}
	return planned{commands: p.commands(), next: p.next}
}

// changing tracks the ids of the streams that are being created, changed or deleted, or that have a
// consumer, a channel or a mapping in such a state.
type changing struct {
	seen    *metadata.State
	streams map[uint64]bool
}

// follow applies what has changed in the metadata since the last call, and returns the
// sorted ids.
func (c *changing) follow(state *metadata.State) []uint64 {
	if c.seen == nil {
		c.streams = make(map[uint64]bool)
	}
	for _, e := range metadata.Diff(c.seen, state) {
		for _, s := range e.Streams {
			delete(c.streams, s.Id)
			if isChanging(s) {
				c.streams[s.Id] = true
			}
		}
		for _, id := range e.RemovedStreams {
			delete(c.streams, id)
		}
	}
	c.seen = state
	return slices.Sorted(maps.Keys(c.streams))
}

func isChanging(s *pb.Stream) bool {
	inTransition := func(c *pb.Consumer) bool { return c.Status != pb.ConsumerStatus_CONSUMER_STATUS_ACTIVE }
	return s.Status != pb.StreamStatus_STREAM_STATUS_ACTIVE ||
		metadata.HoldsName(s) ||
		len(metadata.DeliveryTransitions(s)) > 0 ||
		slices.ContainsFunc(s.Consumers, inTransition)
}
