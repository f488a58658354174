package shards

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"

	"shardstream/broker/replication/replica"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A mark has a shard's first visible offset and its high watermark. The leader of a queue watches the marks of its
// stream, to learn of new and expired records without reading them.

// watermarkPace is the minimum time between two reports of new high watermarks.
const watermarkPace = 5 * time.Millisecond

// startEvery is how often WatchMarks looks for expired records, which may need a read from the disk.
const startEvery = 10 * time.Second

// pacePerShard slows the marks of a wide stream, because each event needs a visit to all shards. A
// visit takes about 1% of this time.
const pacePerShard = 50 * time.Microsecond

// Leader returns this node's replica of a shard, if the metadata says that it leads. Kinds: NotFound,
// NotLeader, Offline.
func (h *Host) Leader(id stream.ShardID) (*replica.Replica, error) {
	s, err := h.serving(id)
	if err != nil {
		return nil, err
	}
	return s.Replica, nil
}

// Notify signals c after each change of a stream or its shards, until stop runs. c must have a
// capacity of 1. The caller must read the metadata after this call, so that it misses no change.
func (h *Host) Notify(streamID uint64, c chan struct{}) (stop func()) {
	return h.notifier.add(streamID, c)
}

// markedStart is a shard's first visible offset. All watches of the shard's marks share one search for it.
type markedStart struct {
	mu     sync.Mutex // guards the fields below, and is held during a search
	offset stream.Offset
	epoch  stream.Epoch
	period time.Duration // the number of the period of startEvery in which offset was found
}

// marked is what WatchMarks knows of one replica.
type marked struct {
	watch replica.Watch
	sent  *pb.Mark
}

// WatchMarks sends the marks of a stream's shards that this node leads, and then the marks that change, at most every
// watermarkPace. It returns when ctx ends or send fails.
//
// Each pass visits all those shards. Their watches and the metadata share one channel, which starts the next pass. A replica
// that does not lead yet can't be watched, so the loop polls while there is one.
func (h *Host) WatchMarks(ctx context.Context, streamID uint64, send func(*pb.MarksEvent) error) error {
	moved, all := make(chan struct{}, 1), make(map[*hosted]*marked)
	defer h.Notify(streamID, moved)()
	defer func() {
		for s, m := range all {
			s.Forget(&m.watch)
		}
	}()
	for {
		// All watches look for expired records at the same moments, so that they share the searches.
		now := h.clock.Since()
		period, again := now/startEvery, now.Truncate(startEvery)+startEvery
		event, led := &pb.MarksEvent{}, make(map[*hosted]*marked, len(all))
		for _, shard := range h.meta.State().Shards(streamID) {
			if metadata.LeaderNode(shard) != string(h.node) {
				continue
			}
			s := h.shard(stream.ShardID{Stream: stream.StreamID(streamID), Number: shard.Number})
			if s == nil {
				again = now + watermarkPace // the host learns of a leadership a moment after the metadata
				continue
			}
			led[s] = all[s]
			if led[s] == nil {
				led[s] = &marked{watch: replica.Watch{C: moved}}
			}
			delete(all, s)
			if !h.addMark(event, s, led[s], period) {
				again = now + watermarkPace
			}
		}
		for s, m := range all {
			s.Forget(&m.watch)
		}
		all = led
		if len(event.Marks) > 0 {
			if err := send(event); err != nil {
				return err
			}
			_ = wait.For(ctx, max(watermarkPace, time.Duration(len(all))*pacePerShard))
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-moved:
		case <-time.After(again - h.clock.Since()):
		}
	}
}

// addMark adds a shard's mark to the event if the mark has changed. It reports whether m.watch will
// signal the next change.
func (h *Host) addMark(event *pb.MarksEvent, s *hosted, m *marked, period time.Duration) bool {
	epoch, hw, leads := s.Watermark(&m.watch)
	if !leads {
		return false
	}
	visible, err := h.markStart(s, epoch, period)
	if err != nil {
		return false
	}
	start := uint64(min(visible, hw))
	if m.sent.GetEpoch() != uint32(epoch) || m.sent.HighWatermark != uint64(hw) || m.sent.LogStart != start {
		m.sent = &pb.Mark{Shard: s.Key().Shard.Number, Epoch: uint32(epoch), LogStart: start, HighWatermark: uint64(hw)}
		event.Marks = append(event.Marks, m.sent)
	}
	return true
}

// markStart returns a shard's first visible offset. It searches once in each epoch and period.
func (h *Host) markStart(s *hosted, epoch stream.Epoch, period time.Duration) (stream.Offset, error) {
	known := &s.markedStart
	known.mu.Lock()
	defer known.mu.Unlock()
	if known.epoch != epoch || known.period < period {
		offset, err := h.Archive.Start(h.whole(s))
		if err != nil {
			return 0, err
		}
		known.offset = offset
		known.epoch, known.period = epoch, period
	}
	return known.offset, nil
}

// Marks serves WatchMarks to another node, until the caller leaves or this broker stops.
func (s *Replication) Marks(req *pb.MarksRequest, out grpc.ServerStreamingServer[pb.MarksEvent]) error {
	peers := s.Host.env.peers
	if req.ClusterId != peers.clusterID || req.Node != string(peers.self) {
		return stream.Errorf(stream.Invalid, "broker.Marks", "this is node %s of cluster %s, not node %s of cluster %s", peers.self, peers.clusterID, req.Node, req.ClusterId)
	}
	ctx, cancel := context.WithCancel(out.Context())
	defer cancel()
	defer context.AfterFunc(peers.ctx, cancel)()
	return s.Host.WatchMarks(ctx, req.StreamId, out.Send)
}
