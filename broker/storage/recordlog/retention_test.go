package recordlog

import (
	"testing"
	"time"

	"shardstream/internal/values"
)

// TestQuietReplicaStaysBounded appends evenly through twice the retention, and trims what expires.
func TestQuietReplicaStaysBounded(t *testing.T) {
	const perRetention = 400
	for _, retention := range []time.Duration{time.Hour, 10 * values.Year, 100 * values.Year} {
		h := newThin(t, 1, manual)
		r := h.Replica(key(0))
		r.SetRetention(retention)
		var mostFiles, mostInMemory int
		var mostBytes, fullBytes int64
		for i := range 2 * perRetention {
			nowMs := h.now.Add((retention / perRetention).Milliseconds())
			h.append(t)
			must(t, flushNow(r))
			dropTail(r)
			if start, want := r.TrimBefore(nowMs-retention.Milliseconds(), r.End()), max(0, i-perRetention); int(start) != want {
				t.Fatalf("%v: the log starts at %d, want %d", retention, start, want)
			}
			h.catchUp()
			must(t, checkpointNow(h.Log))
			files, bytes := h.files(".seg")
			if i == perRetention {
				fullBytes = bytes
			}
			r.mu.Lock()
			inMemory := len(r.segs) + len(r.tallies) + len(r.epochs) + len(r.recent)
			r.mu.Unlock()
			mostFiles, mostInMemory, mostBytes = max(mostFiles, files), max(mostInMemory, inMemory), max(mostBytes, bytes)
		}
		t.Logf("%v: at most %d segments, %d entries in memory, and %d bytes", retention, mostFiles, mostInMemory, mostBytes)
		if mostFiles > segmentsPerRetention+2 || mostInMemory > 3*segmentsPerRetention || mostBytes > fullBytes*5/4 {
			t.Errorf("%v: that is too much; the first retention period took %d bytes", retention, fullBytes)
		}
	}
}
