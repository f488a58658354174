package iosched

import "time"

const (
	// writeLimit is the fraction of the volume's time above which writes saturate it. They can always use that much.
	writeLimit = 0.5
	// The volume is saturated once writes have exceeded writeLimit by writeBurst, so a single large put does not count.
	// maxExcess limits how long the volume stays saturated after the writes have ended.
	writeBurst = 500 * time.Millisecond
	maxExcess  = 2 * writeBurst
	// smallWrite is the largest journal write, in bytes, whose time shows the volume's latency rather than its throughput.
	smallWrite = 32 << 10
)

// A load measures how much of the volume's time goes to the writes of puts: the journal's and the flushes. Operations that
// run together divide the time by their bytes.
type load struct {
	latency      median // of small journal writes that had the disk to themselves
	journalBytes int    // of the running journal write, without catch-up; 0 if it is small
	transferAt   time.Time
	measuredAt   time.Time
	excess       time.Duration
}

func (l *load) isSaturated() bool { return l.excess > writeBurst }

// beginWrite leaves out the volume's latency, during which other operations could use its whole throughput.
func (l *load) beginWrite(liveBytes int) {
	if liveBytes > smallWrite {
		l.journalBytes, l.transferAt = liveBytes, time.Now().Add(l.latency.value)
	}
}

// measure accounts for the time since its last call, during which the given bytes were in flight.
func (l *load) measure(flushBytes, otherBytes int) {
	now := time.Now()
	if l.transferAt.After(now) {
		l.advance(now, flushBytes, otherBytes)
		return
	}
	l.advance(l.transferAt, flushBytes, otherBytes)
	l.advance(now, flushBytes+l.journalBytes, otherBytes)
}

func (l *load) advance(to time.Time, writeBytes, otherBytes int) {
	elapsed := to.Sub(l.measuredAt)
	if elapsed <= 0 {
		return
	}
	l.measuredAt = to
	share := float64(writeBytes) / float64(max(writeBytes+otherBytes, 1))
	l.excess = min(max(l.excess+time.Duration((share-writeLimit)*float64(elapsed)), 0), maxExcess)
}
