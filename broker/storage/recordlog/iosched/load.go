package iosched

import "time"

const (
	// writeLimit is the fraction of the volume's time above which writes saturate it. They can always use that much.
	writeLimit = 0.5
	// writesPerPut is how often a put's bytes are written: to the journal, and later to a segment.
	writesPerPut = 2
	// The volume is saturated once writes have exceeded writeLimit by writeBurst, so a single large put does not count.
	// maxExcess limits how long the volume stays saturated after the writes have ended.
	writeBurst = 500 * time.Millisecond
	maxExcess  = 2 * writeBurst
	// smallWrite is the largest journal write, in bytes, whose time shows the volume's latency rather than its throughput.
	smallWrite = 32 << 10
)

// A load estimates how much of the volume's time goes to the writes of puts. It measures only the journal, because flushes
// come in bursts that fill the volume at any load, and include catch-up. Operations that run together divide the time by their bytes.
//
// excess works like a leaky bucket. It grows while the writes take more than writeLimit of the time, and shrinks while they
// take less. For example, a journal that writes large frames without a pause has a share of 2 (writesPerPut). excess then grows
// by 1.5 s per second, and the volume counts as saturated after a third of a second.
type load struct {
	latency      median[time.Duration] // per round trip of the small journal writes that had the disk to themselves
	journalBytes int                   // of the running journal write, without catch-up; 0 if it is small
	// transferAt is when the running journal write has waited out the volume's latency, and begins to transfer bytes.
	transferAt   time.Time
	measuredAt   time.Time
	excess       time.Duration
	assumedUntil time.Time // see AssumeSaturated
}

func (l *load) isSaturated() bool {
	return l.excess > writeBurst || l.measuredAt.Before(l.assumedUntil)
}

// beginWrite notes the start of a journal write. The write's latency does not count as load, because other operations could use
// the volume's whole throughput meanwhile.
func (l *load) beginWrite(liveBytes int, latency time.Duration) {
	if liveBytes > smallWrite {
		l.journalBytes, l.transferAt = liveBytes, time.Now().Add(latency)
	}
}

// measure accounts for the time since its last call, during which otherBytes were in flight beside the journal's.
func (l *load) measure(otherBytes int) {
	now := time.Now()
	if l.transferAt.After(now) {
		l.advance(now, 0)
		return
	}
	l.advance(l.transferAt, 0)
	l.advance(now, writesPerPut*float64(l.journalBytes)/float64(max(l.journalBytes+otherBytes, 1)))
}

// advance accounts for the time from measuredAt until to, of which the writes of puts took the given share.
func (l *load) advance(to time.Time, share float64) {
	elapsed := to.Sub(l.measuredAt)
	if elapsed <= 0 {
		return
	}
	l.measuredAt = to
	l.excess = min(max(l.excess+time.Duration((share-writeLimit)*float64(elapsed)), 0), maxExcess)
}
