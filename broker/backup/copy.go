package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"shardstream/broker/archive/chunk"
	"shardstream/internal/bucket"
	"shardstream/internal/shardread"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// chunkBytes is the unpacked size at which a chunk is complete. Tests lower it.
var chunkBytes = 16 << 20

// earlierPins is how many chunks of earlier runs a part pins. A slow run of a copy of the cluster can
// still add rivals to those chunks.
const earlierPins = 8

// copyAll stores the records of the parts that the bucket lacks. The part of an unreadable shard ends
// with what the bucket has.
func (c *creator) copyAll(ctx context.Context, view *metadata.View, parts []*part) error {
	for _, p := range parts {
		c.dropMendedHoles(ctx, shardOf(view, p.Shard), p)
		chunks := c.have[p.dir(c.series)]
		for _, o := range chunks[max(0, len(chunks)-earlierPins):] {
			p.Pins = append(p.Pins, o.CRC)
		}
		for from, to := c.lacks(p, p.Start); from < to && p.Omission == ""; from, to = c.lacks(p, to) {
			c.progress.Total.Add(int64(to - from))
		}
	}
	return each(ctx, parts, func(ctx context.Context, p *part) (err error) {
		ledger := metadata.IsLedger(view.Stream(uint64(p.Shard.Stream)).Stream)
		next, to := c.lacks(p, p.Start)
		for next < to && p.Omission == "" && err == nil && !c.DryRun {
			if next, err = c.copy(ctx, p, next, to, ledger); errors.Is(err, ErrUnreadable) {
				p.Omission, err = err.Error(), nil
			}
			next, to = c.lacks(p, next)
		}
		switch {
		case p.Omission == "":
		case next >= p.End: // a closed shard, of which the bucket has everything
			p.Omission = ""
		case ledger:
			c.usePrevious(p)
		default:
			p.End = next
		}
		err = p.emptyIfGone(err)
		c.findHoles(p)
		return err
	})
}

// dropMendedHoles forgets a part's empty chunks for which the cluster has records again, because an operator
// has restored objects of the archive.
func (c *creator) dropMendedHoles(ctx context.Context, shard *pb.Shard, p *part) {
	dir := p.dir(c.series)
	for i, o := range slices.Backward(c.have[dir]) {
		if givenUp, _ := metadata.IsLossAccepted(shard, o.From); !givenUp || !o.isHole() || o.To <= p.Start || p.Omission != "" {
			continue
		}
		c.tryArchive(ctx, func(ctx context.Context) error {
			r, err := c.source.Read(ctx, p.Shard, o.From)
			if err != nil || len(r.RawBatches) == 0 {
				return err
			}
			b, err := stream.CheckBatch(r.RawBatches[0])
			if err == nil && uint64(b.Base()) < o.To {
				c.have[dir] = slices.Delete(c.have[dir], i, i+1)
			}
			return err
		})
	}
}

// findHoles lists the holes of a part whose copy has ended.
func (c *creator) findHoles(p *part) {
	chunks := slices.Concat(c.have[p.dir(c.series)], p.added)
	slices.SortFunc(chunks, func(x, y object) int { return cmp.Compare(x.From, y.From) })
	chain, _ := (&part{Start: p.Start, End: p.End}).cover(chunks)
	p.Holes = p.holesIn(chain)
}

// lacks returns the first range of a part's offsets from an offset on that the bucket lacks, or an
// empty range. A run copies only such ranges, because the cluster may have lost other records since.
func (c *creator) lacks(p *part, offset uint64) (from, to uint64) {
	chunks := c.have[p.dir(c.series)]
	_, from = (&part{Start: offset, End: p.End}).cover(chunks)
	if i := slices.IndexFunc(chunks, func(o object) bool { return o.From > from }); i >= 0 {
		return from, min(chunks[i].From, p.End)
	}
	return from, p.End
}

// usePrevious gives a ledger's part the entries that the last backup has, or none. Other entries may not
// be a whole state.
func (c *creator) usePrevious(p *part) {
	old := c.previous[p.dir(c.series)]
	if _, reached := old.cover(c.have[p.dir(c.series)]); reached < old.End {
		old = part{}
	}
	p.Start, p.End, p.Pins = old.Start, old.End, old.Pins
}

// copy stores a part's records from next up to end, and returns the offset that it has reached. If the
// shard's start passes the copy, copy moves the part's start, and returns that.
func (c *creator) copy(ctx context.Context, p *part, next, end uint64, ledger bool) (_ uint64, err error) {
	stored, batches, size := next, []stream.Batch(nil), 0 // the open chunk has the offsets [stored, next)
	store := func() error {
		open, content := chunk.Encode(stored, next, batches, true)
		o := bucket.Object{Key: p.dir(c.series) + open.Name(), Size: int64(len(content))}
		if err := c.bucket.Put(ctx, o.Key, content); err != nil {
			return err
		}
		c.written.Store(&o)
		c.progress.Bytes.Add(o.Size)
		p.Pins, p.added = append(p.Pins, open.CRC), append(p.added, object{o, open})
		stored, batches, size = next, nil, 0
		return nil
	}
	// skip gives a hole its own chunk, so that a listing shows the hole.
	skip := func(to uint64) error {
		if size > 0 {
			if err := store(); err != nil {
				return err
			}
		}
		c.progress.Done.Add(int64(to - next))
		next = to
		return store()
	}
	for next < end {
		var r shardread.Response
		if r, err = c.source.Read(ctx, p.Shard, next); err != nil {
			break
		}
		if r.LogStart > next { // the records were trimmed, or a hole follows
			var start uint64
			if start, err = c.source.Locate(ctx, p.Shard, pb.Position_POSITION_TRIM_HORIZON); err != nil {
				break
			}
			if ledger && start > next {
				latest, err := c.source.Locate(ctx, p.Shard, pb.Position_POSITION_LATEST)
				if err != nil {
					return next, err
				}
				p.End = latest
			}
			if start > next && start > p.holeEnd {
				p.Start = min(start, p.End)
				return p.Start, nil
			}
		}
		if len(r.RawBatches) == 0 && r.HighWatermark < p.End {
			return next, fmt.Errorf("shard %s has lost records during the backup: run the backup again", p.Shard)
		}
		from := next
		for _, raw := range r.RawBatches {
			b, err := stream.CheckBatch(raw)
			if err != nil {
				return next, err
			}
			if uint64(b.Base()) >= end {
				break
			}
			if uint64(b.Base()) > next {
				if err := skip(uint64(b.Base())); err != nil {
					return next, err
				}
			}
			c.progress.Done.Add(int64(uint64(b.End()) - next))
			batches, size, next = append(batches, b), size+b.UncompressedLen(), uint64(b.End())
		}
		switch {
		case len(r.RawBatches) == 0 && r.LogStart > next:
			err = skip(min(r.LogStart, end))
		case next == from: // no batch comes before the end, so the rest is a hole
			err = skip(end)
		case next >= end || size >= chunkBytes:
			err = store()
		}
		if err != nil {
			return next, err
		}
	}
	if errors.Is(err, ErrUnreadable) && next > stored {
		if err := store(); err != nil {
			return next, err
		}
	}
	return next, err
}
