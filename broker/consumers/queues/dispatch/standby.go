package dispatch

import (
	"maps"

	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A standby queue writes no run, so its state follows from its starts alone. When a mirror replaces the queue's stream, the
// queue becomes a standby of a new generation, and keeps its ledger.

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

// skipForeignEntry passes over an entry of another generation. It also drops the entries before it: if a restore has taken
// the metadata back, they may describe another stream under the number of the present generation.
func (l *Leader) skipForeignEntry() {
	if l.replayed {
		l.resetState()
	}
}
