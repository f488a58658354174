package reader

import (
	"context"

	"shardstream/gateway/cluster/leaders"
	"shardstream/internal/shardread"
	pb "shardstream/proto/shardstream/v1"
)

// This file opens the events that a leader has pushed to a tails.Reader. Such a query needs no Fetch.

// Open is like Read for an event that the leader has already sent.
func (r Reader) Open(ctx context.Context, t leaders.Target, q Query, e *pb.TailEvent, b *Buffer) (Page, error) {
	page, err := r.open(ctx, t, q, e, b)
	return r.finish(ctx, t, q, page, err)
}

func (r Reader) open(ctx context.Context, t leaders.Target, q Query, e *pb.TailEvent, b *Buffer) (Page, error) {
	b.Release()
	if err := r.meetFaults(ctx, t, q); err != nil {
		return Page{}, err
	}
	if err := r.Permit(t); err != nil {
		return Page{}, err
	}
	stored := shardread.OfEvent(e, &b.loan)
	if !q.OwnMemory {
		if err := r.reserveFor(ctx, q, stored.FirstUncompressedLen(), b); err != nil {
			return Page{}, err
		}
	}
	return stored.Open(q.From, r.limits(t, q), r.decrypter(ctx, t))
}

// reserveFor waits for the memory to decompress a large batch.
func (r Reader) reserveFor(ctx context.Context, q Query, bytes int, b *Buffer) error {
	if bytes <= defaultBytes {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	if b.large.Set(ctx, r.LargeBatches.ForReader(r.Owner, q.AtTip), shardread.BatchCopies*int64(bytes)) != nil {
		return shardread.ErrNoMemory
	}
	return nil
}

// Measure is like Open, but decompresses nothing and pays nothing. A consumer that reserves memory by the page's size calls
// it first, and then Open if the page's Uncompressed is not 0.
func (r Reader) Measure(ctx context.Context, t leaders.Target, q Query, e *pb.TailEvent) (page Page, _ error) {
	if err := r.meetFaults(ctx, t, q); err != nil {
		return Page{}, explain(t, err)
	}
	err := r.Permit(t)
	if err == nil {
		page, err = shardread.OfEvent(e, nil).Measure(q.From, r.limits(t, q), r.decrypter(ctx, t))
	}
	return page, explain(t, err)
}
