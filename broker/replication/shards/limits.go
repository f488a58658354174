package shards

import (
	"iter"
	"math"
	"sync"
	"time"

	"shardstream/internal/throttle"
	"shardstream/stream"
)

// Limits applies Kinesis's limits to the shards that this node leads. Only the leader knows how
// much of a limit is used, so all gateways together have the same limits as a single gateway. The
// next leader starts with unused limits.
type Limits struct {
	elapsed func() time.Duration // a monotonic clock; set once

	mu     sync.Mutex // guards shards; never held during a call that waits
	shards throttle.Table[stream.ShardID, throttle.Shard, *throttle.Shard]
}

func NewLimits(elapsed func() time.Duration) *Limits { return &Limits{elapsed: elapsed} }

// admit returns how many leading records of a batch fit the limits now, given the records' sizes.
// It charges the records only if all fit.
func (l *Limits) admit(id stream.ShardID, sizes iter.Seq[int]) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.elapsed()
	n, _ := l.shards.At(id, now).Write(now, sizes)
	return n
}

// read charges a GetRecords call. It returns Kind Throttled if the call is over the limits.
func (l *Limits) read(id stream.ShardID) error {
	return l.check("broker.read", id, func(s *throttle.Shard, now time.Duration) bool { return s.Read(now) })
}

// addBytes charges the bytes that a GetRecords call has read. It returns Kind Throttled if
// other calls have used up the limit meanwhile.
func (l *Limits) addBytes(id stream.ShardID, bytes int) error {
	return l.check("broker.read", id, func(s *throttle.Shard, now time.Duration) bool { return s.Give(now, bytes) })
}

// iterator charges a GetShardIterator call. It returns Kind Throttled if the call is over
// the limits.
func (l *Limits) iterator(id stream.ShardID) error {
	return l.check("broker.locate", id, func(s *throttle.Shard, now time.Duration) bool { return s.Iterator(now) })
}

func (l *Limits) check(op string, id stream.ShardID, pass func(*throttle.Shard, time.Duration) bool) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now := l.elapsed(); !pass(l.shards.At(id, now), now) {
		return stream.Errorf(stream.Throttled, op, "over the limits of shard %s", id)
	}
	return nil
}

// fanOutLimit limits how fast one subscription may read a shard. A nil fanOutLimit has no limit.
type fanOutLimit struct {
	elapsed func() time.Duration
	*pushed
}

// pushed is what a subscription has got. All its readers share it.
type pushed struct {
	mu   sync.Mutex
	used throttle.FanOut
}

func (l *Limits) fanOut(p *pushed) *fanOutLimit {
	if l == nil {
		return nil
	}
	return &fanOutLimit{elapsed: l.elapsed, pushed: p}
}

// delay returns the time until the next records may be sent.
func (s *fanOutLimit) delay() time.Duration {
	if s == nil {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.used.Delay(s.elapsed())
}

// add charges the records from an offset on.
func (s *fanOutLimit) add(batches []stream.Batch, from stream.Offset) {
	if s != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.used.Pushed(s.elapsed(), bytesRead(batches, from, math.MaxInt, math.MaxInt))
	}
}

// recordSizes returns the size of each record, data and partition key, in order. The gateway
// sends the sizes of encrypted records, because the broker cannot see them. If they do not
// match the batch, recordSizes returns Kind Invalid.
func recordSizes(b stream.Batch, sent []uint32) (iter.Seq[int], error) {
	if !b.Encrypted() || len(sent) == 0 {
		return b.Sizes(), nil
	}
	sum := uint64(0)
	for _, size := range sent {
		sum += uint64(size)
	}
	if len(sent) != b.Count() || sum != uint64(b.DataBytes()) {
		return nil, stream.Errorf(stream.Invalid, "broker.limits", "the batch has %d records of %d bytes, but the gateway sent sizes for %d records of %d bytes", b.Count(), b.DataBytes(), len(sent), sum)
	}
	return func(yield func(int) bool) {
		for _, size := range sent {
			if !yield(int(size)) {
				return
			}
		}
	}, nil
}

// bytesRead returns the size of the records that a gateway returns from these batches:
// records from an offset on, up to maxRecords and maxBytes, but at least one.
func bytesRead(batches []stream.Batch, from stream.Offset, maxRecords, maxBytes int) (bytes int) {
	records := 0
	for _, b := range batches {
		n, size := b.Fit(from, maxRecords-records, maxBytes-bytes, records == 0)
		if records, bytes = records+n, bytes+size; max(from, b.Base())+stream.Offset(n) < b.End() {
			break
		}
	}
	return bytes
}
