package dispatch

import (
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// Replay rebuilds a queue's state from the entries of its ledger, without serving the queue.
type Replay struct{ leader Leader }

// NewReplay returns the state of a queue before its first entry.
func NewReplay(queue *pb.Queue) *Replay {
	return &Replay{Leader{cfg: Config{Queue: queue}, state: newState(queue.Starts)}}
}

// Apply applies the next entry, and reports whether it is valid.
func (r *Replay) Apply(entry []byte) bool {
	r.leader.attempts = attempts{} // nobody retries a receive
	return r.leader.apply(entry)
}

// Position returns the first unfinished record of a shard. A dead letter is unfinished.
func (r *Replay) Position(number uint32) metadata.Position {
	h := r.leader.shard(number)
	return metadata.Position{Offset: firstUnfinished(h.runs), Recoveries: h.recoveries}
}
