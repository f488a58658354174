package streamrestore

import (
	"shardstream/broker/backup"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// span is the offsets [from, to) of a shard in the backup.
type span struct{ from, to uint64 }

// shard is what a restore copies of one shard. The new log has these records from offset 0 on, without holes.
type shard struct {
	meta   *pb.Shard // in the backup
	stored *backup.Shard
	spans  []span // in order, and none is empty
}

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

// endAt drops the records from an offset in the backup on.
func (s *shard) endAt(offset uint64) {
	all := s.spans
	s.spans = nil
	for _, p := range all {
		s.add(span{p.from, min(p.to, offset)})
	}
}
