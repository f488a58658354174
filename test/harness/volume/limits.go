// Package volume simulates cloud volumes with limited throughput and IOPS. A volume is ext4 on a loop device, whose
// backing file a child process serves from memory over FUSE. It needs Linux, root and mkfs.ext4.
package volume

import (
	"sync"
	"time"
)

// latency is the time that each request of a limited volume takes after it has left the queue.
const latency = time.Millisecond

// Limits applies to reads and writes together. The zero value means no limits. Otherwise both fields must be positive.
type Limits struct {
	Throughput float64 // bytes per second
	IOPS       float64
}

// A queue serves requests in the order of their arrival, without a burst allowance.
type queue struct {
	mu      sync.Mutex
	limits  Limits
	emptyAt time.Time
}

func (q *queue) setLimits(l Limits) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.limits = l
}

// add returns the time at which a request completes.
func (q *queue) add(now time.Time, bytes int) time.Time {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.limits == (Limits{}) {
		return now
	}
	if q.emptyAt.Before(now) {
		q.emptyAt = now
	}
	seconds := max(float64(bytes)/q.limits.Throughput, 1/q.limits.IOPS)
	q.emptyAt = q.emptyAt.Add(time.Duration(seconds * float64(time.Second)))
	return q.emptyAt.Add(latency)
}
