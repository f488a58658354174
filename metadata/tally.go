package metadata

import pb "shardstream/proto/shardstream/v1"

// A Tally counts the replicas and the shard leaders of each broker. It visits only the streams that have changed since
// its last state. The zero value is ready for use.
type Tally struct {
	// These are by node. Only Follow may change them.
	Replicas, Leaders map[string]int

	seen *State
}

// Follow makes the counts those of a state, which may be older than the last one.
func (t *Tally) Follow(state *State) {
	if t.seen == nil {
		t.seen, t.Replicas, t.Leaders = NewState(), make(map[string]int), make(map[string]int)
	}
	for before, after := range state.table.changes(t.seen.table) {
		old, current := before.allShards(), after.allShards()
		if !sameList(old, current) {
			t.add(old, current, -1)
			t.add(current, old, +1)
		}
	}
	t.seen = state
}

// add counts each shard n times, unless others has it at the same position.
func (t *Tally) add(shards, others []*pb.Shard, n int) {
	for i, shard := range shards {
		if i < len(others) && others[i] == shard {
			continue
		}
		for _, r := range shard.GetReplicas() {
			t.Replicas[r.GetNodeId()] += n
			if r.GetId() == shard.GetLeader() {
				t.Leaders[r.GetNodeId()] += n
			}
		}
	}
}
