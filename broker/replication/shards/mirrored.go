package shards

import (
	"context"
	"sort"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// In a mirrored shard, a sequence number does not contain the offset, and the log's index has the times of the copy.
// This file finds offsets by the records' origins, which are their sequence numbers and arrival times at the source,
// and the reverse.

func (h *Host) metadataOf(s *hosted) *pb.Shard {
	id := s.Key().Shard
	return h.meta.State().Shard(uint64(id.Stream), id.Number)
}

// findNumber returns the offset of the first visible record whose sequence number is at least number, or above it if after is
// set. The search begins at the offset near.
//
// In a promoted shard, the creation time in the number shows where it comes from. Before the promoted second, it belongs to a
// copied record, and needs a search. With the promoted second, it is this cluster's, and its counter is the offset plus one.
// After the promoted second, the source has made it, and it stands for the first record after the promotion.
func (h *Host) findNumber(ctx context.Context, s *hosted, number string, after bool, near stream.Offset) (stream.Offset, error) {
	n, err := stream.ParseSequence(number)
	if err != nil {
		return 0, &stream.Error{Kind: stream.Invalid, Op: "broker.Locate", Err: err}
	}
	sh := h.metadataOf(s)
	switch promoted := metadata.PromotedSecond(sh); {
	case promoted == 0 || n.Created < promoted:
	case n.Created > promoted || n.Counter == 0:
		// The source has made this number after the promotion. It must skip none of this cluster's records.
		n.SequenceNumber = stream.StartSequence(n.Shard, promoted)
	default: // a number of this cluster has the offset, as in any other shard
		end, err := s.Latest()
		if !after && !n.Behind {
			n.Counter--
		}
		return min(stream.Offset(n.Counter), end), err
	}
	created := metadata.CreatedSecond(sh)
	return h.findOrigin(ctx, s, near, func(o stream.Origin) bool {
		order := o.Sequence(n.Shard, created).Compare(n.SequenceNumber)
		return order > 0 || (order == 0 && !after)
	})
}

// findOrigin returns the offset of the first visible record whose origin has reached a position, or the high watermark.
func (h *Host) findOrigin(ctx context.Context, s *hosted, near stream.Offset, reached func(stream.Origin) bool) (stream.Offset, error) {
	hi, err := s.Latest()
	if err != nil {
		return 0, err
	}
	lo, err := h.Archive.Start(h.whole(s))
	if err != nil {
		return 0, err
	}
	return searchOrigins(lo, hi, near, reached, func(o stream.Offset) (stream.Batch, error) { return h.batchFrom(ctx, s, o) })
}

// searchOrigins returns the offset of the first record in [lo, hi) whose origin has reached a position, or hi. reached must
// be false up to some record, and true from there on. batchFrom returns the first batch that ends after an offset.
//
// It is an exponential search. Its steps double from near on, but never exceed half of the remaining range. Most readers are
// close to near, and older batches cost a read of the disk or the archive. Each probe reads one batch. If all its records
// have reached the position, the search continues before it. If none has, it continues after it. Otherwise the batch has the
// result.
func searchOrigins(lo, hi, near stream.Offset, reached func(stream.Origin) bool, batchFrom func(stream.Offset) (stream.Batch, error)) (stream.Offset, error) {
	found := hi // no record lies in [hi, found)
	for step := stream.Offset(1); lo < hi; {
		probe := min(max(near, lo), hi-1)
		b, err := batchFrom(probe)
		if err != nil {
			return 0, err
		}
		if b == nil || b.Base() >= hi { // a hole
			hi, near = probe, lo+(probe-lo)/2
			continue
		}
		step = max(2*min(step, hi), stream.Offset(b.Count()))
		from, to := max(b.Base(), lo), min(b.End(), hi)
		hasReached := func(i int) bool { return reached(b.Origin(from + stream.Offset(i))) }
		switch first := from + stream.Offset(sort.Search(int(to-from), hasReached)); first {
		case from:
			found, hi = from, min(from, probe)
			near = hi - min(step, (hi-lo+1)/2)
		case to:
			lo = to
			near = lo + min(step, (hi-lo)/2)
		default:
			return first, nil
		}
	}
	return found, nil
}

// batchFrom returns the first visible batch that ends after an offset, or nil.
func (h *Host) batchFrom(ctx context.Context, s *hosted, o stream.Offset) (stream.Batch, error) {
	r, err := h.Archive.Read(ctx, h.whole(s), o, 1, 1)
	if err != nil || len(r.Batches) == 0 {
		return nil, err
	}
	return r.Batches[0], nil
}

// numberBefore returns a sequence number that lies between the record at an offset and the previous record.
func (h *Host) numberBefore(ctx context.Context, s *hosted, o stream.Offset) (string, error) {
	if _, err := s.Latest(); err != nil { // a new leader may not serve the previous record yet
		return "", err
	}
	sh := h.metadataOf(s)
	n := stream.StartSequence(sh.GetNumber(), metadata.CreatedSecond(sh))
	b, err := h.batchFrom(ctx, s, max(o, 1)-1)
	switch {
	case b == nil || o == 0: // no earlier record is visible
	case b.Base() < o:
		n = b.Origin(o-1).Sequence(n.Shard, n.Created)
		n.Behind = true
	case b.Origin(b.Base()).Counter > 0: // the previous record has expired, or is lost
		next := b.Origin(b.Base()).Sequence(n.Shard, n.Created)
		n.Created, n.Counter = next.Created, next.Counter-1
		n.Behind = true
	}
	return n.String(), err
}

// endOfCopy returns the offset after the last copied record of a shard that takes no more copies, and that record's
// sequence number. The number is empty if it is no longer known.
func (h *Host) endOfCopy(ctx context.Context, s *hosted) (end stream.Offset, number string, err error) {
	if _, err := s.AfterCopy(); err != nil {
		return 0, "", err
	}
	sh := h.metadataOf(s)
	end, err = h.findOrigin(ctx, s, stream.MaxCounter, func(o stream.Origin) bool { return o.Created == metadata.PromotedSecond(sh) })
	if err != nil || end == 0 {
		return 0, "", err
	}
	b, err := h.batchFrom(ctx, s, end-1)
	if err != nil || b == nil || b.Base() >= end {
		return end, metadata.TrimmedCopyBefore(sh, uint64(end)), err
	}
	return end, b.Origin(end-1).Sequence(sh.GetNumber(), metadata.CreatedSecond(sh)).String(), nil
}
