package shards

import (
	"iter"
	"slices"

	"shardstream/broker/replication/replica"
	"shardstream/internal/prefetch"
	"shardstream/stream"
)

// withReplicas yields the index of each message, and the replica of its shard or nil. It prefetches the
// replicas in groups; see replica.Prefetch. about returns a message's shard, and its batch or nil.
func withReplicas[M any](h *Host, messages []M, about func(M) (stream.ShardID, stream.Batch)) iter.Seq2[int, *replica.Replica] {
	return func(yield func(int, *replica.Replica) bool) {
		var shards [replica.PrefetchGroup]*hosted
		var replicas [replica.PrefetchGroup]*replica.Replica
		var batches [replica.PrefetchGroup]stream.Batch
		for first := 0; first < len(messages); first += len(shards) {
			n := min(len(shards), len(messages)-first)
			h.mu.RLock()
			for i, m := range messages[first:][:n] {
				var id stream.ShardID
				id, batches[i] = about(m)
				shards[i] = h.shards.get(id)
				prefetch.Value(shards[i])
			}
			h.mu.RUnlock()
			for i, s := range shards[:n] {
				if replicas[i] = nil; s != nil {
					replicas[i] = s.Replica
				}
			}
			if n > 1 {
				replica.Prefetch(replicas[:n], batches[:n])
			}
			for i, r := range replicas[:n] {
				if !yield(first+i, r) {
					return
				}
			}
		}
	}
}

// prefetched yields replicas, and prefetches them in groups.
func prefetched(replicas []*replica.Replica) iter.Seq[*replica.Replica] {
	return func(yield func(*replica.Replica) bool) {
		for group := range slices.Chunk(replicas, replica.PrefetchGroup) {
			replica.Prefetch(group, nil)
			for _, r := range group {
				if !yield(r) {
					return
				}
			}
		}
	}
}
