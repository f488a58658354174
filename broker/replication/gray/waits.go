package gray

import (
	"sync"
	"sync/atomic"
	"time"

	"shardstream/broker/replication/replica"
	"shardstream/internal/netpath"
)

// This file measures how long this node's leaders wait for the acknowledgements from each other node. It adds up time
// instead of counting slow batches, because packet loss stalls only a few batches, but each for a long time.

const (
	// minLate is the least delay of an acknowledgement that counts as long, beyond the round trips to the follower and its syncs.
	minLate = 30 * time.Millisecond
	// syncsPerAck is how many syncs an acknowledgement can wait for: the one in progress, and its own.
	syncsPerAck = 2
	// Long waits persist if they occur in persistSeconds of the last windowSeconds, and cover persistTime.
	windowSeconds  = 5
	persistSeconds = 4
	persistTime    = 1500 * time.Millisecond
	// They recur with these values. A lost packet can stall a connection for 200 ms.
	recurSeconds = 2
	recurTime    = 300 * time.Millisecond
)

// A window adds up the time in which at least one batch was waiting, for each of the last seconds.
type window struct {
	seconds [windowSeconds]time.Duration // the current one is first
	counted time.Duration                // the end of the last wait
}

func (w *window) add(wait replica.Wait) {
	w.seconds[0] += max(0, min(wait.Took, wait.Now-w.counted))
	w.counted = max(w.counted, wait.Now)
}

func (w *window) shift() {
	copy(w.seconds[1:], w.seconds[:])
	w.seconds[0] = 0
}

func (w *window) total() (sum time.Duration) {
	for _, d := range w.seconds {
		sum += d
	}
	return sum
}

func (w *window) persists() bool { return w.covers(persistSeconds, persistTime) }

func (w *window) recurs() bool { return w.covers(recurSeconds, recurTime) }

func (w *window) covers(leastSeconds int, leastTime time.Duration) bool {
	seconds := 0
	for _, d := range w.seconds {
		if d > 0 {
			seconds++
		}
	}
	return seconds >= leastSeconds && w.total() >= leastTime
}

// waits describes how long this node's leaders have waited for the followers on one node.
type waits struct {
	distance netpath.Distance
	long     window       // for new batches
	outlying window       // those of long in which another follower was far faster
	anyLane  window       // like outlying, with the batches of a catch-up
	evidence replica.Wait // the last wait of anyLane
}

// A Follower collects the waits for one node. Its methods may be called concurrently.
type Follower struct {
	syncNs atomic.Int64 // the latency of the node's disk, up to minSlowSync

	mu    sync.Mutex
	waits waits
}

// IsShort reports whether a wait is too short to matter. Most are, and need no Follower.
func IsShort(w replica.Wait) bool { return w.Took < minLate }

// Waited counts a wait for an acknowledgement. The wait is long if, without minLate and the follower's syncs, it is still far
// above the round trip to the follower. A long wait is also outlying if it is far above the wait for the shard's other
// follower. Waits during a catch-up count only in anyLane, so they can prolong a finding, but never begin one.
func (f *Follower) Waited(w replica.Wait) {
	f.mu.Lock()
	defer f.mu.Unlock()
	roundTrip := f.waits.distance.RoundTrip()
	syncs := syncsPerAck * time.Duration(f.syncNs.Load())
	if !netpath.IsFarSlower(w.Took-syncs-minLate, 0, roundTrip) {
		return
	}
	if w.Lane == replica.Recent {
		f.waits.long.add(w)
	}
	if w.Peer == "" || !netpath.IsFarSlower(w.Took, w.PeerTook, roundTrip) {
		return
	}
	f.waits.anyLane.add(w)
	f.waits.evidence = w
	if w.Lane == replica.Recent {
		f.waits.outlying.add(w)
	}
}

// SetSyncTime stores the latency that the node reports for its disk. As much of it as a healthy disk may have makes no wait long.
func (f *Follower) SetSyncTime(took time.Duration) { f.syncNs.Store(int64(min(took, minSlowSync))) }

// Pinged counts a round trip that has touched no disk.
func (f *Follower) Pinged(took time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.waits.distance.Add(took)
}

func (f *Follower) current() waits {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.waits
}

// endSecond returns the waits, and begins the next second.
func (f *Follower) endSecond() waits {
	f.mu.Lock()
	defer f.mu.Unlock()
	ended := f.waits
	f.waits.long.shift()
	f.waits.outlying.shift()
	f.waits.anyLane.shift()
	return ended
}
