//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"shardstream/internal/bench"
	"shardstream/internal/text"
	"shardstream/test/bench/servers"
	"shardstream/test/chaos/powerfs"
)

const (
	recordSize   = 1024
	drainRecords = 300_000 // more than the tail caches of three brokers hold

	stallRate   = 300 // puts per second; low enough that a busy machine recovers from the stall
	stallLength = 300 * time.Millisecond
	stallPeriod = 10 * time.Second
)

// put runs a load. A refused record fails the measurement, because a refusal is cheaper than a put.
func put(ctx context.Context, s stream, l bench.Load, batch int) (*bench.Result, error) {
	l.Size, l.Keys = recordSize, 1000
	r, err := s.Put(ctx, l, batch)
	if err != nil {
		return nil, err
	}
	if len(r.Errors) > 0 {
		return nil, fmt.Errorf("puts failed: %v", r.Errors)
	}
	return r, r.Err()
}

// warmUp starts a system and puts records for a moment, so that its connections and files exist.
func warmUp(ctx context.Context, g *servers.Group, sys system) (stream, error) {
	s, err := sys.start(ctx, g)
	if err == nil {
		_, err = put(ctx, s, bench.Load{Connections: 16, Duration: 2 * time.Second}, 0)
	}
	return s, err
}

// processorTime returns the microseconds of processor time that the servers use while f runs.
func processorTime(g *servers.Group, f func() error) (float64, error) {
	_, began, errBefore := g.Usage()
	err := f()
	_, ended, errAfter := g.Usage()
	return float64((ended - began).Microseconds()), cmp.Or(err, errBefore, errAfter)
}

func puts(ctx context.Context, g *servers.Group, sys system) (figures []figure, err error) {
	s, err := warmUp(ctx, g, sys)
	if err != nil {
		return nil, err
	}
	for _, l := range []struct {
		name               string
		connections, batch int
	}{{"1 connection", 1, 0}, {"16 connections", 16, 0}, {"batches of 500, 4 connections", 4, 500}} {
		var r *bench.Result
		used, err := processorTime(g, func() (err error) {
			r, err = put(ctx, s, bench.Load{Connections: l.connections, Duration: *duration}, l.batch)
			return err
		})
		if err != nil {
			return figures, fmt.Errorf("%s: %w", l.name, err)
		}
		figures = append(figures,
			figure{l.name + ": records/s", r.RecordsPerSecond},
			figure{l.name + ": p50 ms", r.Latency.P50},
			figure{l.name + ": p99 ms", r.Latency.P99},
			figure{l.name + ": processor µs per record", used / float64(r.Records)})
	}
	return figures, nil
}

func drain(ctx context.Context, g *servers.Group, sys system) (figures []figure, err error) {
	started, err := sys.start(ctx, g)
	if err != nil {
		return nil, err
	}
	s := started.(*bench.Stream)
	d := bench.Drain{Connections: *shards, Duration: time.Minute, Limit: 10_000, Records: drainRecords, Size: recordSize}
	if _, err := s.Get(ctx, d); err != nil { // fills the stream
		return nil, err
	}
	d.Records, d.Duration, d.Repeat = 0, *duration, true
	for _, d.Limit = range []int{10_000, 1000} {
		var r *bench.Result
		used, err := processorTime(g, func() (err error) {
			if r, err = s.Get(ctx, d); err != nil {
				return err
			}
			return r.Err()
		})
		if err != nil {
			return figures, err
		}
		name := text.Count(d.Limit) + " records a call"
		figures = append(figures, figure{name + ": MB/s", r.MBPerSecond}, figure{name + ": processor µs per MB", used / float64(r.Bytes) * 1e6})
	}
	return figures, nil
}

// stall measures one period, with the stall in its middle.
func stall(ctx context.Context, g *servers.Group, sys system) ([]figure, error) {
	platter := filepath.Join(g.Dir, "platter")
	if err := errors.Join(os.Mkdir(g.DataDir(1), 0o700), os.Mkdir(platter, 0o700)); err != nil {
		return nil, err
	}
	disk, err := powerfs.New(g.DataDir(1), platter)
	if err != nil {
		return nil, err
	}
	g.Cleanup(func() {
		if err := disk.Close(); err != nil {
			fmt.Fprintln(os.Stderr, err)
		}
	})
	s, err := warmUp(ctx, g, sys)
	if err != nil {
		return nil, err
	}
	defer time.AfterFunc(stallPeriod/2, func() {
		disk.Hang()
		time.Sleep(stallLength)
		disk.Heal()
	}).Stop()
	r, err := put(ctx, s, bench.Load{Connections: 16, Duration: stallPeriod, Rate: stallRate}, 0)
	if err != nil {
		return nil, err
	}
	return []figure{
		{"records/s", r.RecordsPerSecond},
		{"p50 ms", r.Latency.P50},
		{"p99 ms", r.Latency.P99},
		{"p99.9 ms", r.Latency.P999},
		{"max ms", r.Latency.Max},
	}, nil
}
