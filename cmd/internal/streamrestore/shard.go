package streamrestore

import (
	"context"
	"errors"
	"fmt"

	"shardstream/broker/backup"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// span is the offsets [from, to) of a shard in the backup.
type span struct{ from, to uint64 }

// shard is what a restore copies of one shard. The new log has these records from offset 0 on, without holes.
type shard struct {
	meta   *pb.Shard // in the backup
	stored *backup.Shard
	spans  []span // in order, and none is empty
}

// errEnough ends the reading of a shard.
var errEnough = errors.New("no more batches are needed")

// newShard returns the records of a stored shard that were visible at the time of the backup.
func newShard(meta *pb.Shard, stored *backup.Shard) *shard {
	s := &shard{meta: meta, stored: stored}
	from := max(stored.Start, metadata.TrimmedOffset(meta))
	for _, hole := range stored.Holes {
		s.add(span{from, min(hole.Start, stored.End)})
		from = max(from, hole.End)
	}
	s.add(span{from, stored.End})
	return s
}

func (s *shard) add(p span) {
	if p.from < p.to {
		s.spans = append(s.spans, p)
	}
}

// newOffset returns the offset in the new log of the first record at or after an offset in the backup.
func (s *shard) newOffset(old uint64) (offset uint64) {
	for _, p := range s.spans {
		offset += min(p.to, max(p.from, old)) - p.from
	}
	return offset
}

// records returns the end of the new log.
func (s *shard) records() uint64 { return s.newOffset(s.stored.End) }

// spansFrom returns the spans of the records from an offset of the new log on.
func (s *shard) spansFrom(offset uint64) (rest []span) {
	for _, p := range s.spans {
		skipped := min(offset, p.to-p.from)
		offset -= skipped
		if p.from+skipped < p.to {
			rest = append(rest, span{p.from + skipped, p.to})
		}
	}
	return rest
}

// read passes the stored batches with the records from an offset of the new log on to f, each with the part that is wanted.
// It fails unless these are all records.
func (s *shard) read(ctx context.Context, offset uint64, f func(b stream.Batch, wanted span) error) error {
	for _, rest := range s.spansFrom(offset) {
		err := s.stored.Batches(ctx, rest.from, func(b stream.Batch) error {
			if uint64(b.Base()) > rest.from {
				return errEnough
			}
			wanted := span{rest.from, min(uint64(b.End()), rest.to)}
			if err := f(b, wanted); err != nil {
				return err
			}
			if rest.from = wanted.to; rest.from == rest.to {
				return errEnough
			}
			return nil
		})
		if err != nil && !errors.Is(err, errEnough) {
			return err
		}
		if rest.from < rest.to {
			return fmt.Errorf("the backup lacks the record at offset %d of %s: try an older backup", rest.from, stream.ShardName(s.meta.Number))
		}
	}
	return nil
}

// cutCopies drops the records that readers see as arrived after a time. A backup knows a copied record only by the time of
// its copy, so this takes a binary search.
func (s *shard) cutCopies(ctx context.Context, untilMs int64) error {
	low, high := uint64(0), s.records()
	for low < high {
		middle := low + (high-low)/2
		var arrivalMs int64
		probe := shard{meta: s.meta, stored: s.stored, spans: s.spansFrom(middle)[:1]}
		probe.spans[0].to = probe.spans[0].from + 1
		err := probe.read(ctx, 0, func(b stream.Batch, wanted span) error {
			arrivalMs = b.Origin(stream.Offset(wanted.from)).ArrivalMs
			return nil
		})
		switch {
		case err != nil:
			return err
		case arrivalMs > untilMs:
			high = middle
		default:
			low = middle + 1
		}
	}
	if later := s.spansFrom(low); len(later) > 0 {
		all := s.spans
		s.spans = nil
		for _, p := range all {
			s.add(span{p.from, min(p.to, later[0].from)})
		}
	}
	return nil
}
