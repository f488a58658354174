package bench

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"shardstream/internal/bench/client"
	"shardstream/internal/text"
	"shardstream/internal/wait"
)

// EndToEnd measures the time from a put until a polling reader gets the record. Each shard has one
// reader, which pauses for poll after an empty response. batch has the same meaning as in Put.
func (s *Stream) EndToEnd(ctx context.Context, l Load, batch int, poll time.Duration) (*Result, error) {
	a, reading := newArrivals(ctx, s.newPuts(l, batch))
	defer a.stop()
	for _, shard := range s.shards {
		conn := s.Target.NewConn()
		cursor, err := s.cursor(ctx, conn, shard, "LATEST", 10000)
		if err != nil {
			conn.Close()
			return nil, err
		}
		a.readers.Go(func() {
			defer conn.Close()
			a.poll(reading, cursor, poll)
		})
	}
	r, err := a.measure(ctx, "e2e", 1)
	if err == nil && r.EndToEnd.Records < r.Records {
		r.failure = fmt.Errorf("of %s records put only %s arrived", text.Count(r.Records), text.Count(r.EndToEnd.Records))
	}
	return r, err
}

// arrivals follows the records of a load to its readers.
type arrivals struct {
	*puts
	ages    *tally        // of the records when they were read
	changed chan struct{} // gets a value when a record has arrived
	readers sync.WaitGroup
	cancel  context.CancelFunc
}

// newArrivals also returns the context of the readers. The caller must call stop.
func newArrivals(ctx context.Context, p *puts) (*arrivals, context.Context) {
	reading, cancel := context.WithCancel(ctx)
	return &arrivals{puts: p, ages: newTally(), changed: make(chan struct{}, 1), cancel: cancel}, reading
}

func (a *arrivals) stop() {
	a.cancel()
	a.readers.Wait()
}

// note reports whether a record belongs to the load. If so, it counts the record's arrival.
func (a *arrivals) note(g client.Got) bool {
	stamp, ours := a.format.Read(g.Data)
	if ours {
		a.ages.record(time.Since(a.began) - time.Duration(stamp.Nanos))
		wait.Wake(a.changed)
	}
	return ours
}

// measure runs the load, and waits until each record has arrived copies times, or until none has arrived for five seconds.
// All readers must be at the end of their shards.
func (a *arrivals) measure(ctx context.Context, mode string, copies int) (*Result, error) {
	a.run(ctx, mode)
	for expired := false; !expired && a.ages.count() < a.acknowledged.Load()*int64(copies); {
		select {
		case <-a.changed:
		case <-time.After(5 * time.Second):
			expired = true
		}
	}
	a.stop()
	r, err := a.result(ctx, mode)
	r.EndToEnd = &Arrivals{Records: a.ages.count(), Latency: a.ages.latency()}
	return r, err
}

func (a *arrivals) poll(ctx context.Context, cursor *cursor, pause time.Duration) {
	for ctx.Err() == nil && cursor.iterator != "" {
		caughtUp, err := cursor.next(ctx, func(g client.Got) { a.note(g) })
		switch {
		case err != nil && ctx.Err() == nil:
			a.requests.fail("(reading) "+cmp.Or(ErrorCode(err), "connection"), err.Error())
			_ = wait.For(ctx, max(pause, 10*time.Millisecond))
		case caughtUp:
			_ = wait.For(ctx, pause)
		}
	}
}
