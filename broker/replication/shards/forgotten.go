package shards

import (
	"context"
	"time"

	"shardstream/internal/wait"
	"shardstream/metadata"
	"shardstream/stream"
)

const (
	// forgottenFor is how long the metadata must lack a stream before this node deletes the
	// stream's replicas. It applies to streams that were deleted while this node was down.
	forgottenFor  = 24 * time.Hour
	forgottenLook = 10 * time.Minute
)

// missingReplica is a replica on this disk whose stream is not in the metadata.
type missingReplica struct {
	since time.Duration // when this process first noticed that the stream is missing
	index uint64        // the metadata's index at that time
}

// forgottenReplicas finds replicas of streams that were deleted while this node was down. A missing
// stream is weak evidence, because metadata could lack the stream by mistake (I16). So the stream
// must be missing for a day, and still be missing at a newer index.
type forgottenReplicas struct {
	seen map[stream.ReplicaKey]missingReplica
}

// due returns the replicas that may be deleted now. missing lists the replicas on the disk whose
// streams are not in the metadata at this index.
func (o *forgottenReplicas) due(missing []stream.ReplicaKey, now time.Duration, index uint64) (gone []stream.ReplicaKey) {
	still := make(map[stream.ReplicaKey]missingReplica, len(missing))
	for _, key := range missing {
		first, known := o.seen[key]
		if !known {
			first = missingReplica{now, index}
		}
		still[key] = first
		if now-first.since >= forgottenFor && index > first.index {
			gone = append(gone, key)
		}
	}
	o.seen = still
	return gone
}

// deleteForgotten deletes replicas of streams that were deleted while this node was down,
// until ctx ends.
func (h *Host) deleteForgotten(ctx context.Context) {
	var o forgottenReplicas
	for wait.For(ctx, forgottenLook) == nil {
		state := h.meta.State()
		var missing []stream.ReplicaKey
		for _, r := range h.records.Replicas() {
			if deletedStream(state, uint64(r.Key().Shard.Stream)) {
				missing = append(missing, r.Key())
			}
		}
		gone := o.due(missing, h.clock.Since(), state.Index())
		if len(gone) == 0 {
			continue
		}
		h.logger.Info("deleting replicas of streams that were deleted while this node was down", "replicas", len(gone))
		if err := h.records.Purge(gone); err != nil {
			h.logger.Warn("replicas of deleted streams could not be deleted yet; will retry", "error", err)
		}
	}
}

// deletedStream reports whether a stream of this cluster was deleted. Stream ids are assigned in order
// and never reused. So if the metadata lacks an id below NextStreamId, it has applied a RemoveStream for
// that id. At its start, a node checks that its metadata and its records belong to the same cluster.
func deletedStream(state *metadata.State, id uint64) bool {
	return id != 0 && id < state.Cluster().GetNextStreamId() && state.Stream(id) == nil
}
