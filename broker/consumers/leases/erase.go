package leases

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"shardstream/broker/storage/recordlog"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// erasePoll is well below the pause between a purge and its erasure, so that one erasure serves the records and the texts.
const erasePoll = 500 * time.Millisecond

// eraseTrimmed erases trimmed entries from this broker's replica of the ledger, until ctx ends. A trim alone can leave their
// bytes on the disk, and they may have error texts that quote records (texts.go).
//
// After a trim, the replica's first entry is the first one of a compaction. Its EraseBelow is the offset below which entries must
// be erased, and later compactions repeat the value. So the loop reads that entry whenever the replica's start moves, and erases
// if the value has risen. For a replica that it sees for the first time, it erases only if the value is the first entry's own
// offset.
func (s *Service) eraseTrimmed(ctx context.Context) {
	var seen *recordlog.Replica
	var start, erased stream.Offset // of seen: its start at the last look, and the offset below which it needs no erasure
	for ; ctx.Err() == nil; _ = wait.For(ctx, erasePoll) {
		r := s.localReplica()
		if r == nil || (r == seen && r.Start() == start) {
			continue
		}
		first, entry := firstEntry(r)
		if entry == nil {
			continue
		}
		if r != seen {
			seen, erased = r, max(first, 1)-1 // the previous process may have ended before the erasure for this entry
		}
		start = first
		if below := stream.Offset(entry.EraseBelow); below > erased {
			s.records.EraseTrimmed(r)
			erased = below
		}
	}
}

// localReplica returns this broker's replica of the ledger, or nil.
func (s *Service) localReplica() *recordlog.Replica {
	control := s.leaders.Control
	state := control.Meta.State()
	shard := state.Shard(state.StreamByName(metadata.LeaseLedger).GetId(), 0)
	mine := metadata.ReplicaOn(shard, stream.NodeID(control.Node))
	if mine == nil {
		return nil
	}
	return s.records.Replica(stream.ReplicaKey{Shard: metadata.ShardID(shard), Replica: stream.ReplicaID(mine.Id)})
}

// firstEntry returns a nil entry if the replica is empty or unreadable.
func firstEntry(r *recordlog.Replica) (stream.Offset, *pb.LeaseEntry) {
	batches, _ := r.Read(r.Start(), r.End(), 1) // the read reports corruption itself
	for _, b := range batches {
		for offset, record := range b.Records() {
			if entry := new(pb.LeaseEntry); proto.Unmarshal(record.Data, entry) == nil {
				return offset, entry
			}
		}
	}
	return 0, nil
}
