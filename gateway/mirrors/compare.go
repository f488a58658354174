package mirrors

import (
	"context"
	"fmt"
	"time"

	"shardstream/gateway/mirrors/source"
	"shardstream/internal/wait"
	"shardstream/stream"
)

// emptyPages is how many empty pages a comparison reads before it takes a record for missing. That can only count too many.
const emptyPages = 5

// shardComparison finds the records of a local shard that the same shard of a source lacks. The source has a
// contiguous part of them: it has copied them in order, and has continued with records of its own.
type shardComparison struct {
	start, end stream.Offset // of the local records
	// numberAt returns the sequence number of a local record.
	numberAt func(stream.Offset) (stream.SequenceNumber, error)
	// firstFrom returns the number of the source's first record at or after a position, and whether there is one.
	firstFrom func(source.Position) (stream.SequenceNumber, bool, error)
}

// shared returns the offsets [from, to) of the local records that the source has too.
func (c shardComparison) shared() (from, to stream.Offset, err error) {
	if c.start >= c.end {
		return c.start, c.start, nil
	}
	oldest, found, err := c.firstFrom(source.Position{})
	if err != nil || !found {
		return c.start, c.start, err
	}
	from, err = firstOffset(c.start, c.end, func(o stream.Offset) (bool, error) {
		n, err := c.numberAt(o)
		return n.Compare(oldest) >= 0, err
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
		return !found || there != n, err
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
func firstAtSource(ctx context.Context, from *source.Stream, shard uint32, p source.Position) (n stream.SequenceNumber, found bool, err error) {
	var iterator string
	for pages := 0; pages < emptyPages; {
		var page source.Page
		if iterator == "" {
			iterator, err = from.Iterator(ctx, shard, p)
		}
		if iterator != "" {
			page, err = from.Records(ctx, iterator, 1, nil)
		}
		switch {
		case source.IsThrottle(err) && wait.For(ctx, time.Second) == nil:
			continue
		case err != nil:
			return n, false, fmt.Errorf("%s: %w", stream.ShardName(shard), err)
		case len(page.Records) > 0:
			return page.Records[0].Number, true, nil
		case page.Next == "" || page.BehindMs == 0:
			return n, false, nil
		}
		iterator = page.Next
		pages++
	}
	return n, false, nil
}
