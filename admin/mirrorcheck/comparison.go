package mirrorcheck

import (
	"cmp"
	"slices"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// ShardComparison finds the records of a local shard that the same shard of a source lacks. The source has
// copied a part of them in order, possibly with gaps, and has continued with records of its own.
type ShardComparison struct {
	Start, End stream.Offset // of the local records
	// NumberAt returns the sequence number of a local record.
	NumberAt func(stream.Offset) (stream.SequenceNumber, error)
	// FirstFrom returns the source's first record at or after a sequence number, and whether there is one.
	// For "", that is the oldest record.
	FirstFrom func(number string) (SourceRecord, bool, error)
}

// SourceRecord is a result of ShardComparison.FirstFrom.
type SourceRecord struct {
	Number  stream.SequenceNumber
	Ordinal uint64 // counts the shard's records from 1; 0 if the source does not report it
	// LastCopy is the sequence number of a trimmed copy right before this position, or "". It can be set even if there is no record.
	LastCopy string
	// HasPredecessors reports whether the shard has ever had records before this position, which may have no record.
	HasPredecessors bool
}

// Shared returns the offsets [from, to) of the local records that the source has too, apart from gaps in its copy.
//
// The local records before from are older than the source's oldest record, and a binary search finds that offset. The records
// from to on have diverged. The search for to steps back from the end in doubling steps until it meets a record that the source
// has, and then bisects the last step. If the shards share no record, from equals to.
func (c ShardComparison) Shared() (from, to stream.Offset, err error) {
	if c.Start >= c.End {
		return c.Start, c.Start, nil
	}
	oldest, found, err := c.FirstFrom("")
	if err != nil {
		return 0, 0, err
	}
	if last, ok := stream.ParseExactSequence(oldest.LastCopy); ok { // the records up to there are only older, and have not diverged
		c.Start, err = FirstOffset(c.Start, c.End, func(o stream.Offset) (bool, error) {
			n, err := c.NumberAt(o)
			return n.Compare(last) > 0, err
		})
	}
	if err != nil || !found {
		return c.Start, c.Start, err
	}
	from, err = FirstOffset(c.Start, c.End, func(o stream.Offset) (bool, error) {
		n, err := c.NumberAt(o)
		return n.Compare(oldest.Number) >= 0, err
	})
	if err != nil || from == c.End {
		return c.Start, c.Start, err
	}
	isMissing := func(o stream.Offset) (bool, error) {
		n, err := c.NumberAt(o)
		if err != nil {
			return false, err
		}
		there, found, err := c.FirstFrom(n.String())
		return !found || there.Number != n, err
	}
	// Only the last seconds before a failover usually diverge, so the steps double from the end.
	to = c.End
	for step := stream.Offset(1); to > from; step *= 2 {
		probe := to - min(step, to-from)
		missing, err := isMissing(probe)
		if err != nil {
			return 0, 0, err
		}
		if !missing {
			to, err = FirstOffset(probe+1, to, isMissing)
			return from, to, err
		}
		to = probe
	}
	return c.Start, c.Start, nil
}

// CountAtSource returns how many of the local records [from, to) the source has, and whether the source can tell.
// The range is the result of Shared.
func (c ShardComparison) CountAtSource(from, to stream.Offset) (count uint64, known bool, err error) {
	if from == to {
		return 0, true, nil
	}
	var ends [2]SourceRecord
	for i, o := range []stream.Offset{from, to - 1} {
		n, err := c.NumberAt(o)
		if err != nil {
			return 0, false, err
		}
		if ends[i], _, err = c.FirstFrom(n.String()); err != nil || ends[i].Ordinal == 0 {
			return 0, false, err
		}
	}
	return ends[1].Ordinal - ends[0].Ordinal + 1, true, nil
}

// offsetRange has the offsets [from, to).
type offsetRange struct{ from, to stream.Offset }

// gaps returns the runs of local records in [from, to) that the source lacks. The source must report ordinals, and must have the
// local record at the offset to or a later one.
//
// It bisects. The ordinals tell how many records of the range the source has. If that is all of them, the range has no gap, and
// if it is none, the whole range is a gap. Otherwise gaps examines both halves.
func (c ShardComparison) gaps(from, to stream.Offset) ([]offsetRange, error) {
	count, _, err := c.CountAtSource(from, to+1) // counts one record at or after to
	switch {
	case err != nil || count > uint64(to-from):
		return nil, err
	case count <= 1:
		return []offsetRange{{from, to}}, nil
	}
	middle := from + (to-from)/2
	before, err := c.gaps(from, middle)
	if err != nil {
		return nil, err
	}
	after, err := c.gaps(middle, to)
	return append(before, after...), err
}

// RecordRanges returns the ranges of a shard's records that the source lacks. [from, to) is the result of Shared.
func (c ShardComparison) RecordRanges(sh *pb.Shard, from, to stream.Offset, hasGaps bool) (ranges []RecordRange, err error) {
	var gaps []offsetRange
	if hasGaps {
		if gaps, err = c.gaps(from, to-1); err != nil {
			return nil, err
		}
	}
	for i, r := range slices.Concat([]offsetRange{{c.Start, from}}, gaps, []offsetRange{{to, c.End}}) {
		records := metadata.RecordsIn(sh, uint64(r.from), uint64(r.to))
		if records == 0 {
			continue
		}
		first, errFirst := c.NumberAt(r.from)
		last, errLast := c.NumberAt(r.to - 1)
		if err := cmp.Or(errFirst, errLast); err != nil {
			return nil, err
		}
		next := RecordRange{First: first.String(), Records: records, Older: i == 0}
		if last.Compare(first) >= 0 {
			next.Last = last.String()
		}
		ranges = append(ranges, next)
	}
	return ranges, nil
}

// FirstOffset returns the first offset in [lo, hi) for which reached is true, or hi. reached must stay true from there on.
func FirstOffset(lo, hi stream.Offset, reached func(stream.Offset) (bool, error)) (stream.Offset, error) {
	for lo < hi {
		middle := lo + (hi-lo)/2
		ok, err := reached(middle)
		switch {
		case err != nil:
			return 0, err
		case ok:
			hi = middle
		default:
			lo = middle + 1
		}
	}
	return lo, nil
}
