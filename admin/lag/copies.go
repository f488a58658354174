package lag

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"shardstream/internal/leasestore"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// lapsed is the expiry time of a copied lease that keeps its owner.
const lapsed = "1970-01-01T00:00:00Z"

// PreparedLeases is the content of a mirror's copy of a lease table.
type PreparedLeases struct {
	Items        []*pb.Item
	OtherStreams []string                         // those that the items name apart from the mirror's source, sorted
	checkpoints  map[uint32]stream.SequenceNumber // the earliest one in each shard of the source
	unread       []uint32                         // the shards whose checkpoint is the trim horizon
}

// Positions returns the table's checkpoints in the source's shards. That of an unread shard has only the shard's number.
func (p PreparedLeases) Positions() []stream.SequenceNumber {
	positions := slices.Collect(maps.Values(p.checkpoints))
	for _, shard := range p.unread {
		positions = append(positions, stream.SequenceNumber{Shard: shard})
	}
	return positions
}

// Trimmed returns the number of records after the table's checkpoints that trims have deleted from a mirror.
func (p PreparedLeases) Trimmed(v *metadata.Stream) (records uint64) {
	passed := ancestorsOf(v, func(shard uint32) bool { return p.checkpoints[shard] != stream.SequenceNumber{} })
	for _, sh := range v.Shards {
		if checkpoint, started := p.checkpoints[sh.Number]; started && !passed[sh.Number] { // some libraries leave a parent's last checkpoint behind
			records += metadata.TrimmedAfter(sh, checkpoint)
		}
	}
	return records
}

// PrepareLeases turns the items of a lease table at a mirror's source into the content of the mirror's copy. It frees the leases
// and removes the workers' locks, so that new workers at the mirror do not wait for those at the source. It changes the items in
// place.
//
// created returns the second at which a shard of the source was created, or 0 for an unknown shard. PrepareLeases fails if a
// checkpoint for the source has an earlier second than its shard, because that checkpoint belongs to another stream.
func PrepareLeases(t *pb.Table, items []*pb.Item, sourceName string, created func(shard uint32) int64) (PreparedLeases, error) {
	items = slices.DeleteFunc(items, describesWorker)
	l := cmp.Or(layoutOf(t), otherLayout)
	others := make(map[string]bool)
	checkpoints := make(map[uint32]stream.SequenceNumber)
	var unread []uint32
	for _, item := range items {
		from, leases := l.parse(t.Name, item)
		l.disown(item)
		if from.streamName != "" && from.streamName != sourceName {
			others[from.streamName] = true
			continue
		}
		if l == otherLayout && from.streamName == "" { // its sequence numbers need not be checkpoints of this stream
			continue
		}
		for _, lease := range leases {
			if lease.hasSequence() && lease.sequence.Created < created(lease.shard) {
				if l == otherLayout { // all Spring applications share one table, so one stale item must not stop its copy
					continue
				}
				return PreparedLeases{}, fmt.Errorf("its checkpoint for %s belongs to another stream", stream.ShardName(lease.shard))
			}
			if lease.checkpoint == trimHorizon {
				unread = append(unread, lease.shard)
			}
			if earliest, ok := checkpoints[lease.shard]; lease.hasSequence() && (!ok || lease.sequence.Compare(earliest) < 0) {
				checkpoints[lease.shard] = lease.sequence
			}
		}
	}
	return PreparedLeases{items, slices.Sorted(maps.Keys(others)), checkpoints, unread}, nil
}

// describesWorker reports whether an item is a worker's lock or its sign of life. Such an item has no checkpoint.
func describesWorker(item *pb.Item) bool {
	has := func(names ...string) bool {
		return !slices.ContainsFunc(names, func(name string) bool { return leasestore.Get(item, name) == nil })
	}
	switch {
	case has("ownerName", "leaseDuration", "recordVersionNumber"): // AWS's lock client, with which KCL 3 elects its leader
		return true
	case has("lockKey", "lockOwner"): // Spring's lock of a shard
		return true
	}
	// The leader of KCL 3 assigns leases to each worker that has reported its load recently. Before 3.5, those reports had a table of their own.
	return scalar(item, "entityType") == "WORKER_METRIC_STATS" || has("wid", "lut")
}

// disown makes the leases in an item free.
func (l *layout) disown(item *pb.Item) {
	switch l.kind {
	case KCL: // with checkpointOwner, KCL 3 waits for the previous owner's handover
		removeAttributes(item, l.owner, "checkpointOwner")
	case VMware: // a claim reserves the lease for the worker that wants to steal it
		removeAttributes(item, l.owner, "ClaimRequest")
	case Redpanda: // it finishes a closed shard only if the lease has an owner and has lapsed
		if expiry := leasestore.Get(item, l.expiry); expiry.GetType() == pb.Value_TYPE_S {
			expiry.Scalar = []byte(lapsed)
		} else {
			removeAttributes(item, l.owner)
		}
	case Lifion:
		for _, shard := range leasestore.Get(item, "shards").GetMap().GetAttributes() {
			removeAttributes(shard.Value.GetMap(), l.owner)
		}
		// A worker takes only its share of the shards, and counts each listed one. Standalone workers have their checkpoints here.
		if workers := leasestore.Get(item, "consumers").GetMap(); workers != nil {
			workers.Attributes = slices.DeleteFunc(workers.Attributes, func(w *pb.Attribute) bool {
				return !leasestore.Get(w.Value.GetMap(), "isStandalone").GetTruth()
			})
		}
	}
}

func removeAttributes(item *pb.Item, names ...string) {
	if item != nil {
		item.Attributes = slices.DeleteFunc(item.Attributes, func(a *pb.Attribute) bool { return slices.Contains(names, a.Name) })
	}
}
