package bench

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"shardstream/internal/bench/client"
	"shardstream/internal/text"
	"shardstream/internal/wait"
)

type Drain struct {
	Connections int // each reads a share of the shards
	Duration    time.Duration
	Limit       int  // maximum number of records in one GetRecords
	Records     int  // number of records to put first if Open created the stream
	Size        int  // bytes of data in each of those records
	Repeat      bool // at the end of the stream, start again until Duration is over
}

// Get measures GetRecords. It reads from the stream's beginning to its end, for at most d.Duration.
func (s *Stream) Get(ctx context.Context, d Drain) (*Result, error) {
	if s.created && d.Records > 0 {
		p := s.newPuts(Load{Connections: 4, Duration: time.Hour, Size: d.Size, Keys: 1000}, 500)
		p.most = int64(d.Records)
		p.run(ctx, "filling")
		if filled, _ := p.result(ctx, "filling"); filled.Err() != nil {
			return nil, filled.Err()
		}
	}
	var readers []*drainReader
	for i := range min(d.Connections, len(s.shards)) {
		r := &drainReader{latency: newLatency(), errors: map[string]int64{}}
		for j := i; j < len(s.shards); j += d.Connections {
			r.shards = append(r.shards, s.shards[j])
		}
		readers = append(readers, r)
	}
	var records, bytes atomic.Int64
	stop := text.Progress(s.Progress, func(time.Duration) string {
		return fmt.Sprintf("get: %s records, %s", text.Count(records.Load()), text.Bytes(bytes.Load()))
	})
	ctx, cancel := context.WithTimeout(ctx, d.Duration)
	defer cancel()
	began := time.Now()
	var wg sync.WaitGroup
	for _, r := range readers {
		wg.Go(func() {
			conn := s.Target.NewConn()
			defer conn.Close()
			for again := true; again; again = d.Repeat && r.failed == nil && ctx.Err() == nil {
				r.failed = r.read(ctx, s, conn, d.Limit, &records, &bytes)
			}
		})
	}
	wg.Wait()
	result := s.result("get", len(readers), time.Since(began))
	stop()

	result.Records, result.Bytes = records.Load(), bytes.Load()
	latency := newLatency()
	var errs []error
	for _, r := range readers {
		errs = append(errs, r.failed)
		latency.Merge(r.latency)
		result.Requests += r.requests
		result.addErrors(r.errors)
	}
	if result.Records > 0 {
		result.Size = int(result.Bytes / result.Records)
	}
	result.finish(latency)
	return result, errors.Join(errs...)
}

// drainReader reads some of the shards over one connection.
type drainReader struct {
	shards   []string
	latency  *hdrhistogram.Histogram // microseconds
	requests int64
	errors   map[string]int64
	failed   error
}

func (r *drainReader) read(ctx context.Context, s *Stream, conn *client.Conn, limit int, records, bytes *atomic.Int64) error {
	for _, shard := range r.shards {
		cursor, err := s.cursor(ctx, conn, shard, "TRIM_HORIZON", limit)
		if err != nil {
			return unlessEnded(ctx, err)
		}
		for caughtUp := false; !caughtUp && ctx.Err() == nil; {
			var n int
			var size int64
			start := time.Now()
			n, caughtUp, err = cursor.next(ctx, func(g client.Got) { size += int64(decodedSize(g.Data)) })
			if err != nil {
				var api *apiError
				if !errors.As(err, &api) || api.code != "ProvisionedThroughputExceededException" {
					return unlessEnded(ctx, err)
				}
				r.errors[api.code]++
				_ = wait.For(ctx, 200*time.Millisecond)
				continue
			}
			_ = r.latency.RecordValue(max(1, time.Since(start).Microseconds()))
			r.requests++
			records.Add(int64(n))
			bytes.Add(size)
		}
	}
	return nil
}

// unlessEnded returns err, or nil if ctx has ended: a cancelled read is not a failure.
func unlessEnded(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// decodedSize returns the size of the data that a base64 text encodes.
func decodedSize(b []byte) int {
	n := len(b) / 4 * 3
	for i := len(b) - 1; i >= 0 && b[i] == '='; i-- {
		n--
	}
	return n
}
