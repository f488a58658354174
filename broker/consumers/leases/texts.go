package leases

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"shardstream/internal/ownstore"
	"shardstream/internal/ownstore/checkpoints"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A mapping's checkpoint has the text of its last error, which can quote a record (I31). Once the mapping is gone, the leader
// removes that text and compacts the ledger. The compaction's first entry makes each broker erase the earlier entries from its disk.

// maxRedactions limits the checkpoints that one entry redacts.
const maxRedactions = 100

// texts finds out from the ledger's changes which checkpoints have a text. So a new leader knows it after its replay.
type texts struct {
	// stored has the checkpoints that have a text now. Each value is the id of the stream that last had the mapping, or 0.
	stored map[checkpoints.Key]uint64
	// stale means that a checkpoint has lost its text since the last compaction began, so that only old entries have the text.
	stale bool
	// eraseBelow is the offset of the last compaction that followed a stale text, or 0.
	eraseBelow uint64
	// trimmed means that the replay has not begun at offset 0, and hasTable that the store has the table of checkpoints.
	trimmed, hasTable bool
}

// mustErase reports whether the brokers' disks may have texts that no checkpoint has. That also holds for a ledger
// that was trimmed and never erased, because release 2.0.0 trimmed texts without an erasure.
func (t *texts) mustErase() bool {
	neverErased := t.trimmed && t.hasTable && t.eraseBelow == 0
	return t.stale || neverErased
}

// observe notes changes that the ledger has or will get.
func (t *texts) observe(changes []*pb.LeaseChange) {
	for _, change := range changes {
		t.hasTable = t.hasTable || change.GetPutTable().GetName() == ownstore.TableOf("")
		key, c, isCheckpoint := checkpoints.InChange(change)
		if !isCheckpoint {
			continue
		}
		_, had := t.stored[key]
		switch has := checkpoints.HasText(c); {
		case has && !had:
			t.stored[key] = 0
		case had && !has:
			delete(t.stored, key)
			t.stale = true
		}
	}
}

// beginCompaction returns LeaseEntry.EraseBelow for a compaction that begins at an offset. Later compactions repeat
// the value, for a broker that was down meanwhile.
func (t *texts) beginCompaction(at stream.Offset) uint64 {
	if t.mustErase() {
		t.stale, t.eraseBelow = false, uint64(at)
	}
	return t.eraseBelow
}

// orphans returns up to maxRedactions checkpoints that have a text, and whose mapping is deleted or purged.
func (t *texts) orphans(state *metadata.State) (keys []checkpoints.Key) {
	var streams map[string]uint64 // by mapping; only needed after a change
	for key, id := range t.stored {
		if s := state.Stream(id); !isPurged(s) && metadata.MappingByID(s, key.Mapping) != nil {
			continue
		}
		if streams == nil {
			streams = streamsOfMappings(state)
		}
		t.stored[key] = streams[key.Mapping]
		if t.stored[key] == 0 && len(keys) < maxRedactions {
			keys = append(keys, key)
		}
	}
	return keys
}

func isPurged(s *pb.Stream) bool { return s.GetStatus() == pb.StreamStatus_STREAM_STATUS_DELETING }

func streamsOfMappings(state *metadata.State) map[string]uint64 {
	streams := make(map[string]uint64)
	for _, s := range state.Streams() {
		for _, m := range s.Mappings {
			if !isPurged(s) {
				streams[m.Id] = s.Id
			}
		}
	}
	return streams
}

// redact removes the texts of deleted mappings, and reports whether it has added to the entry. It keeps the checkpoints
// themselves, because this broker's metadata may lack a mapping that is merely new.
func (l *leader) redact(entry *pb.LeaseEntry) bool {
	if len(l.texts.stored) == 0 || l.log.HasHole() || time.Since(l.redactedAt) < idle {
		return false
	}
	var changes []*pb.LeaseChange
	store := checkpoints.Store(func(_ context.Context, request *pb.LeaseRequest) (*pb.LeaseResponse, error) {
		response, made := l.store.Execute(request, l.clock.ArrivalMs())
		changes = append(changes, made...)
		return response, nil
	})
	for _, key := range l.texts.orphans(l.state()) {
		_ = store.RemoveText(context.Background(), key) // the next pass tries again
	}
	if len(changes) < maxRedactions {
		l.redactedAt = time.Now()
	}
	entry.Changes = append(entry.Changes, changes...)
	l.growth += proto.Size(&pb.LeaseEntry{Changes: changes})
	return len(changes) > 0
}
