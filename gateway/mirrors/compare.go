package mirrors

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"shardstream/admin/mirrorcheck"
	"shardstream/gateway/mirrors/source"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// emptyPages is how many empty pages a comparison reads before it takes a record for missing. That can only count too many.
const emptyPages = 5

// shardComparison finds the records of a local shard that the same shard of a source lacks. The source has
// copied a part of them in order, possibly with gaps, and has continued with records of its own.
type shardComparison struct {
	start, end stream.Offset // of the local records
	// numberAt returns the sequence number of a local record.
	numberAt func(stream.Offset) (stream.SequenceNumber, error)
	// firstFrom returns the source's first record at or after a position, and whether there is one.
	firstFrom func(source.Position) (sourceRecord, bool, error)
}

type sourceRecord struct {
	number  stream.SequenceNumber
	ordinal uint64 // counts the shard's records from 1; 0 if the source does not report it
	// lastCopy is the sequence number of a trimmed copy right before this position, or "". It can be set even if there is no record.
	lastCopy string
	// hasPredecessors reports whether the shard has ever had records before this position, which may have no record.
	hasPredecessors bool
}

// shared returns the offsets [from, to) of the local records that the source has too, apart from gaps in its copy.
func (c shardComparison) shared() (from, to stream.Offset, err error) {
	if c.start >= c.end {
		return c.start, c.start, nil
	}
	oldest, found, err := c.firstFrom(source.Position{})
	if err != nil {
		return 0, 0, err
	}
	if last, ok := stream.ParseExactSequence(oldest.lastCopy); ok { // the records up to there are only older, and have not diverged
		c.start, err = firstOffset(c.start, c.end, func(o stream.Offset) (bool, error) {
			n, err := c.numberAt(o)
			return n.Compare(last) > 0, err
		})
	}
	if err != nil || !found {
		return c.start, c.start, err
	}
	from, err = firstOffset(c.start, c.end, func(o stream.Offset) (bool, error) {
		n, err := c.numberAt(o)
		return n.Compare(oldest.number) >= 0, err
	})
	if err != nil || from == c.end {
		return c.start, c.start, err
	}
	isMissing := func(o stream.Offset) (bool, error) {
		n, err := c.numberAt(o)
		if err != nil {
			return false, err
		}
		there, found, err := c.firstFrom(source.Position{Number: n.String()})
		return !found || there.number != n, err
	}
	// Only the last seconds before a failover usually diverge, so the steps double from the end.
	to = c.end
	for step := stream.Offset(1); to > from; step *= 2 {
		probe := to - min(step, to-from)
		missing, err := isMissing(probe)
		if err != nil {
			return 0, 0, err
		}
		if !missing {
			to, err = firstOffset(probe+1, to, isMissing)
			return from, to, err
		}
		to = probe
	}
	return c.start, c.start, nil
}

// countAtSource returns how many of the local records [from, to) the source has, and whether the source can tell.
// The range is the result of shared.
func (c shardComparison) countAtSource(from, to stream.Offset) (count uint64, known bool, err error) {
	if from == to {
		return 0, true, nil
	}
	var ends [2]sourceRecord
	for i, o := range []stream.Offset{from, to - 1} {
		n, err := c.numberAt(o)
		if err != nil {
			return 0, false, err
		}
		if ends[i], _, err = c.firstFrom(source.Position{Number: n.String()}); err != nil || ends[i].ordinal == 0 {
			return 0, false, err
		}
	}
	return ends[1].ordinal - ends[0].ordinal + 1, true, nil
}

// offsetRange has the offsets [from, to).
type offsetRange struct{ from, to stream.Offset }

// gaps returns the runs of local records in [from, to) that the source lacks. The source has the local record at the
// offset to or a later one, and reports ordinals.
func (c shardComparison) gaps(from, to stream.Offset) ([]offsetRange, error) {
	count, _, err := c.countAtSource(from, to+1) // counts one record at or after to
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

// recordRanges returns the ranges of a shard's records that the source lacks. shared is the result of that method.
func (c shardComparison) recordRanges(sh *pb.Shard, shared offsetRange, hasGaps bool) (ranges []mirrorcheck.RecordRange, err error) {
	var gaps []offsetRange
	if hasGaps {
		if gaps, err = c.gaps(shared.from, shared.to-1); err != nil {
			return nil, err
		}
	}
	for i, r := range slices.Concat([]offsetRange{{c.start, shared.from}}, gaps, []offsetRange{{shared.to, c.end}}) {
		records := metadata.RecordsIn(sh, uint64(r.from), uint64(r.to))
		if records == 0 {
			continue
		}
		first, errFirst := c.numberAt(r.from)
		last, errLast := c.numberAt(r.to - 1)
		if err := cmp.Or(errFirst, errLast); err != nil {
			return nil, err
		}
		next := mirrorcheck.RecordRange{First: first.String(), Records: records, Older: i == 0}
		if last.Compare(first) >= 0 {
			next.Last = last.String()
		}
		ranges = append(ranges, next)
	}
	return ranges, nil
}

// firstOffset returns the first offset in [lo, hi) for which reached is true, or hi. reached must stay true from there on.
func firstOffset(lo, hi stream.Offset, reached func(stream.Offset) (bool, error)) (stream.Offset, error) {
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

// firstAtSource is shardComparison.firstFrom. It waits out the limits of the source's shard.
func firstAtSource(ctx context.Context, from *source.Stream, shard uint32, p source.Position) (r sourceRecord, found bool, err error) {
	var iterator string
	for pages := 0; pages < emptyPages; {
		var page source.Page
		if iterator == "" {
			iterator, err = from.Iterator(ctx, shard, p)
		}
		if iterator != "" {
			page, err = from.NextRecord(ctx, iterator)
		}
		switch {
		case source.IsThrottle(err) && wait.For(ctx, time.Second) == nil:
			continue
		case err != nil:
			return r, false, fmt.Errorf("%s: %w", stream.ShardName(shard), err)
		case len(page.Records) > 0:
			return sourceRecord{page.Records[0].Number, page.Trim.Ordinal, page.Trim.LastCopy, page.Trim.Ordinal > 1}, true, nil
		case page.Next == "" || page.BehindMs == 0:
			return sourceRecord{lastCopy: page.Trim.LastCopy, hasPredecessors: page.Trim.Ordinal > 1}, false, nil
		}
		iterator = page.Next
		pages++
	}
	return r, false, nil
}
