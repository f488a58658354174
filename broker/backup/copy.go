package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"shardstream/internal/rpc"
	"shardstream/internal/shardread"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file reads from the cluster the records that the bucket lacks, and cuts them into chunks. A part is what
// the backup has of one shard. A hole is a range of offsets whose records the cluster has lost.

// chunkBytes is the unpacked size at which a chunk is complete. Tests lower it.
var chunkBytes = 4 << 20

// copyAll stores the records of the parts that the bucket lacks. The part of an unreadable shard ends with what the bucket has.
//
// It first corrects the inventory, by dropping the packs that are obsolete or lost and the holes that have records again. Then it
// copies the gaps of each part. A first backup and the ledgers get only loose chunks.
func (c *creator) copyAll(ctx context.Context, view *metadata.View, parts []*part) error {
	streams := byStream(parts)
	err := each(ctx, streams, func(ctx context.Context, parts []*part) error {
		if !c.DryRun {
			if err := c.releasePacks(ctx, view, parts); err != nil {
				return err
			}
		}
		return c.forgetLostPacks(ctx, parts)
	})
	if err != nil {
		return err
	}
	for _, p := range parts {
		c.dropMendedHoles(ctx, shardOf(view, p.Shard), p)
		held := c.have.of(p).held
		for from, to := held.firstGap(p.Start, p.End); from < to && p.Omission == ""; from, to = held.firstGap(to, p.End) {
			c.progress.Total.Add(int64(to - from))
		}
	}
	packers := make(map[stream.StreamID]*packer)
	for _, parts := range streams {
		// The shards of a ledger drop their entries at different times, so a shared pack would outlive most of its chunks.
		if id := parts[0].Shard.Stream; c.packed && c.last != nil && !isLedger(view, parts[0]) {
			packers[id] = &packer{creator: c, dir: packsDir(c.series, id), set: c.have.packsOf(id), copying: len(parts)}
		}
	}
	return each(ctx, slices.Concat(streams...), func(ctx context.Context, p *part) error {
		k := packers[p.Shard.Stream]
		if err := c.copyPart(ctx, k, p, isLedger(view, p)); err != nil || k == nil {
			return err
		}
		return k.endPart(ctx)
	})
}

func isLedger(view *metadata.View, p *part) bool {
	return metadata.IsLedger(view.Stream(uint64(p.Shard.Stream)).Stream)
}

// copyPart copies the ranges of a part that the bucket lacks. It leaves the other ranges alone, because the cluster may have lost
// their records since. k is nil if the part gets only loose chunks.
//
// If the shard is unreadable, the part gets an omission, and ends at the first offset that the bucket lacks. A ledger can't end
// at an arbitrary offset, so it falls back to the entries of the last backup.
func (c *creator) copyPart(ctx context.Context, k *packer, p *part, ledger bool) (err error) {
	s := c.have.of(p)
	next, to := s.held.firstGap(p.Start, p.End)
	for next < to && p.Omission == "" && err == nil && !c.DryRun {
		if next, err = c.copy(ctx, k, p, next, to, ledger); errors.Is(err, ErrUnreadable) {
			p.Omission, err = err.Error(), nil
			next = p.Start // the last chunk may not have been stored
		}
		next, to = s.held.firstGap(next, p.End)
	}
	switch {
	case p.Omission == "":
	case next >= p.End: // a closed shard, of which the bucket has everything
		p.Omission = ""
	case ledger:
		s.usePrevious(p)
	default:
		p.End = next
	}
	err = p.emptyIfGone(err)
	s.describe(p)
	return err
}

// dropMendedHoles forgets a part's holes for which the cluster has records again, because an operator
// has restored objects of the archive.
func (c *creator) dropMendedHoles(ctx context.Context, shard *pb.Shard, p *part) {
	s := c.have.of(p)
	for _, h := range s.holes.within(p.Start, unbounded) {
		if givenUp, _ := metadata.IsLossAccepted(shard, h.Start); !givenUp || p.Omission != "" {
			continue
		}
		c.tryArchive(ctx, func(ctx context.Context) error {
			r, err := c.source.Read(ctx, p.Shard, h.Start, 1)
			if err != nil || len(r.RawBatches) == 0 {
				return err
			}
			b, err := stream.CheckBatch(r.RawBatches[0])
			if err == nil && uint64(b.Base()) < h.End {
				s.forget(spans{h})
			}
			return err
		})
	}
}

// usePrevious gives a ledger's part the range of entries that the last backup has, or no entries if the bucket lacks some of
// them. Another range might not replay to a complete state.
func (s *stock) usePrevious(p *part) {
	p.Start, p.End = s.previous.Start, s.previous.End
	if s.held.reach(p.Start) < p.End {
		p.Start, p.End = 0, 0
	}
}

// copy stores a part's records from next up to end, and returns the offset that it has reached. It collects batches in an open
// chunk, which it stores at chunkBytes, at a hole, at the end, and if the shard becomes unreadable. Each hole gets an empty
// chunk.
//
// Expiry or a trim can move the shard's start beyond next. copy then moves the part's start there, and returns that offset. The
// exception is a start up to p.holeEnd, because keepLost has extended the part on purpose. If a ledger's start moves, a
// compaction has replaced its entries, so the part's end moves to the ledger's present end, to include the new state.
func (c *creator) copy(ctx context.Context, k *packer, p *part, next, end uint64, ledger bool) (_ uint64, err error) {
	// The open chunk has the offsets [stored, next).
	stored := next
	var batches []stream.Batch
	size := 0
	store := func() error {
		if err := c.store(ctx, k, p, stored, next, batches); err != nil {
			return err
		}
		stored = next
		batches, size = nil, 0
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
	var loans []*rpc.Loan // have the batches of the open chunk
	returnLoans := func() {
		for _, l := range loans {
			l.Return()
		}
		loans = nil
	}
	defer returnLoans()
	for next < end {
		if len(batches) == 0 {
			returnLoans()
		}
		loan := new(rpc.Loan)
		loans = append(loans, loan)
		var r shardread.Response
		if r, err = c.source.Read(ctx, p.Shard, next, readBytes, loan.Option()); err != nil {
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
			batches = append(batches, b)
			size += b.UncompressedLen()
			next = uint64(b.End())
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
