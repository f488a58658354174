package membudget

import "context"

// A Hold is a reservation whose size can change. The zero value holds nothing. It is not safe for concurrent use.
type Hold struct {
	share Share
	bytes int64
}

// TrySet changes the reservation to n bytes of a share without waiting, and reports whether it could. A request for more
// than the whole budget gets the whole budget.
func (h *Hold) TrySet(share Share, n int64) bool {
	if share != h.share {
		h.Release()
		h.share = share
	}
	n = min(n, share.budget.Size)
	if n <= h.bytes {
		share.Release(h.bytes - n)
	} else if !share.TryAcquire(n - h.bytes) {
		return false
	}
	h.bytes = n
	return true
}

// Set is like TrySet, but waits as Acquire does. It holds nothing while it waits, so that two callers can't block each
// other. The caller must therefore have dropped what the previous reservation covered.
func (h *Hold) Set(ctx context.Context, share Share, n int64) error {
	if h.TrySet(share, n) {
		return nil
	}
	h.Release()
	n = min(n, share.budget.Size)
	if err := share.Acquire(ctx, n); err != nil {
		return err
	}
	h.bytes = n
	return nil
}

// Shrink releases what the reservation holds above n bytes.
func (h *Hold) Shrink(n int64) {
	if n < h.bytes {
		h.share.Release(h.bytes - n)
		h.bytes = n
	}
}

// Release ends the reservation. The Hold can be used again.
func (h *Hold) Release() {
	h.share.Release(h.bytes)
	h.bytes = 0
}

// IsContended reports whether the reservation holds bytes of a budget for which callers are waiting.
func (h *Hold) IsContended() bool { return h.bytes > 0 && h.share.budget.Waiting() > 0 }

// IsScarce reports whether the reservation holds bytes of a budget for which callers are waiting, or of which its share can't
// get another half.
func (h *Hold) IsScarce() bool {
	return h.IsContended() || (h.bytes > 0 && !h.share.Has(h.share.budget.Size/2))
}

// StarvesOthers reports whether the reservation holds bytes for which a part that holds nothing is waiting.
func (h *Hold) StarvesOthers() bool { return h.bytes > 0 && h.share.starvesOthers() }

// Holds collects reservations that end together. The zero value holds nothing.
type Holds struct{ all []Hold }

// Add takes over a reservation.
func (h *Holds) Add(hold Hold) {
	if last := len(h.all) - 1; last >= 0 && h.all[last].share == hold.share {
		h.all[last].bytes += hold.bytes
		return
	}
	h.all = append(h.all, hold)
}

// Release ends all reservations.
func (h *Holds) Release() {
	for i := range h.all {
		h.all[i].Release()
	}
	h.all = nil
}

// ForReader returns one of an owner's two shares. Readers at the tip of a shard have their own, so a replay leaves them room.
func (b *Budget) ForReader(owner string, atTip bool) Share {
	if atTip {
		return b.For(owner + "\x00tip")
	}
	return b.For(owner + "\x00backlog")
}
