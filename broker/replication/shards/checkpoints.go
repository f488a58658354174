package shards

import (
	"context"
	"hash/maphash"
	"slices"
	"sync"
	"sync/atomic"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file finds the offsets of consumers' checkpoints in a mirrored shard, to compute their lag. A checkpoint is the
// sequence number of the last record that a reader has processed.
//
// If a checkpoint's record has expired or been trimmed, the search ends at the shard's start. That can mean that the reader
// has lost records, or that it had finished exactly the removed ones. So an offset is exact only if it is above the start, or
// 0. For any other offset, the leader uses what an earlier search found, or else the counters in the sequence numbers.

// maxLocated limits the checkpoints that a shard remembers.
const maxLocated = 32

var checkpointSeed = maphash.MakeSeed()

// checkpointHints has the results of a shard's earlier searches.
type checkpointHints struct {
	near [8]atomic.Uint64 // the last offsets of readers, by their index in a query; a wrong one costs only time

	mu      sync.Mutex
	located []locatedCheckpoint // the least recently used first
}

type locatedCheckpoint struct{ hash, offset uint64 }

// resolve remembers a checkpoint's offset if that is exact. Otherwise it returns the remembered offset, if there is one.
func (c *checkpointHints) resolve(number string, offset uint64, exact bool) (_ uint64, known bool) {
	hash := maphash.String(checkpointSeed, number)
	c.mu.Lock()
	defer c.mu.Unlock()
	switch i := slices.IndexFunc(c.located, func(l locatedCheckpoint) bool { return l.hash == hash }); {
	case i >= 0:
		if !exact {
			offset = min(offset, c.located[i].offset)
		}
		c.located = slices.Delete(c.located, i, i+1)
	case !exact:
		return offset, false
	case len(c.located) == maxLocated:
		c.located = slices.Delete(c.located, 0, 1)
	}
	c.located = append(c.located, locatedCheckpoint{hash, offset})
	return offset, true
}

// findCheckpoints sets the offsets of the readers that a query names by their sequence numbers. An offset is below the
// shard's start if the reader is known to have lost records.
//
// Each search begins at the record before the reader's last offset. Without a last offset, the subtraction wraps around to
// the highest offset, so the search begins at the shard's end.
func (h *Host) findCheckpoints(ctx context.Context, s *hosted, q *pb.ProgressQuery, p *pb.ShardProgress) error {
	for i, number := range q.Checkpoints {
		if int(i) >= len(p.Readers) {
			return stream.Errorf(stream.Invalid, "broker.Progress", "there is no reader %d", i)
		}
		s.hints.CompareAndSwap(nil, new(checkpointHints))
		hints := s.hints.Load()
		near := &hints.near[int(i)%len(hints.near)]
		o, err := h.findNumber(ctx, s, number, true, stream.Offset(near.Load()-1)) // the end, at first
		if err != nil {
			return err
		}
		near.Store(uint64(o))
		p.Readers[i].Offset = uint64(o)
		n, _ := stream.ParseSequence(number) // findNumber has checked it
		if n.Counter == 0 {
			continue // it stands for the oldest record, whichever that is
		}
		offset, known := hints.resolve(number, uint64(o), o == 0 || uint64(o) > p.Start)
		if !known {
			offset -= h.removedAfter(ctx, s, n.SequenceNumber, o)
			sh := h.metadataOf(s)
			if trimmed := metadata.TrimmedAfter(sh, n.SequenceNumber); trimmed > 0 {
				offset = min(offset, metadata.TrimmedOffset(sh)-trimmed)
			}
		}
		p.Readers[i].Offset = offset
	}
	return nil
}

// removedAfter returns the number of records between a checkpoint and the shard's start, or 0 if that is unknown.
func (h *Host) removedAfter(ctx context.Context, s *hosted, checkpoint stream.SequenceNumber, start stream.Offset) uint64 {
	b, err := h.batchFrom(ctx, s, start)
	if err != nil || b == nil || b.Base() > start {
		return 0
	}
	first := b.Origin(start).Sequence(checkpoint.Shard, metadata.CreatedSecond(h.metadataOf(s)))
	// Counters can have gaps, as those of AWS do. A counter that matches its offset shows that the earlier ones had none.
	if first.Created != checkpoint.Created || first.Counter != uint64(start)+1 {
		return 0
	}
	return uint64(start) - min(uint64(start), checkpoint.Counter)
}
