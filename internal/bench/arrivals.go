package bench

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"shardstream/internal/bench/client"
	"shardstream/internal/text"
	"shardstream/internal/wait"
)

// EndToEnd measures the time from a put until a polling reader gets the record. Each shard has one
// reader, which pauses for poll after an empty answer. batch has the same meaning as in Put.
func (s *Stream) EndToEnd(ctx context.Context, l Load, batch int, poll time.Duration) (*Result, error) {
	p := s.newPuts(l, batch)
	a, err := startPolling(ctx, p, poll)
	if err != nil {
		return nil, err
	}
	p.run(ctx, "e2e")
	a.finish(p.acknowledged.Load())
	r, err := p.result(ctx, "e2e")
	if err != nil {
		return nil, err
	}
	latency := newLatency()
	for _, reader := range a.readers {
		latency.Merge(reader.latency)
		if reader.errors > 0 {
			r.Errors["(reading) "+reader.last] += reader.errors
		}
	}
	r.EndToEnd = &Arrivals{Records: a.count.Load(), Latency: summarize(latency)}
	if r.EndToEnd.Records < r.Records {
		r.failure = fmt.Errorf("of %s records put only %s arrived", text.Count(r.Records), text.Count(r.EndToEnd.Records))
	}
	return r, nil
}

// arrivals counts the records of a load that reach its readers.
type arrivals struct {
	puts    *puts
	stop    context.CancelFunc
	wg      sync.WaitGroup // the readers
	count   atomic.Int64
	changed chan struct{} // gets a value when count has grown
}

// arrived reports whether a record belongs to the load. If so, it adds the record's age to latency.
func (a *arrivals) arrived(g client.Got, latency *hdrhistogram.Histogram) bool {
	stamp, ours := a.puts.format.Read(g.Data)
	if ours {
		since := time.Since(a.puts.began) - time.Duration(stamp.Nanos)
		_ = latency.RecordValue(max(1, since.Microseconds()))
	}
	return ours
}

func (a *arrivals) add(n int64) {
	a.count.Add(n)
	wait.Wake(a.changed)
}

// finish waits until want records have arrived, or until none has arrived for five seconds.
// Then it stops the readers.
func (a *arrivals) finish(want int64) {
	const limit = 5 * time.Second
	for expired := false; !expired && a.count.Load() < want; {
		select {
		case <-a.changed:
		case <-time.After(limit):
			expired = true
		}
	}
	a.stop()
	a.wg.Wait()
}

// polling runs one reader per shard, starting at LATEST.
type polling struct {
	arrivals
	readers []*pollingReader
}

type pollingReader struct {
	latency *hdrhistogram.Histogram // microseconds
	errors  int64
	last    string // text of the last error
}

// startPolling returns when every reader is at the end of its shard, so the readers get all records
// that are put afterwards.
func startPolling(ctx context.Context, p *puts, poll time.Duration) (*polling, error) {
	ctx, stop := context.WithCancel(ctx)
	a := &polling{arrivals: arrivals{puts: p, stop: stop, changed: make(chan struct{}, 1)}}
	for _, shard := range p.stream.shards {
		conn := p.stream.Target.NewConn()
		cursor, err := p.stream.cursor(ctx, conn, shard, "LATEST", 10000)
		if err != nil {
			conn.Close()
			a.finish(0)
			return nil, err
		}
		r := &pollingReader{latency: newLatency()}
		a.readers = append(a.readers, r)
		a.wg.Go(func() {
			defer conn.Close()
			a.read(ctx, cursor, r, poll)
		})
	}
	return a, nil
}

func (a *polling) read(ctx context.Context, cursor *cursor, r *pollingReader, poll time.Duration) {
	for ctx.Err() == nil && cursor.iterator != "" {
		arrived := int64(0)
		_, caughtUp, err := cursor.next(ctx, func(g client.Got) {
			if a.arrived(g, r.latency) {
				arrived++
			}
		})
		switch {
		case arrived > 0:
			a.add(arrived)
		case err != nil && ctx.Err() == nil:
			r.errors++
			r.last = err.Error()
			_ = wait.For(ctx, max(poll, 10*time.Millisecond))
		case caughtUp:
			_ = wait.For(ctx, poll)
		}
	}
}
