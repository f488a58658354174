//go:build linux

package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"shardstream/internal/bench"
	"shardstream/internal/bench/client"
	"shardstream/internal/parallel"
	"shardstream/internal/wait"
)

const (
	rowMapped    = "a backlog, records/s"
	rowMappedP99 = "put to handler at 500 records/s: p99, ms"
	rowIdleAll   = "idle servers together, % of a core"
)

// createMapping maps a stream to the function f, with a qualifier that makes the mapping unique.
func (s *system) createMapping(ctx context.Context, streamARN string, qualifier, batchSize int) error {
	body, _ := json.Marshal(object{"FunctionName": fmt.Sprint("f:", qualifier), "EventSourceArn": streamARN, "StartingPosition": "TRIM_HORIZON", "BatchSize": batchSize})
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, s.endpoint+"/2015-03-31/event-source-mappings", bytes.NewReader(body))
	if err != nil {
		return err
	}
	answer, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if text, _ := io.ReadAll(answer.Body); answer.StatusCode != http.StatusAccepted {
		return fmt.Errorf("CreateEventSourceMapping: %s %.300s", answer.Status, text)
	}
	return nil
}

var mappingsDimension = dimension{
	name: "mappings", sizes: []int{10, 1000},
	caption: "Idle event source mappings, ten on each stream of 4 shards, on three brokers and a gateway.",
	prepare: func(ctx context.Context, s *system, n int) error {
		if err := s.populate(ctx, 3, n/perStream, 4); err != nil {
			return err
		}
		err := s.inParallel(ctx, n, func(_ caller, i int) error { return s.createMapping(ctx, streamARN(i/perStream), i, 100) })
		return cmp.Or(err, wait.For(ctx, fixed(5*time.Second)))
	},
	measure: func(ctx context.Context, s *system, _ int) error {
		return s.idle(ctx, fixed(time.Minute)) // each idle shard is read once in that time
	},
}

// nothing is a function that counts its records. While timed is set, it also takes the start of each record for the time of its put.
type nothing struct {
	records atomic.Int64
	timed   atomic.Bool

	mu        sync.Mutex
	latencies []float64 // ms
}

func (f *nothing) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	body := make([]byte, r.ContentLength)
	_, _ = io.ReadFull(r.Body, body) // after an error, records are missing
	if now := time.Now(); f.timed.Load() {
		var event struct {
			Records []struct{ Kinesis struct{ Data []byte } }
		}
		_ = json.Unmarshal(body, &event)
		f.mu.Lock()
		for _, record := range event.Records {
			sent, _ := binary.Varint(record.Kinesis.Data)
			f.latencies = append(f.latencies, float64(now.UnixNano()-sent)/1e6)
		}
		f.mu.Unlock()
	}
	f.records.Add(int64(bytes.Count(body, []byte(`{"kinesis":`))))
}

func (f *nothing) await(ctx context.Context, records int64) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	for f.records.Load() < records {
		if wait.For(ctx, time.Millisecond) != nil {
			return fmt.Errorf("the function has got %d of %d records", f.records.Load(), records)
		}
	}
	return nil
}

var handlerDimension = dimension{
	name: "handler", sizes: []int{100, 1000},
	caption: "A mapping on one node, by its BatchSize. The stream has 4 shards, and the function does nothing.",
	measure: func(ctx context.Context, s *system, batchSize int) error {
		f := &nothing{}
		server := httptest.NewServer(f)
		defer server.Close()
		if err := s.startNode(ctx, *program, "--function", "f="+server.URL); err != nil {
			return err
		}
		if err := s.createStream(ctx, 4); err != nil {
			return err
		}
		backlog, _, err := s.put(ctx, "", bench.Load{Connections: 4, Duration: seconds(3)}, 500)
		if err != nil {
			return err
		}
		began := time.Now()
		c, err := s.costOf(ctx, "backlog", seconds(3), func() error {
			if err := s.createMapping(ctx, "arn:aws:kinesis:us-east-1:"+account+":stream/"+streamName, 0, batchSize); err != nil {
				return err
			}
			return f.await(ctx, int64(backlog.Records))
		})
		if err != nil {
			return err
		}
		s.note(rowMapped, float64(backlog.Records)/time.Since(began).Seconds())
		s.note("the node's processor, µs per record", c.processor*1e6/float64(backlog.Records))

		f.timed.Store(true)
		var puts []func() error
		for range 8 {
			c := s.dial()
			defer c.Close()
			puts = append(puts, func() error {
				now, data := time.Now().UnixNano(), make([]byte, recordSize)
				client.Fill(data, uint64(now))
				binary.PutVarint(data, now)
				return c.call(ctx, "PutRecord", object{"StreamName": streamName, "PartitionKey": fmt.Sprint(now), "Data": data}, nil)
			})
		}
		paced, err := callPaced(ctx, puts)
		if err == nil {
			err = f.await(ctx, backlog.Records+paced)
		}
		if err != nil {
			return err
		}
		f.mu.Lock()
		defer f.mu.Unlock()
		slices.Sort(f.latencies)
		s.note("put to handler at 500 records/s: p50, ms", f.latencies[len(f.latencies)/2])
		s.note(rowMappedP99, f.latencies[len(f.latencies)*99/100])
		return nil
	},
}

// callPaced makes 500 calls per second for ten seconds, with a goroutine for each function. It returns how many have succeeded.
func callPaced(ctx context.Context, calls []func() error) (int64, error) {
	load, began := bench.Load{Connections: len(calls), Rate: 500}, time.Now()
	ctx, cancel := context.WithTimeout(ctx, seconds(10))
	defer cancel()
	var succeeded atomic.Int64
	errs := make([]error, len(calls))
	parallel.Each(calls, len(calls), func(i int, call func() error) {
		for range load.Starts(ctx, began, i, 1) {
			if errs[i] = call(); errs[i] != nil {
				return
			}
			succeeded.Add(1)
		}
	})
	return succeeded.Load(), cmp.Or(errs...)
}
