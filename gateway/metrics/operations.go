package metrics

import (
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"shardstream/gateway/kinesis"
)

// These constants are the arguments of Stream.Op.
const (
	PutRecord = iota
	PutRecords
	GetRecords
	recordOps
)

var recordOpNames = [recordOps]kinesis.Op{kinesis.PutRecord, kinesis.PutRecords, kinesis.GetRecords}

// These match CloudWatch's metrics of the operations that carry records. A series begins with the first call, so streams
// without traffic have none.
var (
	descOpSeconds = desc(prefix+"stream_request_seconds", "Time from a request's header to its response, by stream and operation that carries records.", "stream", "operation")
	descOpSuccess = desc(prefix+"stream_success_total", "Requests that succeeded at least in part, by stream and operation.", "stream", "operation")
	descOpBytes   = desc(prefix+"stream_bytes_total", "Bytes of data and partition keys stored or returned, by stream and operation.", "stream", "operation")
	descOpRecords = desc(prefix+"stream_records_total", "Records of requests, by stream, operation and outcome: ok, throttled or failed.", "stream", "operation", "outcome")
	descExceeded  = desc(prefix+"throughput_exceeded_total", "Refusals because a shard is over its throughput, by stream and direction: records (write) and GetRecords calls (read).", "stream", "direction")
)

// opCounts counts the calls of one operation on one stream.
type opCounts struct {
	calls, micros, successes, bytes atomic.Int64
	ok, throttled, failed           atomic.Int64 // records
	throttledReads                  atomic.Int64 // calls

	// shared is set if the stream has no series of its own. It belongs to Metrics.others, counts each call too, and is what a
	// scrape exports. The stream's own counts then serve only Totals.
	shared *opCounts
}

// Op returns the counts of an operation on the stream.
func (s *Stream) Op(op int) *opCounts { return &s.ops[op] }

// Put counts a PutRecord or PutRecords. ok, throttled and failed are numbers of records.
func (o *opCounts) Put(started time.Time, bytes, ok, throttled, failed int) {
	for ; o != nil; o = o.shared {
		o.countCall(started, ok > 0, ok, bytes)
		o.throttled.Add(int64(throttled))
		o.failed.Add(int64(failed))
	}
}

// Get counts a GetRecords. code is the error code of its response, or "" if it succeeded.
func (o *opCounts) Get(started time.Time, records, bytes int, code string) {
	for ; o != nil; o = o.shared {
		o.countCall(started, code == "", records, bytes)
		if code == kinesis.CodeProvisionedThroughputExceeded {
			o.throttledReads.Add(1)
		}
	}
}

func (o *opCounts) countCall(started time.Time, succeeded bool, records, bytes int) {
	o.calls.Add(1)
	o.micros.Add(time.Since(started).Microseconds())
	if succeeded {
		o.successes.Add(1)
		o.ok.Add(int64(records))
		o.bytes.Add(int64(bytes))
	}
}

func (o *opCounts) seconds() float64 { return float64(o.micros.Load()) / 1e6 }

func (s *Stream) collectOps(out scrape) {
	for op, name := range recordOpNames {
		o, label := &s.ops[op], string(name)
		if o.calls.Load() == 0 {
			continue
		}
		out <- prometheus.MustNewConstSummary(descOpSeconds, uint64(o.calls.Load()), o.seconds(), nil, s.name, label)
		out.counter(descOpSuccess, o.successes.Load(), s.name, label)
		out.counter(descOpBytes, o.bytes.Load(), s.name, label)
		out.counter(descOpRecords, o.ok.Load(), s.name, label, "ok")
		out.counter(descOpRecords, o.throttled.Load(), s.name, label, "throttled")
		out.counter(descOpRecords, o.failed.Load(), s.name, label, "failed")
	}
	single, batch, get := &s.ops[PutRecord], &s.ops[PutRecords], &s.ops[GetRecords]
	if single.calls.Load()+batch.calls.Load() > 0 {
		out.counter(descExceeded, single.throttled.Load()+batch.throttled.Load(), s.name, "write")
	}
	if get.calls.Load() > 0 {
		out.counter(descExceeded, get.throttledReads.Load(), s.name, "read")
	}
}

// Totals has what this gateway has counted for a stream so far.
type Totals struct {
	Puts, PutSeconds float64
	Gets, GetSeconds float64
	FailedRecords    float64 // includes throttled records
}

// Totals returns the stream's own counts, even if it has no series of its own.
func (s *Stream) Totals() Totals {
	get := &s.ops[GetRecords]
	t := Totals{Gets: float64(get.calls.Load()), GetSeconds: get.seconds()}
	for _, put := range []*opCounts{&s.ops[PutRecord], &s.ops[PutRecords]} {
		t.Puts += float64(put.calls.Load())
		t.PutSeconds += put.seconds()
		t.FailedRecords += float64(put.throttled.Load() + put.failed.Load())
	}
	return t
}
