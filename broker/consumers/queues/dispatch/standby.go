package dispatch

import (
	"maps"

	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A standby is a queue of a mirror that waits for the mirror's promotion. It writes no run, so its state follows from its starts
// alone, which are its starting offsets in the metadata. When a mirror replaces the queue's stream, the queue becomes a standby
// and keeps its ledger. Its generation increases, which marks the ledger's earlier entries as those of another stream.

// errReplaced makes the node start another Leader, which follows the new stream.
var errReplaced = stream.Errorf(stream.NotLeader, "ledger.SetMetadata", "a mirror has replaced the queue's stream")

func sameStarts(a, b *pb.Queue) bool {
	return maps.EqualFunc(a.Starts, b.Starts, func(x, y *pb.QueueStart) bool { return proto.Equal(x, y) })
}

// resetState returns to the queue's starts. It keeps only the marks.
func (l *Leader) resetState() {
	old := l.shards
	l.state = newState(l.cfg.Queue.Starts)
	l.attempts = attempts{}
	l.losses = nil
	l.replayed = false
	for _, h := range old {
		if h.mark != nil {
			l.shard(h.number).mark = h.mark
		}
	}
}

// skipForeignEntry passes over an entry of another generation, and drops the state from the entries before it. Those can have the
// present generation's number and still describe another stream, if a restore has taken the metadata back to an earlier
// generation.
func (l *Leader) skipForeignEntry() {
	if l.replayed {
		l.resetState()
	}
}
