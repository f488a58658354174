package sizelimit

// A trim leaves between keepAtLeast and keepAtMost of the limit. The range lets the search end early, and its distance from the
// limit makes trims rare.
const (
	keepAtLeast = 0.90
	keepAtMost  = 0.96
)

// A point is the size of a stream's records from an arrival time on.
type point struct{ ms, bytes int64 }

// findCutoff returns the time, at most latestMs, at which to trim a stream that exceeds its limit at the point low. sizeFrom
// measures the records from a time on.
//
// The search narrows the times between low, from which at least keepAtLeast remains, and high, from which less remains. It
// aims at the middle of the allowed range, and returns low. So a shard that does not respond, and counts as empty, makes the
// stream keep more, and never less.
func findCutoff(sizeFrom func(ms int64) int64, low point, latestMs, limit int64) int64 {
	least, most := int64(keepAtLeast*float64(limit)), int64(keepAtMost*float64(limit))
	high := point{ms: latestMs + 1}
	for step := 0; low.bytes > most && high.ms-low.ms > 1; step++ {
		// Interpolation is right at once for a steady rate. Bisection bounds the steps for bursts.
		share := float64(low.bytes-(least+most)/2) / float64(low.bytes-high.bytes)
		if step%2 == 1 {
			share = 0.5
		}
		ms := min(max(low.ms+int64(share*float64(high.ms-low.ms)), low.ms+1), high.ms-1)
		if p := (point{ms, sizeFrom(ms)}); p.bytes >= least {
			low = p
		} else {
			high = p
		}
	}
	return low.ms
}
