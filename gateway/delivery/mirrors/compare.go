package mirrors

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"shardstream/admin/mirrorcheck"
	"shardstream/gateway/delivery/outcall/source"
	"shardstream/internal/parallel"
	"shardstream/internal/wait"
	"shardstream/metadata"
	"shardstream/stream"
)

// This file reads what the comparison before a replacement needs to know about the source's shards.

// emptyPages is how many empty pages a comparison reads before it treats a record as missing at the source. A wrong guess can
// only make the comparison overestimate the records that a replacement discards.
const emptyPages = 5

// firstAtSource returns the source's first record in a shard from a sequence number on, or its oldest record if number is "".
// It serves as mirrorcheck.ShardComparison.FirstFrom.
func firstAtSource(ctx context.Context, from *source.Stream, shard uint32, number string) (r mirrorcheck.SourceRecord, found bool, _ error) {
	page, err := firstPage(ctx, from, shard, number)
	if number != "" && source.IsInvalidArgument(err) { // the number comes from a promotion that the source never copied
		return r, false, nil
	}
	r.LastCopy, r.HasPredecessors = page.Trim.LastCopy, page.Trim.Ordinal > 1
	if len(page.Records) == 0 {
		return r, false, err
	}
	r.Number, r.Ordinal = page.Records[0].Number, page.Trim.Ordinal
	return r, true, nil
}

// firstPage returns a page with the source's first record from a sequence number on, or an empty page. It waits out the
// limits of the source's shard.
func firstPage(ctx context.Context, from *source.Stream, shard uint32, number string) (_ source.Page, err error) {
	var iterator string
	for pages := 0; pages < emptyPages; {
		var page source.Page
		if iterator == "" {
			iterator, err = from.Iterator(ctx, shard, source.Position{Number: number})
		}
		if iterator != "" {
			page, err = from.NextRecord(ctx, iterator)
		}
		switch {
		case source.IsThrottle(err) && wait.For(ctx, time.Second) == nil:
			continue
		case err != nil:
			return source.Page{}, fmt.Errorf("%s: %w", stream.ShardName(shard), err)
		case len(page.Records) > 0 || page.Next == "" || page.BehindMs == 0:
			return page, nil
		}
		iterator = page.Next
		pages++
	}
	return source.Page{}, nil
}

// relationTo returns which of a stream and its source was promoted last. That is the local stream if a shard of the source
// took puts before any local shard did, which also holds after a reshard, and for a promotion into new shards.
func relationTo(ctx context.Context, local *metadata.Stream, from *source.Stream, described source.Summary, listed []source.Shard) (mirrorcheck.Relation, error) {
	if described.CreatedMs/1000 != local.CreatedMs/1000 { // a mirror inherits the creation time
		return mirrorcheck.Unrelated, nil
	}
	writableS := int64(math.MaxInt64)
	for _, sh := range local.Shards {
		if metadata.IsListed(sh) && !metadata.TakesCopies(sh) {
			writableS = min(writableS, metadata.SecondOfPuts(sh))
		}
	}
	isEarlier, errs := make([]bool, len(listed)), make([]error, len(listed))
	parallel.Each(listed, compareWidth, func(i int, sh source.Shard) {
		if sh.CreatedS >= writableS {
			return
		}
		var page source.Page
		page, errs[i] = firstPage(ctx, from, sh.Number, "")
		wasPromotedEarlier := page.Trim.PromotedS != 0 && page.Trim.PromotedS < writableS
		isEarlier[i] = !page.Trim.Mirrored || wasPromotedEarlier
	})
	if err := cmp.Or(errs...); err != nil {
		return "", err
	}
	if slices.Contains(isEarlier, true) {
		return mirrorcheck.LocalPromotedLast, nil
	}
	return mirrorcheck.SourcePromotedLast, nil
}
