//go:build linux

package main

import (
	"cmp"
	"context"
	"fmt"
	"syscall"
	"time"

	"shardstream/internal/bench"
	"shardstream/internal/text"
	"shardstream/test/bench/systems"
	"shardstream/test/bench/workload"
	"shardstream/test/harness/cluster"
)

const (
	drainRecords = 300_000 // more than the tail caches of three brokers hold
	readers      = 100
	largeRecord  = 8000 // bytes; a call then has 4 MB
)

// fill sends full batches until the stream has at least that many records.
func (t *trial) fill(ctx context.Context, records int, oneKey bool) error {
	defer syscall.Sync() // readers must not compete with the writes
	l := fullBatches(batchProducers, time.Second/4)
	l.OneKey = oneKey
	for t.traffic.Sent() < records {
		if _, err := t.traffic.Run(ctx, l); err != nil {
			return err
		}
	}
	return nil
}

// drain reads the stream with one connection per shard.
func (t *trial) drain(ctx context.Context, d bench.Drain) (*bench.Result, error) {
	d.Connections = t.setup.Shards
	r, err := t.deployment.(*systems.Kinesis).Stream(0).Get(ctx, d)
	if err != nil {
		return nil, err
	}
	return r, r.Err()
}

func measureDrain(ctx context.Context, t *trial) error {
	if err := t.fill(ctx, drainRecords, false); err != nil {
		return err
	}
	if _, err := t.drain(ctx, bench.Drain{Duration: time.Minute, Limit: 10_000}); err != nil { // warms the caches
		return err
	}
	for _, limit := range []int{10_000, 1000} {
		var r *bench.Result
		read := func() (err error) {
			r, err = t.drain(ctx, bench.Drain{Duration: *duration, Limit: limit, Repeat: true})
			return err
		}
		cpu, err := t.measureCPU(read)
		if err != nil {
			return err
		}
		label := text.Count(limit) + " records per call"
		t.note(label+": MB/s", r.MBPerSecond)
		t.note(label+": server CPU, µs/MB", float64(cpu.servers.Microseconds())/float64(r.Bytes)*1e6)
		if err := t.profile(ctx, label, read); err != nil {
			return err
		}
	}
	return nil
}

func memoryTable(name, content string, records func() workload.Records) table {
	return table{
		name:    name,
		caption: fmt.Sprintf("%d readers with a shard each read %g GB of %s, which were put in batches of 4 MB.", readers, *memoryGB, content),
		columns: append([]column{singleNode()}, optional(defaults(), earlierSingleNode())...),
		shards:  readers, records: records, producers: batchProducers, measure: measureMemory,
	}
}

func measureMemory(ctx context.Context, t *trial) error {
	if err := t.fill(ctx, int(*memoryGB*1e9/largeRecord), true); err != nil {
		return err
	}
	g := t.deployment.Servers()
	g.Stop() // a new process has no memory left from the puts
	if err := cluster.Up(ctx, g.Nodes()...); err != nil {
		return err
	}
	idle, errIdle := g.PeakMemory()
	r, err := t.drain(ctx, bench.Drain{Duration: time.Hour, Limit: 10_000})
	peak, errPeak := g.PeakMemory()
	if err := cmp.Or(err, errIdle, errPeak); err != nil {
		return err
	}
	if int(r.Records) != t.traffic.Sent() {
		return fmt.Errorf("the readers got %d of %d records", r.Records, t.traffic.Sent())
	}
	t.note("peak memory before the readers, MB", float64(idle)/1e6)
	t.note("peak memory, MB", float64(peak)/1e6)
	t.note("MB/s", r.MBPerSecond)
	return nil
}
