package bench

import (
	"cmp"
	"context"
	"fmt"
	"hash/maphash"
	"iter"
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"shardstream/internal/bench/client"
	"shardstream/internal/text"
	"shardstream/internal/wait"
)

type Load struct {
	Connections int // each has one request in flight
	Duration    time.Duration
	Size        int     // bytes of data per record, at least MinSize
	Keys        int     // partition keys of each connection
	Rate        float64 // records a second over all connections; 0: as many as possible
	Verify      bool    // read everything back and check it
}

// MinSize is the smallest size of a record's data, in bytes.
const MinSize = client.StampSize

// Put measures PutRecords with batch records each, or PutRecord if batch is 0.
func (s *Stream) Put(ctx context.Context, l Load, batch int) (*Result, error) {
	mode := "put"
	if batch > 0 {
		mode = "put-batch"
	}
	p := s.newPuts(l, batch)
	p.run(ctx, mode)
	return p.result(ctx, mode)
}

// Call measures a system that has another API, with the pace and the statistics of Put. It calls
// each function repeatedly in its own goroutine. A call must store the given number of records.
func (l Load) Call(ctx context.Context, records int, connections []func() error) (*Result, error) {
	l.Connections = len(connections)
	began := time.Now()
	ctx, cancel := context.WithDeadline(ctx, began.Add(l.Duration))
	defer cancel()
	var (
		wg      sync.WaitGroup
		mu      sync.Mutex // guards latency
		latency = newLatency()
		errs    = make([]error, l.Connections)
	)
	for i := range l.Connections {
		wg.Go(func() {
			for start := range l.starts(ctx, began, i, records) {
				if errs[i] = connections[i](); errs[i] != nil {
					return
				}
				took := time.Since(start)
				mu.Lock()
				_ = latency.RecordValue(max(1, took.Microseconds())) // fails only above the timeout
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	r := &Result{Seconds: time.Since(began).Seconds(), Requests: latency.TotalCount()}
	r.Records = r.Requests * int64(records)
	r.finish(latency)
	return r, cmp.Or(errs...)
}

// starts paces the requests of one connection until ctx ends. For each request it yields the time at
// which its latency begins. If the previous answer was late, that is the time when the request was due.
func (l Load) starts(ctx context.Context, began time.Time, connection, records int) iter.Seq[time.Time] {
	var interval time.Duration // between two requests of this connection
	if l.Rate > 0 {
		interval = time.Duration(float64(records*l.Connections) / l.Rate * float64(time.Second))
	}
	return func(yield func(time.Time) bool) {
		// The connections' requests are spread over the interval.
		due := began.Add(interval * time.Duration(connection) / time.Duration(l.Connections))
		// On a busy machine, a short run can be over before its first request. That request is still sent.
		for first := connection == 0; ctx.Err() == nil || first && ctx.Err() == context.DeadlineExceeded; due = due.Add(interval) {
			first = false
			start := time.Now()
			if due.After(start) {
				if wait.For(ctx, due.Sub(start)) != nil {
					return
				}
				start = time.Now()
			} else if interval > 0 {
				start = due
			}
			if !yield(start) {
				return
			}
		}
	}
}

// puts is a running load, with one writer per connection.
type puts struct {
	Load
	stream *Stream
	format *client.Format
	batch  int   // records in a PutRecords; 0: PutRecord
	most   int64 // stop after this number of records; 0: no limit

	began   time.Time
	took    time.Duration
	writers []*writer

	acknowledged atomic.Int64
}

// writer is the part of a load that uses one connection. Only its goroutine may use it until
// the load has ended.
type writer struct {
	puts     *puts
	put      *client.Put
	latency  *hdrhistogram.Histogram // microseconds
	requests int64                   // requests answered with status 200
	errors   map[string]int64        // by error code: failed requests, and failed records of a PutRecords
	cause    string                  // the message of an early failure

	// These fields are for Load.Verify.
	acks []uint64          // by Stamp.Seq: the result of place, or 0 if unacknowledged
	last map[string]string // by shard: the sequence number that was acknowledged last
	bad  []string          // descriptions of wrong acknowledgements
}

func newLatency() *hdrhistogram.Histogram {
	return hdrhistogram.New(1, int64(2*client.Timeout/time.Microsecond), 3)
}

func (s *Stream) newPuts(l Load, batch int) *puts {
	keys := l.Keys
	if s.Auto {
		keys = 0
	}
	p := &puts{Load: l, stream: s, format: client.NewFormat(l.Size), batch: batch}
	for i := range l.Connections {
		w := &writer{puts: p, latency: newLatency(), errors: map[string]int64{}, last: map[string]string{}}
		if batch == 0 {
			w.put = s.Target.NewPutRecord(p.format, s.Name, uint32(i), keys)
		} else {
			w.put = s.Target.NewPutRecords(p.format, s.Name, uint32(i), keys, batch)
		}
		p.writers = append(p.writers, w)
	}
	return p
}

// run puts until the time is up, p.most records are acknowledged or ctx ends. It waits for the last
// answers.
func (p *puts) run(ctx context.Context, mode string) {
	last := int64(0)
	defer text.Progress(p.stream.Progress, func(since time.Duration) string {
		n := p.acknowledged.Load()
		rate := text.PerSecond(n-last, since)
		last = n
		return fmt.Sprintf("%s: %s records, now %s/s", mode, text.Count(n), text.Count(rate))
	})()
	p.began = time.Now()
	ctx, cancel := context.WithDeadline(ctx, p.began.Add(p.Duration))
	defer cancel()
	var wg sync.WaitGroup
	for i, w := range p.writers {
		wg.Go(func() { w.run(ctx, i) })
	}
	wg.Wait()
	p.took = time.Since(p.began)
}

func (w *writer) run(ctx context.Context, number int) {
	p := w.puts
	conn := p.stream.Target.NewConn()
	defer conn.Close()
	for start := range p.starts(ctx, p.began, number, w.put.Count()) {
		if p.most > 0 && p.acknowledged.Load() >= p.most {
			return
		}
		first := w.put.Next(int64(time.Since(p.began)))
		// Once a request is sent, ctx does not cancel it: its outcome would be unknown.
		status, answer, err := conn.Do(context.WithoutCancel(ctx), w.put.Request)
		switch {
		case err != nil:
			w.errors["(connection)"]++
			w.readAnswer(first, nil)
			_ = wait.For(ctx, 20*time.Millisecond)
			continue
		case status != 200:
			code := client.ErrorCode(answer)
			if code == "" {
				code = fmt.Sprintf("HTTP %d", status)
			}
			w.fail(code, answer)
			w.readAnswer(first, nil)
			continue
		}
		_ = w.latency.RecordValue(max(1, time.Since(start).Microseconds())) // fails only above the timeout
		w.requests++
		p.acknowledged.Add(w.readAnswer(first, answer))
	}
}

// fail counts an error. It decodes only the first answer with each code, so that failures stay cheap.
func (w *writer) fail(code string, answer []byte) {
	if w.errors[code]++; w.errors[code] == 1 {
		w.cause = cmp.Or(client.ErrorMessage(answer), w.cause)
	}
}

// readAnswer returns the number of records that an answer acknowledges. The answer is nil if
// the request failed. first is the number of the first record in the request.
func (w *writer) readAnswer(first uint64, answer []byte) (stored int64) {
	verify := w.puts.Verify
	if verify {
		for range w.put.Count() {
			w.acks = append(w.acks, 0)
		}
	}
	switch {
	case answer == nil:
		return 0
	case w.puts.batch == 0:
		if !verify {
			return 1
		}
		r, ok := client.ScanPutRecord(answer)
		if !ok {
			w.errors["(unreadable answer)"]++
			return 0
		}
		w.acknowledge(first, r)
		return 1
	case !verify && client.AllStored(answer):
		return int64(w.put.Count())
	}
	n := uint64(0)
	ok := client.ScanPutRecords(answer, func(r client.PutResult) {
		n++
		switch {
		case len(r.ErrorCode) > 0:
			w.fail(string(r.ErrorCode), answer)
			return
		case verify && n <= uint64(w.put.Count()):
			w.acknowledge(first+n-1, r)
		}
		stored++
	})
	if !ok || n != uint64(w.put.Count()) {
		w.errors["(unreadable answer)"]++
	}
	return stored
}

var ackSeed = maphash.MakeSeed()

// place returns a hash of a record's shard and sequence number, never 0. The hash saves
// memory, because the two texts have 76 characters.
func place(shard, sequence []byte) uint64 {
	return maphash.Bytes(ackSeed, sequence) ^ 3*maphash.Bytes(ackSeed, shard) | 1
}

func (w *writer) acknowledge(seq uint64, r client.PutResult) {
	w.acks[seq] = place(r.ShardID, r.SequenceNumber)
	last := w.last[string(r.ShardID)]
	if !lessSequence(last, string(r.SequenceNumber)) && len(w.bad) < 10 {
		w.bad = append(w.bad, fmt.Sprintf("%s acknowledged sequence number %s after %s", r.ShardID, r.SequenceNumber, last))
	}
	w.last[string(r.ShardID)] = string(r.SequenceNumber)
}

// lessSequence reports whether a is numerically less than b. "" is less than every number.
func lessSequence(a, b string) bool {
	if len(a) != len(b) {
		return len(a) < len(b)
	}
	return a < b
}

// result returns what run has measured. With Load.Verify it first reads everything back.
func (p *puts) result(ctx context.Context, mode string) (*Result, error) {
	r := p.stream.result(mode, p.Connections, p.took)
	r.Size, r.Batch, r.Rate, r.Records = p.Size, p.batch, p.Rate, p.acknowledged.Load()
	r.Bytes = r.Records * int64(p.Size)
	latency := newLatency()
	for _, w := range p.writers {
		latency.Merge(w.latency)
		r.Requests += w.requests
		r.addErrors(w.errors)
		r.ErrorMessage = cmp.Or(r.ErrorMessage, w.cause)
	}
	r.finish(latency)
	if !p.Verify {
		return r, nil
	}
	var err error
	r.Verified, err = p.verify(context.WithoutCancel(ctx))
	return r, err
}
