package iosched

import (
	"time"

	"shardstream/internal/wait"
)

// The journal's writes are never queued, but it reports them here. On a saturated volume, each of its bytes gives the other
// classes credit, and it waits briefly until they have spent that.

const (
	// creditSlack is the credit, in bytes, that a class may have without holding back the journal. It keeps both busy.
	creditSlack = 256 << 10
	// The journal yields for at most yieldFactor times its previous write's duration, and at most for maxYield. So reads
	// that hang can't stop puts.
	yieldFactor = 2
	maxYield    = 1500 * time.Millisecond
	// reserveFor is how long a call of ReserveRepairShare or AssumeSaturated lasts.
	reserveFor = 2 * time.Second
)

// AwaitJournalTurn waits while the volume is saturated and reads have not had their share.
func (s *Scheduler) AwaitJournalTurn() {
	for pause := s.journalPause(); pause > 0; pause = s.journalPause() {
		select {
		case <-time.After(pause):
		case <-s.creditSpent:
		}
	}
}

// journalPause returns how long the journal must wait before it asks again.
func (s *Scheduler) journalPause() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.measureLocked()
	// The other classes need no help: Admit holds back puts for flushes, and catch-up itself waits for the journal.
	for _, class := range []Class{Repair, Replay} {
		if s.creditLocked(class) > creditSlack && s.hasDemandLocked(class) {
			return min(time.Until(s.yieldUntil), idleGap)
		}
	}
	return 0
}

// BeginJournalWrite reports that the journal starts a write, which needs one or more consecutive requests to the disk. Its writes
// must not overlap.
func (s *Scheduler) BeginJournalWrite(bytes, roundTrips int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.measureLocked()
	s.roundTrips = roundTrips
	s.load.beginWrite(s.liveBytesLocked(bytes), time.Duration(roundTrips)*s.load.latency.value)
	s.window.beginWrite(s.inFlightLocked())
}

// EndJournalWrite reports that write's size, and how long it took to become durable.
func (s *Scheduler) EndJournalWrite(bytes int, took time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.measureLocked()
	s.load.journalBytes = 0
	roundTrips := time.Duration(s.roundTrips)
	// Only a small write that met no background I/O shows the volume's latency.
	if bytes <= smallWrite && s.window.peak == 0 {
		s.load.latency.add(took / roundTrips)
	}
	s.yieldUntil = time.Now().Add(min(yieldFactor*took, maxYield))
	liveBytes := s.liveBytesLocked(bytes)
	if s.load.isSaturated() {
		s.grantLocked(liveBytes)
	}
	// A write to a new journal file needs more round trips than one to a reused file. The window compares both kinds, so remove
	// the time of the extra round trips.
	took = max(took-(roundTrips-1)*s.load.latency.value, took/roundTrips)
	s.window.endWrite(took, bytes, liveBytes)
	s.dispatchLocked()
}

// TransferTime returns the duration of the last journal write without the volume's usual latency.
func (s *Scheduler) TransferTime(took time.Duration) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return took - time.Duration(s.roundTrips)*s.load.latency.value
}

// grantLocked adds credit to each class that has demand: its weight for each of putBytes, the live bytes of a journal write.
func (s *Scheduler) grantLocked(putBytes int) {
	var shares [classes]float64
	for class := range Class(classes) {
		if s.hasDemandLocked(class) {
			shares[class] = weights[class]
		}
	}
	competing := shares[CatchUp] + shares[Repair] + shares[Replay]
	for class, share := range shares {
		if Class(class) != Flush && competing > maxWeight {
			share *= maxWeight / competing
		}
		c := &s.classes[class]
		earned := int(share * float64(putBytes))
		c.credit = min(c.credit+earned, maxCredit)
		// granted decays by only a quarter per write, so that it remembers the large writes across the small ones between them.
		c.granted = max(earned, c.granted-c.granted/4)
	}
}

// liveBytesLocked returns the part of a journal write that is not catch-up.
func (s *Scheduler) liveBytesLocked(bytes int) int { return max(bytes-s.classes[CatchUp].inFlight, 0) }

// JournalClosed reports that no more journal writes follow, so other I/O may use the whole disk.
func (s *Scheduler) JournalClosed() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.window = window{}
}

// ReserveRepairShare keeps the share of the class Repair free for a moment, although nothing reads. It is for a follower
// that catches up from memory: if puts filled this volume, a follower with an equal volume would never come closer.
func (s *Scheduler) ReserveRepairShare() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reservedUntil = time.Now().Add(reserveFor)
}

// IsSaturated reports whether this volume's own puts saturate it.
func (s *Scheduler) IsSaturated() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.measureLocked()
	return s.load.excess > writeBurst
}

// SharesByBytes reports whether the volume is saturated, or is assumed to be.
func (s *Scheduler) SharesByBytes() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.measureLocked()
	return s.load.isSaturated()
}

// AssumeSaturated makes the volume count as saturated for reserveFor, so that classes earn credit. It is for a follower whose
// leader is saturated. Only some of the leader's puts reach that follower live, so it measures a low load, but its catch-up
// must be faster than all of them.
func (s *Scheduler) AssumeSaturated() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.load.assumedUntil = time.Now().Add(reserveFor)
}

// spendLocked takes an admitted request's cost from its class's credit.
func (s *Scheduler) spendLocked(r *request) {
	if c := &s.classes[r.class]; c.credit > 0 {
		c.credit = max(c.credit-r.cost, 0)
		wait.Wake(s.creditSpent)
	}
}
