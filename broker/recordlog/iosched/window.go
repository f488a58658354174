package iosched

import "time"

const (
	// The window's bounds are in bytes. The smallest window takes 0.5 ms of a volume with 125 MB/s.
	minWindow     = 64 << 10
	smallWindow   = 256 << 10
	initialWindow = 512 << 10
	maxWindow     = 8 << 20
	// Background I/O may add half of the journal's latency, but at least minDelay and at most maxDelay.
	minDelay = 3 * time.Millisecond
	maxDelay = 20 * time.Millisecond
	// baselineExpiry is the time without a write that ran alone, after which writes of catch-up count instead.
	baselineExpiry = 3 * pauseEvery
	// unusedAfter is the time after which a window that is hardly used becomes small again. Its size may come from cached
	// reads or from a volume's burst allowance, and the next replay would fill it at once.
	unusedAfter = time.Second
	// idleAfter is the time without a journal write after which background I/O gets the largest window.
	idleAfter = 10 * time.Second
	// If every journal write for pauseEvery has met background I/O, reads and catch-up pause until one write has run
	// alone. The pause ends anyway after pauseMargin and the time of two writes, or after pauseEvery.
	pauseEvery  = time.Second
	pauseMargin = 50 * time.Millisecond
)

// A window finds the most background I/O that the journal hardly notices, as delay-based congestion control does for a
// network. It compares each journal write with the baseline, which is the latency of the writes that had the disk to
// themselves. So a disk that is merely slow does not shrink the window.
type window struct {
	size          int
	baseline      median[time.Duration]
	baselineBytes median[int]
	peak          int // the most bytes in flight during the current journal write
	usedAt        time.Time
	wroteAt       time.Time
	ranAloneAt    time.Time
	pauseAt       time.Time // zero if the last journal write ran alone
	pausedUntil   time.Time
}

func (w *window) limit() int {
	if time.Since(w.wroteAt) > idleAfter {
		return maxWindow
	}
	return w.size
}

func (w *window) isPaused() bool { return time.Now().Before(w.pausedUntil) }

func (w *window) beginWrite(inFlight int) {
	w.wroteAt, w.peak = time.Now(), inFlight
	if !w.isUsedBy(inFlight) && w.wroteAt.Sub(w.usedAt) > unusedAfter {
		w.size = min(w.size, smallWindow)
	}
}

func (w *window) noteInFlight(bytes int) {
	w.peak = max(w.peak, bytes)
	if w.isUsedBy(bytes) {
		w.usedAt = time.Now()
	}
}

// isUsedBy reports whether the bytes in flight test the window's size. A single reader takes a quarter of it.
func (w *window) isUsedBy(bytes int) bool { return bytes >= w.size/5 }

func (w *window) allowedDelay() time.Duration {
	return min(max(w.baseline.value/2, minDelay), maxDelay)
}

// noteCatchUp learns the baseline of a broker that only catches up, where no write runs alone. A write in the smallest
// window that meets no other I/O comes closest to that.
func (w *window) noteCatchUp(took time.Duration, bytes int) {
	if w.size == minWindow && w.peak <= bytes && time.Since(w.ranAloneAt) > baselineExpiry {
		w.baseline.add(took)
		w.baselineBytes.add(bytes)
	}
}

// endWrite adapts the window to a journal write, of whose bytes liveBytes were not catch-up.
func (w *window) endWrite(took time.Duration, bytes, liveBytes int) {
	allowed := w.allowedDelay()
	if w.peak == 0 {
		w.baseline.add(took)
		w.baselineBytes.add(bytes)
		w.ranAloneAt, w.pauseAt, w.pausedUntil = time.Now(), time.Time{}, time.Time{}
		return
	}
	// Bytes beyond those of the baseline slow a write down too, so background I/O accounts only for its share.
	extraBytes := max(liveBytes-w.baselineBytes.value, 0)
	delay := (took - w.baseline.value).Seconds() * float64(w.peak) / float64(w.peak+extraBytes)
	switch {
	case delay > allowed.Seconds():
		factor := 0.9 * (w.baseline.value + allowed).Seconds() / (w.baseline.value.Seconds() + delay)
		w.size = max(int(float64(w.size)*factor), minWindow)
	case !w.isUsedBy(w.peak):
	case bytes < w.baselineBytes.value/4: // it beats the baseline of much larger writes even after a long wait
	case delay < allowed.Seconds()/2:
		w.size = min(w.size+w.size/8, maxWindow)
	default:
		w.size = min(w.size+w.size/16, maxWindow)
	}
	w.pauseIfDue(took)
}

// pauseIfDue keeps the baseline current while background I/O never stops.
func (w *window) pauseIfDue(took time.Duration) {
	switch now := time.Now(); {
	case w.pauseAt.IsZero():
		w.pauseAt = now.Add(pauseEvery)
	case now.After(w.pauseAt):
		w.pauseAt, w.pausedUntil = time.Time{}, now.Add(min(2*took+pauseMargin, pauseEvery))
	}
}
