//go:build linux

package main

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"shardstream/internal/bench"
	"shardstream/internal/text"
	"shardstream/internal/wait"
	"shardstream/test/bench/servers"
)

const (
	recordSize   = 1024
	drainRecords = 300_000 // more than the tail caches of three brokers hold

	rowBurstEnd = "seconds 8 to 10: records/s"
)

// A load puts as fast as a system answers.
type load struct {
	key, name          string
	connections, batch int
	warmUp             time.Duration // a cluster may move its leaders in this time
}

var (
	oneConnection      = load{"1", "1 connection", 1, 0, time.Second / 2}
	sixteenConnections = load{"16", "16 connections", 16, 0, 2 * time.Second}
	batches            = load{"500", "batches of 500", 4, 500, time.Second}
)

func (l load) rate() string      { return l.name + ": records/s" }
func (l load) processor() string { return l.name + ": processor µs per record" }

func (l load) run(ctx context.Context, s stream, d time.Duration) (*bench.Result, error) {
	return put(ctx, s, bench.Load{Connections: l.connections, Duration: d}, l.batch)
}

// warm runs the load without measuring it. Batches continue until a journal of Shardstream reuses its
// files, and every other system gets as many bytes.
func (l load) warm(ctx context.Context, s stream) error {
	for records := 0; ; {
		r, err := l.run(ctx, s, l.warmUp)
		if err != nil {
			return err
		}
		if records += int(r.Records); l.batch == 0 || records*recordSize >= *journal {
			return nil
		}
	}
}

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
	return r, cmp.Or(ctx.Err(), r.Err())
}

// processorTime returns the microseconds of processor time that the servers use while f runs.
func processorTime(g *servers.Group, f func() error) (float64, error) {
	_, began, errBefore := g.Usage()
	err := f()
	_, ended, errAfter := g.Usage()
	return float64((ended - began).Microseconds()), cmp.Or(err, errBefore, errAfter)
}

// puts measures the lightest load first, because leaders that have spread gather only after a long calm.
func puts(ctx context.Context, g *servers.Group, sys system) (figures []figure, err error) {
	s, err := sys.start(ctx, g)
	if err != nil {
		return nil, err
	}
	for _, l := range []load{oneConnection, sixteenConnections, batches} {
		if !listed(*loadKeys, l.key) {
			continue
		}
		if err := l.warm(ctx, s); err != nil {
			return figures, fmt.Errorf("%s: %w", l.name, err)
		}
		var r *bench.Result
		used, err := processorTime(g, func() (err error) {
			r, err = l.run(ctx, s, *duration)
			return err
		})
		if err != nil {
			return figures, fmt.Errorf("%s: %w", l.name, err)
		}
		roles, err := sys.roles(ctx, g)
		if err != nil {
			return figures, err
		}
		figures = append(figures,
			figure{l.rate(), r.RecordsPerSecond},
			figure{l.name + ": p50 ms", r.Latency.P50},
			figure{l.name + ": p99 ms", r.Latency.P99},
			figure{l.processor(), used / float64(r.Records)})
		if sys.clustered {
			figures = append(figures, figure{l.name + ": brokers that lead", float64(len(roles.leaders))})
		}
	}
	return figures, nil
}

// burst measures each of the first ten seconds of full load. Single seconds vary too much for the
// aim, which therefore takes the mean of the last three.
func burst(ctx context.Context, g *servers.Group, sys system) (figures []figure, err error) {
	s, err := sys.start(ctx, g)
	if err != nil {
		return nil, err
	}
	if err := wait.For(ctx, time.Second); err != nil {
		return nil, err
	}
	idle, err := sys.roles(ctx, g)
	if err != nil {
		return nil, err
	}
	end, began := 0.0, time.Now()
	for second := 1; second <= 10; second++ {
		// A late answer takes its time from the next second.
		r, err := batches.run(ctx, s, max(time.Until(began.Add(time.Duration(second)*time.Second)), time.Second/10))
		if err != nil {
			return nil, err
		}
		figures = append(figures, figure{fmt.Sprintf("second %d: records/s", second), r.RecordsPerSecond})
		if second >= 8 {
			end += r.RecordsPerSecond / 3
		}
	}
	busy, err := sys.roles(ctx, g)
	return append(figures, figure{rowBurstEnd, end},
		figure{"idle: brokers that lead", float64(len(idle.leaders))}, figure{"at the end: brokers that lead", float64(len(busy.leaders))}), err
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
