package diskhealth

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// A disk is loaded if the node has appended minLoad bytes within loadWindow. minLoad is small, so that the first burst of a
	// heavy load already counts.
	loadWindow = 10 * time.Second
	minLoad    = 2 << 20
	// delayMemory is how long a slow sync under load counts. It spans the pauses between a saturated disk's bursts of flushes.
	delayMemory = 30 * time.Second
	// The tolerance is toleranceFactor times the longest recent sync under load. A batch can wait for two syncs, the running
	// one and its own, and reads or a burst of flushes can lengthen each of them.
	toleranceFactor = 8
	// MaxTolerance limits Tolerance. If a follower is removed from the in-sync replicas only after this time, a put that has
	// waited for it can still succeed within the gateway's default timeout.
	MaxTolerance = 4 * time.Second
	// A disk is saturated if, within loadWindow, the journal has written saturatedLoad bytes and waited for saturatedBusy, with
	// syncs of saturatedSync on average. Group commit keeps even a fast disk busy, but with short syncs.
	saturatedLoad = 8 << 20
	saturatedBusy = 6 * time.Second
	saturatedSync = 20 * time.Millisecond
)

// Load measures how much the writes of this node delay its disk. All replicas of a shard write the same bytes, so it also
// predicts the delays of healthy peers. The zero value is an idle disk. Its methods may be called concurrently.
type Load struct {
	// OnRelief, if set, is called when saturation or a burst of writes has ended. It must not block.
	OnRelief func()

	tolerance   atomic.Int64
	isSaturated atomic.Bool

	mu      sync.Mutex
	current interval // protected by mu

	// Owned by the caller of endInterval.
	past      []interval // oldest first, for delayMemory
	appended  int64
	lastPause time.Duration
	wasHeavy  bool // the last loadWindow had saturatedLoad bytes
}

// An interval is the time between two checks of the watchdog.
type interval struct {
	end           time.Time
	bytes, syncs  int64
	busy, longest time.Duration // longest becomes 0 if the disk was not loaded
}

// Tolerance returns for how long the load can keep a healthy disk from making progress. It is 0 without load.
func (l *Load) Tolerance() time.Duration { return time.Duration(l.tolerance.Load()) }

// IsSaturated reports whether the disk limits the rate of puts.
func (l *Load) IsSaturated() bool { return l.isSaturated.Load() }

// ObserveJournal records a sync of the journal. It runs on the path of every put, and must not allocate.
func (l *Load) ObserveJournal(took time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.current.syncs++
	l.current.busy += took
	l.current.longest = max(l.current.longest, took)
}

// endInterval updates the results. appended is the total of the bytes that the node has appended, and paused is for how long
// its process has not run since the last call.
func (l *Load) endInterval(now time.Time, appended int64, paused time.Duration) {
	l.mu.Lock()
	ended := l.current
	l.current = interval{}
	l.mu.Unlock()
	ended.end, ended.bytes = now, appended-l.appended
	paused, l.lastPause = max(paused, l.lastPause), paused // a sync that a pause has lengthened can end in the next interval
	ended.busy, ended.longest = max(0, ended.busy-paused), max(0, ended.longest-paused)
	l.appended = appended

	l.past = slices.DeleteFunc(l.past, func(i interval) bool { return now.Sub(i.end) >= delayMemory })
	l.past = append(l.past, ended)
	recent := l.sumSince(now.Add(-loadWindow))
	if recent.bytes < minLoad {
		l.past[len(l.past)-1].longest = 0
	}
	longest := l.sumSince(now.Add(-delayMemory)).longest
	l.tolerance.Store(int64(min(toleranceFactor*longest, MaxTolerance)))
	isHeavy := recent.bytes >= saturatedLoad
	isSaturated := isHeavy && recent.busy >= max(saturatedBusy, time.Duration(recent.syncs)*saturatedSync)
	saturationEnds := l.IsSaturated() && !isSaturated
	heavyLoadEnds := l.wasHeavy && !isHeavy
	if l.OnRelief != nil && (saturationEnds || heavyLoadEnds) {
		l.OnRelief()
	}
	l.wasHeavy = isHeavy
	l.isSaturated.Store(isSaturated)
}

func (l *Load) sumSince(start time.Time) (sum interval) {
	for _, i := range l.past {
		if i.end.After(start) {
			sum.bytes += i.bytes
			sum.syncs += i.syncs
			sum.busy += i.busy
			sum.longest = max(sum.longest, i.longest)
		}
	}
	return sum
}
