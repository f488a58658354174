package archive

import (
	"context"
	"time"

	"shardstream/metadata"
	"shardstream/stream"
)

// expire adds to the job's change a new start of the archive, past the chunks whose records have all expired or been trimmed.
// That is the first step of their deletion (T2): the sweep deletes the chunks below the start.
//
// A record is gone if it arrived before j.Cutoff, or if a trim by offsets has passed it (metadata.DeletableEnd). Finding the
// first live chunk costs listings, so expire looks only every expireEvery, or when a trim has moved one of these two bounds.
// It does nothing while the archived end is unsure. After the time until, it leaves the work to the next round.
func (a *Archive) expire(ctx context.Context, j *job, until time.Time) error {
	old, end := j.meta.GetArchive(), metadata.ArchivedEnd(j.meta)
	if len(old.GetSpans()) == 0 && j.allowed && j.start > end && j.change == nil && j.sending == nil {
		// The shard has no chunks yet, and its first records have expired before their upload. The start must show that, or a
		// successor would take these offsets for lost chunks.
		change := j.edit()
		change.Start, change.Size = j.start, restoredSizeFrom(j.meta, j.start)
	}
	deletable := metadata.DeletableEnd(j.meta)
	isDue := time.Since(j.expiredAt) >= expireEvery || j.expiredMs < j.trimmedMs || j.expiredTo < deletable
	hasExpired := old.GetFirstMs() < j.Cutoff || old.GetStart() < deletable
	if len(old.GetSpans()) == 0 || old.Unsure || !hasExpired || !isDue {
		return nil
	}
	if !time.Now().Before(until) {
		j.more = true
		return nil
	}
	start, firstMs := end, metadata.ArchivedMs(j.meta)
	if firstMs >= j.Cutoff && deletable < end {
		var err error
		if start, err = a.firstLiveChunk(ctx, j); err != nil {
			return err
		}
		firstMs = a.Examine(ctx, j.id, stream.Offset(start), false).ArrivalMs
	}
	if start > old.Start {
		size, err := a.sizeFrom(ctx, j, start)
		if err != nil {
			return err
		}
		change := j.edit()
		change.Start, change.FirstMs = start, firstMs
		change.Size = size
	}
	j.expiredAt = time.Now()
	j.expiredMs, j.expiredTo = j.Cutoff, deletable
	return nil
}

// firstLiveChunk returns the first offset of the oldest chunk that the shard still needs.
func (a *Archive) firstLiveChunk(ctx context.Context, j *job) (uint64, error) {
	p := part{id: j.id, start: j.meta.Archive.Start, end: metadata.ArchivedEnd(j.meta), shard: j.meta}
	if deletable := metadata.DeletableEnd(j.meta); deletable > p.start {
		c, err := a.objectAt(ctx, p, deletable)
		if err != nil {
			return 0, err
		}
		p.start = max(p.start, c.From)
	}
	return a.search(ctx, p, p.start, j.Cutoff, false)
}
