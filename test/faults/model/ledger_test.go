package model

import (
	"slices"
	"strings"
	"time"

	"shardstream/test/harness/history"
)

// The ledger decides which records a trim or a size limit may delete. It uses only the test's own requests and the
// arrival times that readers have seen, and never the cutoff or the sizes that the cluster reports.

// keptBytes is how much a size limit must leave.
const keptBytes = sizeLimit * 9 / 10

// noteArrivals remembers the arrival times that a reader has seen, and returns the records without them.
func (w *world) noteArrivals(arrivals []history.Arrival) (reads []history.Read) {
	for _, a := range arrivals {
		if first, seen := w.arrivals[a.Read]; seen && !first.Equal(a.Arrived) {
			w.failf("the arrival time of %s has changed from %v to %v", a.Value, first, a.Arrived)
		}
		w.arrivals[a.Read] = a.Arrived
		reads = append(reads, a.Read)
	}
	return reads
}

// arrival returns a record's ApproximateArrivalTimestamp. If no reader has seen the record, it returns the start of the put.
func (w *world) arrival(r record) time.Time {
	if arrived, seen := w.arrivals[r.Read]; seen {
		return arrived.Round(time.Millisecond) // the API has seconds in floating point
	}
	return r.sent.Truncate(time.Millisecond)
}

// bookTrim removes the records that a successful trim covers.
func (w *world) bookTrim(s *stream, before time.Time) {
	w.dropTrimmed(s, func(r record) bool { return w.arrival(r).Before(before) })
	if before.After(s.trimmedBefore) {
		s.trimmedBefore = before
	}
}

// bookLimit removes the records that a size limit has deleted, after checking that the limit covers them. The limit must
// no longer be in force.
func (w *world) bookLimit(s *stream, reads []history.Read) {
	w.auditLimit(s, reads)
	readable := valueSet(reads)
	for _, gone := range s.missingFrom(reads) {
		for _, kept := range s.filter(func(r record) bool { return readable[r.Value] }) {
			// A mirror copies its shards independently, and keeps an older record that it copies after the deletion.
			copiedLater := s.stage == copying && kept.stored == w.step() && kept.ShardID != gone.ShardID
			if w.arrival(kept).Before(w.arrival(gone)) && !copiedLater {
				w.failf("the size limit has deleted %s, and keeps the older %s", gone.Value, kept.Value)
			}
		}
	}
	w.dropTrimmed(s, func(r record) bool { return !readable[r.Value] })
}

// auditLimit fails if a record is unreadable although the newer records do not fill the size limit.
func (w *world) auditLimit(s *stream, reads []history.Read) {
	missing := s.missingFrom(reads)
	if len(missing) == 0 {
		return
	}
	newest := slices.MaxFunc(missing, func(a, b record) int { return w.arrival(a).Compare(w.arrival(b)) })
	newerBytes := 0
	for _, r := range s.records {
		if w.arrival(r).After(w.arrival(newest)) {
			newerBytes += r.maxSize()
		}
	}
	if newerBytes < keptBytes {
		w.failf("the size limit of %d bytes has deleted %s, although all newer records take at most %d bytes; %d of %d records are left",
			sizeLimit, newest.Value, newerBytes, len(reads), len(s.records))
	}
}

// auditTrimmed fails if a trimmed record is readable.
func (w *world) auditTrimmed(s *stream, reads []history.Read) {
	readable := valueSet(reads)
	for _, r := range s.trimmed {
		if readable[r.Value] {
			w.failf("%s is readable in %s after a successful trim; it arrived at %v", r.Value, r.ShardID, w.arrival(r))
		}
	}
}

// maxSize returns an upper bound of the bytes that a record adds to its stream's size.
func (r record) maxSize() int {
	const overhead = 256 // headers, the partition key, encryption, and compressed filler
	return len(strings.Replace(r.Value, filler, "", 1)) + overhead
}

// missingFrom returns the acknowledged records that a reader has not received.
func (s *stream) missingFrom(reads []history.Read) []record {
	readable := valueSet(reads)
	return s.filter(func(r record) bool { return r.ShardID != "" && !readable[r.Value] })
}

func valueSet(reads []history.Read) set {
	all := set{}
	for _, r := range reads {
		all[r.Value] = true
	}
	return all
}

func (w *world) dropTrimmed(s *stream, isTrimmed func(record) bool) {
	gone := s.filter(isTrimmed)
	s.trimmed = slices.Concat(s.trimmed, gone)
	s.records = s.filter(func(r record) bool { return !isTrimmed(r) })
	w.trimmedRecords += len(gone)
	w.meet("trims", s, values(gone)...)
}
