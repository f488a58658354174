package throttle

import (
	"iter"
	"time"
)

// Kinesis's limits per shard. Bytes are those of data and partition keys.
var (
	// WriteRecords and WriteBytes limit puts.
	WriteRecords = Rate{PerSecond: 1000, Burst: 1000}
	WriteBytes   = Rate{PerSecond: 1 << 20, Burst: 1 << 20}
	// LargeBytes limits puts too. Its burst is ten times that of WriteBytes, but only records larger
	// than LargeRecord can use the extra burst; see writes.
	LargeBytes = Rate{PerSecond: 1 << 20, Burst: 10 << 20}

	// ReadCalls and ReadBytes limit GetRecords.
	ReadCalls = Rate{PerSecond: 5, Burst: 5}
	ReadBytes = Rate{PerSecond: 2 << 20, Burst: 2 << 20}

	// IteratorCalls limits GetShardIterator.
	IteratorCalls = Rate{PerSecond: 5, Burst: 5}

	// FanOutBytes limits what a shard pushes to one consumer.
	FanOutBytes = Rate{PerSecond: 2 << 20, Burst: 2 << 20}
)

// LargeRecord is the size in bytes of the largest record that WriteBytes can admit.
const LargeRecord = 1 << 20

// Shard holds how much of a shard's limits is used. The zero value is idle.
type Shard struct {
	writes    writes
	reads     reads
	iterators Bucket
}

// writes has two buckets of bytes. Every record takes from large, so no mix of records
// exceeds the shard's rate. Records up to LargeRecord also take from bytes, which
// has a burst of only one second. So only larger records can use what the shard saved
// up in a pause.
type writes struct {
	records, bytes, large Bucket
}

func (w *writes) take(now time.Duration, size int64) bool {
	after := *w
	size = min(size, LargeBytes.Burst) // the largest record exceeds the burst by its key
	if !after.records.Take(WriteRecords, now, 1) || !after.large.Take(LargeBytes, now, size) {
		return false
	}
	if size <= LargeRecord && !after.bytes.Take(WriteBytes, now, size) {
		return false
	}
	*w = after
	return true
}

// Write checks records of these sizes, in this order, against the limits. If all
// pass, it charges them. If not, it charges nothing and returns how many leading
// records would have passed.
func (s *Shard) Write(now time.Duration, sizes iter.Seq[int]) (pass int, all bool) {
	after := s.writes
	for size := range sizes {
		if !after.take(now, int64(size)) {
			return pass, false
		}
		pass++
	}
	s.writes = after
	return pass, true
}

// reads lets a call return more bytes than the bucket has. Once the bucket is empty, all calls are
// refused until it is full again: for one second after a read of 2 MiB, and for five seconds after a
// read of 10 MiB. Kinesis does the same.
type reads struct {
	calls, bytes Bucket
	shut         bool // refuse calls until bytes is full
}

func (r *reads) isShut(now time.Duration) bool {
	r.shut = r.shut && !r.bytes.Full(ReadBytes, now)
	return r.shut
}

// Read reports whether a GetRecords may read, and if so charges the call.
func (s *Shard) Read(now time.Duration) bool {
	return !s.reads.isShut(now) && s.reads.calls.Take(ReadCalls, now, 1)
}

// Give reports whether a GetRecords may return the bytes that it read, and if so charges them. Give
// refuses if a concurrent call has used up the limit since Read.
func (s *Shard) Give(now time.Duration, bytes int) bool {
	if s.reads.isShut(now) {
		return false
	}
	s.reads.bytes.Overdraw(ReadBytes, now, int64(bytes))
	s.reads.shut = s.reads.bytes.Used(ReadBytes, now) >= ReadBytes.Burst
	return true
}

// Iterator reports whether a GetShardIterator passes, and if so charges the call.
func (s *Shard) Iterator(now time.Duration) bool {
	return s.iterators.Take(IteratorCalls, now, 1)
}

// Idle reports whether all buckets are full. The shard then behaves like the zero value.
func (s *Shard) Idle(now time.Duration) bool {
	w, r := &s.writes, &s.reads
	return w.records.Full(WriteRecords, now) && w.bytes.Full(WriteBytes, now) && w.large.Full(LargeBytes, now) &&
		r.calls.Full(ReadCalls, now) && r.bytes.Full(ReadBytes, now) && s.iterators.Full(IteratorCalls, now)
}

// FanOut holds how much a consumer has used of FanOutBytes on one shard. It refuses
// nothing; the sender waits for Delay. The zero value is idle.
type FanOut struct{ bytes Bucket }

// Delay returns the time until the next push; 0 means now. A push may overdraw the
// bucket. The next push then waits until the bucket is no longer empty.
func (f *FanOut) Delay(now time.Duration) time.Duration {
	return f.bytes.Delay(FanOutBytes, now, FanOutBytes.Burst-1)
}

// Pushed charges a push.
func (f *FanOut) Pushed(now time.Duration, bytes int) {
	f.bytes.Overdraw(FanOutBytes, now, int64(bytes))
}
