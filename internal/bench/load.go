package bench

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"hash/maphash"
	"iter"
	"net/http"
	"sync/atomic"
	"time"

	"shardstream/internal/bench/client"
	"shardstream/internal/parallel"
	"shardstream/internal/text"
	"shardstream/internal/wait"
)

type Load struct {
	Connections int // each has one request in flight
	Duration    time.Duration
	Size        int     // bytes of data per record, at least client.StampSize
	Keys        int     // partition keys of each connection
	Rate        float64 // records a second over all connections; 0: as many as possible
	Verify      bool    // read everything back and check it
}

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

// Starts paces the requests of one connection until ctx ends. connection is its number, and records the size of each request. For
// each request, Starts yields the time at which its latency begins. If the previous response was late, that is the time when the
// request was due, so that a slow server can't hide its delays (coordinated omission).
func (l Load) Starts(ctx context.Context, began time.Time, connection, records int) iter.Seq[time.Time] {
	var interval time.Duration // between two requests of this connection
	if l.Rate > 0 {
		interval = time.Duration(float64(records*l.Connections) / l.Rate * float64(time.Second))
	}
	return func(yield func(time.Time) bool) {
		// The connections' requests are spread over the interval.
		due := began.Add(interval * time.Duration(connection) / time.Duration(l.Connections))
		// On a busy machine, a short run can be over before its first request. That request is still sent.
		for first := connection == 0; ctx.Err() == nil || (first && ctx.Err() == context.DeadlineExceeded); due = due.Add(interval) {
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

	requests     *tally // has the latencies of those with status 200
	acknowledged atomic.Int64
}

// writer is the part of a load that uses one connection. Only its goroutine may use it until
// the load has ended.
type writer struct {
	puts *puts
	put  *client.Put

	// These fields are for Load.Verify.
	acks []uint64          // by Stamp.Seq: the result of place, or 0 if unacknowledged
	last map[string]string // by shard: the sequence number that was acknowledged last
	bad  []string          // descriptions of wrong acknowledgements
}

func (s *Stream) newPuts(l Load, batch int) *puts {
	keys := l.Keys
	if s.Auto {
		keys = 0
	}
	p := &puts{Load: l, stream: s, format: client.NewFormat(l.Size), batch: batch, requests: newTally()}
	for i := range l.Connections {
		put := s.Target.NewPut(p.format, s.Name, uint32(i), keys, batch)
		p.writers = append(p.writers, &writer{puts: p, put: put, last: map[string]string{}})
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
	parallel.Each(p.writers, len(p.writers), func(i int, w *writer) { w.run(ctx, i) })
	p.took = time.Since(p.began)
}

func (w *writer) run(ctx context.Context, number int) {
	p := w.puts
	conn := p.stream.Target.NewConn()
	defer conn.Close()
	for start := range p.Starts(ctx, p.began, number, w.put.Count()) {
		if p.most > 0 && p.acknowledged.Load() >= p.most {
			return
		}
		first := w.put.Next(int64(time.Since(p.began)))
		if p.Verify {
			w.acks = append(w.acks, make([]uint64, w.put.Count())...)
		}
		// Once a request is sent, ctx does not cancel it: its outcome would be unknown.
		status, response, err := conn.Do(context.WithoutCancel(ctx), w.put.Request)
		switch {
		case err != nil:
			p.requests.fail("(connection)", "")
			_ = wait.For(ctx, 20*time.Millisecond)
		case status != http.StatusOK:
			p.requests.fail(cmp.Or(client.ErrorCode(response), fmt.Sprintf("HTTP %d", status)), client.ErrorMessage(response))
		default:
			p.requests.record(time.Since(start))
			p.acknowledged.Add(w.readResponse(first, response))
		}
	}
}

// putResult is the response of PutRecord, or one record's part of that of PutRecords.
type putResult struct{ ShardID, SequenceNumber, ErrorCode, ErrorMessage string }

// readResponse returns the number of records that a response acknowledges. first is the number of the request's first record.
func (w *writer) readResponse(first uint64, body []byte) (stored int64) {
	p := w.puts
	if !p.Verify && (p.batch == 0 || client.AllStored(body)) {
		return int64(w.put.Count())
	}
	var response struct {
		putResult
		Records []putResult
	}
	err := json.Unmarshal(body, &response)
	if response.SequenceNumber != "" {
		response.Records = []putResult{response.putResult}
	}
	if err != nil || len(response.Records) != w.put.Count() {
		p.requests.fail("(unreadable response)", "")
		return 0
	}
	for i, r := range response.Records {
		if r.ErrorCode != "" {
			p.requests.fail(r.ErrorCode, r.ErrorMessage)
			continue
		}
		stored++
		if p.Verify {
			w.acknowledge(first+uint64(i), r)
		}
	}
	return stored
}

var ackSeed = maphash.MakeSeed()

// place returns a hash of a record's shard and sequence number. It is never 0, which writer.acks uses for "unacknowledged". The
// hash saves memory, because the two texts have 76 characters.
func place(shard, sequence string) uint64 {
	return maphash.String(ackSeed, sequence) ^ 3*maphash.String(ackSeed, shard) | 1
}

func (w *writer) acknowledge(seq uint64, r putResult) {
	w.acks[seq] = place(r.ShardID, r.SequenceNumber)
	last := w.last[r.ShardID]
	if !lessSequence(last, r.SequenceNumber) && len(w.bad) < 10 {
		w.bad = append(w.bad, fmt.Sprintf("%s acknowledged sequence number %s after %s", r.ShardID, r.SequenceNumber, last))
	}
	w.last[r.ShardID] = r.SequenceNumber
}

// lessSequence reports whether a is numerically less than b. "" is less than every number.
func lessSequence(a, b string) bool { return len(a) < len(b) || (len(a) == len(b) && a < b) }

// result returns what run has measured, even with an error. With Load.Verify it first reads everything back.
func (p *puts) result(ctx context.Context, mode string) (*Result, error) {
	r := p.stream.result(mode, p.Connections, p.took)
	r.Size, r.Batch, r.Rate, r.Records = p.Size, p.batch, p.Rate, p.acknowledged.Load()
	r.Bytes = r.Records * int64(p.Size)
	r.finish(p.requests)
	if !p.Verify {
		return r, nil
	}
	var err error
	r.Verified, err = p.verify(context.WithoutCancel(ctx))
	return r, err
}
