package tails

import (
	"runtime"
	"sync"
	"time"

	"shardstream/internal/shardread"
	pb "shardstream/proto/shardstream/v1"
)

const (
	// eventsPerCPU is the rate of live events, per second, from which they grow instead of becoming more frequent. An
	// event costs about as much CPU time as ten small records, so this rate takes a few percent of a CPU.
	eventsPerCPU = 300
	// largeRecord is the size in bytes from which one record costs more than its event, so that a pause saves little.
	largeRecord = 8 << 10
	// burst is how long the events may exceed that rate, measured as the time that they would take at that rate.
	burst = 200 * time.Millisecond
	// minPause and maxPause bound the time between a reader's event and its next credit.
	minPause = 4 * time.Millisecond
	maxPause = 125 * time.Millisecond
)

// A pacer delays the credits of readers that have just had an event and are at the end of their shards. The busier the
// gateway is, the longer they wait, and the more records their next events have. A reader that has had no event for a while
// has sent its credit, so it gets a new record at once.
type pacer struct {
	interval time.Duration // between two events at the full rate

	mu        sync.Mutex
	busyUntil time.Time // when the events so far would end at the full rate
}

func newPacer() *pacer {
	return &pacer{interval: time.Second / time.Duration(eventsPerCPU*runtime.GOMAXPROCS(0))}
}

// gainsFromPause reports whether an event has small records.
func gainsFromPause(e *pb.TailEvent) bool {
	size := shardread.MeanRecordBytes(e)
	return size > 0 && size < largeRecord
}

// count notes events that gain from a pause.
func (p *pacer) count(events int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	backlog := max(p.busyUntil.Sub(now), 0) + time.Duration(events)*p.interval
	p.busyUntil = now.Add(min(backlog, burst+maxPause))
}

// pause returns how much longer a credit must wait that was queued at a certain time.
func (p *pacer) pause(queued time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	total := max(p.busyUntil.Sub(queued), 0) - burst
	return min(max(total, minPause), maxPause) - time.Since(queued)
}
