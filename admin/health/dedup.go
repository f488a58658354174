package health

import (
	"time"

	"shardstream/stream"
)

// dedupWindows reports the brokers that forget puts too early. These are notes, because the remedy needs a rolling restart.
func (x *examiner) dedupWindows() {
	for node, n := range sorted(x.v.Nodes) {
		window := time.Duration(n.Status.GetDedupWindowMs()) * time.Millisecond
		if window > 0 && window < stream.RepeatWindow {
			x.noteTopic("broker", "give the broker more memory, add brokers, or put more records per call; split any shard that gets over 8,000 calls per second",
				"broker %s deduplicates retries for only %d s instead of %d s, so a later retry of a put can be stored twice",
				node, window/time.Second, stream.RepeatWindow/time.Second)
		}
	}
}
