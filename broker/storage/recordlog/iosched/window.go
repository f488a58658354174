package iosched

import "time"

// The window is how many bytes of background I/O may be in flight at the volume. It shrinks when a journal write takes much
// longer than the baseline, which is the time of the writes that met no background I/O, and grows otherwise.

const (
	// The window's bounds are in bytes. The smallest window takes 0.5 ms of a volume with 125 MB/s.
	minWindow     = 64 << 10
	smallWindow   = 256 << 10
	initialWindow = 512 << 10
	maxWindow     = 8 << 20
	// Background I/O may add half of the journal's latency, but at least minDelay and at most maxDelay.
	minDelay = 3 * time.Millisecond
	maxDelay = 20 * time.Millisecond
	// baselineExpiry is the time without a write that ran alone, after which writes beside the smallest window count for the
	// baseline instead: see replacesLoneWrite.
	baselineExpiry = 3 * pauseEvery
	// A write is rare if the previous one began rareAfter earlier. It can double the window up to initialWindow, and the baseline
	// is the median of only rareSamples such writes. Otherwise both would take minutes to follow the volume.
	rareAfter   = time.Second
	rareSamples = 3
	// If the volume's queue never empties, the baseline does not notice that the volume has become faster. So after
	// restartAfter writes that were too far apart to fall into a pause, the window restarts at its smallest size.
	restartAfter = 64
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
	gap           time.Duration // between the starts of the last two journal writes
	ranAloneAt    time.Time
	sparseWrites  int       // of puts, since the baseline's last sample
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
	w.gap, w.wroteAt, w.peak = time.Since(w.wroteAt), time.Now(), inFlight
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

// isUsedBy reports whether the bytes in flight are enough to show the effect of the window's size. The threshold is just below
// the quarter of the window that a single reader takes (see SliceOf).
func (w *window) isUsedBy(bytes int) bool { return bytes >= w.size/5 }

func (w *window) allowedDelay() time.Duration {
	return min(max(w.baseline.value/2, minDelay), maxDelay)
}

// addToBaseline adds a journal write to the baseline's medians. If the write took less than half of the baseline although it
// met other I/O, the earlier samples are outdated, and it replaces them all.
func (w *window) addToBaseline(took time.Duration, bytes int) {
	samples := medianSamples
	switch {
	case w.peak > 0 && took < w.baseline.value/2:
		samples = 1
	case w.gap >= rareAfter:
		samples = rareSamples
	}
	w.baseline.addAmong(took, samples)
	w.baselineBytes.addAmong(bytes, samples)
	w.sparseWrites = 0
}

// replacesLoneWrite reports whether a write that has met background I/O must count for the baseline. No write runs alone on a
// broker that only catches up, or whose puts are so rare that they miss the pauses.
func (w *window) replacesLoneWrite(bytes int, isCatchUp bool) bool {
	leastPeak := minWindow
	if isCatchUp { // its own bytes are in flight
		leastPeak = max(leastPeak, bytes)
	}
	return w.size == minWindow && w.peak <= leastPeak && time.Since(w.ranAloneAt) > baselineExpiry
}

// endWrite adapts the window to a journal write, of whose bytes liveBytes were not catch-up. A write that ran alone only
// updates the baseline. For any other, delay is the time that background I/O has added:
//   - Above the allowed delay, the window shrinks at once by the ratio of the allowed to the actual duration, and by another
//     tenth.
//   - The window stays if it was hardly used, or if the write was far smaller than those of the baseline. A short delay proves
//     nothing then.
//   - Below half of the allowed delay, the window grows by an eighth, or up to double after a rare write.
//   - Otherwise it is near its best size, and grows by a sixteenth.
func (w *window) endWrite(took time.Duration, bytes, liveBytes int) {
	if w.peak == 0 {
		w.addToBaseline(took, bytes)
		w.ranAloneAt, w.pauseAt, w.pausedUntil = time.Now(), time.Time{}, time.Time{}
		return
	}
	isCatchUp := liveBytes < bytes/2
	if w.replacesLoneWrite(bytes, isCatchUp) {
		w.addToBaseline(took, bytes)
	}
	allowed := w.allowedDelay()
	// Bytes beyond those of the baseline slow a write down too, so background I/O accounts only for its share.
	extraBytes := max(liveBytes-w.baselineBytes.value, 0)
	delay := (took - w.baseline.value).Seconds() * float64(w.peak) / float64(w.peak+extraBytes)
	switch {
	case delay > allowed.Seconds():
		factor := 0.9 * (w.baseline.value + allowed).Seconds() / (w.baseline.value.Seconds() + delay)
		w.size = max(int(float64(w.size)*factor), minWindow)
	case !w.isUsedBy(w.peak):
	case bytes < w.baselineBytes.value/4:
	case delay < allowed.Seconds()/2:
		rarity := min(w.gap.Seconds()/rareAfter.Seconds(), 1)
		reopened := min(w.size+int(rarity*float64(w.size)), initialWindow)
		w.size = min(max(w.size+w.size/8, reopened), maxWindow)
	default:
		w.size = min(w.size+w.size/16, maxWindow)
	}
	w.pauseIfDue(took)
	if !isCatchUp {
		w.restartIfDue(took)
	}
}

// restartIfDue keeps the baseline current while puts miss the pauses.
func (w *window) restartIfDue(took time.Duration) {
	if w.gap > pauseLength(took) {
		w.sparseWrites++
	}
	if w.sparseWrites >= restartAfter {
		w.size, w.sparseWrites = minWindow, 0
	}
}

func pauseLength(took time.Duration) time.Duration { return min(2*took+pauseMargin, pauseEvery) }

// pauseIfDue keeps the baseline current while background I/O never stops.
func (w *window) pauseIfDue(took time.Duration) {
	switch now := time.Now(); {
	case w.pauseAt.IsZero():
		w.pauseAt = now.Add(pauseEvery)
	case now.After(w.pauseAt):
		w.pauseAt, w.pausedUntil = time.Time{}, now.Add(pauseLength(took))
	}
}
