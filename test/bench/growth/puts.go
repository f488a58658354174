//go:build linux

package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"shardstream/internal/bench"
	"shardstream/internal/bench/client"
	"shardstream/internal/wait"
)

const (
	recordSize = 1024
	streamName = "growth"
	// sharedBudget is the size of the shared files below which the mover rests.
	sharedBudget = 1 << 30
	refusal      = "ProvisionedThroughputExceededException"

	rowMB      = "MB/s"
	rowP99     = "p99, ms"
	rowRefused = "records refused"
	rowOnDisk  = "bytes on disk below shards/ per stored byte"
	rowSingles = "PutRecord on 16 connections, records/s"
	rowBatches = "PutRecords of 500 on 4 connections, MB/s"
)

// createStream creates the stream that put uses.
func (s *system) createStream(ctx context.Context, shards int) error {
	stream, err := bench.Open(ctx, bench.Config{Target: s.target, Name: streamName, Shards: shards, Keep: true})
	if err == nil {
		stream.Close(ctx)
		s.stream = stream
	}
	return err
}

// put runs a load of PutRecords, or of PutRecord if batch is 0. It fails after any error except a refusal.
func (s *system) put(ctx context.Context, name string, l bench.Load, batch int) (r *bench.Result, c cost, err error) {
	l.Size, l.Keys = recordSize, 65_000
	c, err = s.costOf(ctx, name, l.Duration, func() (err error) {
		if r, err = s.stream.Put(ctx, l, batch); err != nil {
			return err
		}
		for code := range r.Errors {
			if code != refusal {
				return fmt.Errorf("puts failed: %v", r.Errors)
			}
		}
		return r.Err()
	})
	return r, c, err
}

// warmNode starts a node with a stream, and puts records until its journal has been filled about once.
func (s *system) warmNode(ctx context.Context, program string, shards int) (*bench.Result, error) {
	if err := s.startNode(ctx, program); err != nil {
		return nil, err
	}
	if err := s.createStream(ctx, shards); err != nil {
		return nil, err
	}
	r, _, err := s.put(ctx, "", bench.Load{Connections: 4, Duration: seconds(2)}, 500)
	return r, err
}

var shardsDimension = dimension{
	name: "shards", sizes: []int{100, 1000, 10_000},
	caption: "Active shards: PutRecords of 500 on 4 connections to one node, as fast as it takes them. Stored bytes include the batches' headers.",
	measure: func(ctx context.Context, s *system, shards int) error {
		const appended = "shardstream_log_appended_bytes_total"
		warmUp, err := s.warmNode(ctx, *program, shards)
		if err != nil {
			return err
		}
		before, errBefore := s.group.Brokers[0].Metric(ctx, appended)
		r, c, err := s.put(ctx, "puts", bench.Load{Connections: 4, Duration: seconds(30)}, 500) // long enough for rounds of the log's mover
		stored, errAfter := s.group.Brokers[0].Metric(ctx, appended)
		memory, _, errMemory := s.group.Usage()
		if err := cmp.Or(err, errBefore, errAfter, errMemory); err != nil {
			return err
		}
		s.note(rowMB, r.MBPerSecond)
		s.note(rowP99, r.Latency.P99)
		s.note(rowRefused, float64(warmUp.Errors[refusal]+r.Errors[refusal]))
		s.note("processor, ms per MB", c.processor*1e3/(float64(r.Bytes)/1e6))
		s.note("memory, MB", float64(memory)/1e6)
		s.note("stored bytes per byte of data", (stored-before)/float64(r.Bytes))
		s.note("bytes written per stored byte", c.written/(stored-before))

		// During a round, the mover has records on the disk twice.
		for ; ; wait.For(ctx, time.Second/4) {
			shared, err := s.group.Brokers[0].Metric(ctx, "shardstream_log_shared_bytes")
			if err != nil {
				return err
			}
			if shared < sharedBudget {
				break
			}
		}
		s.group.Stop()
		files, allocated, records, err := survey(ctx, filepath.Join(s.group.DataDir(1), "shards"))
		if err != nil {
			return err
		}
		// The other records are still only in the journal, and must not make the files look compact.
		if share := min(1, float64(records)/float64(warmUp.Records+r.Records)); share > 0 {
			s.note(rowOnDisk, float64(allocated)/(stored*share))
		}
		s.note("files below shards/", float64(files))
		return nil
	},
}

// survey returns the number of files below dir, the bytes allocated to them and their directories, and
// how many records of the load they contain. It knows no file format, but counts the partition keys.
func survey(ctx context.Context, dir string) (files int, allocated int64, records int, err error) {
	keyPrefix := []byte(client.PartitionKey(0, 0)[:5]) // the same for up to ten connections
	var content bytes.Buffer
	err = filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		allocated += info.Sys().(*syscall.Stat_t).Blocks * 512
		if info.IsDir() {
			return nil
		}
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer f.Close()
		content.Reset()
		_, err = content.ReadFrom(f)
		files++
		records += bytes.Count(content.Bytes(), keyPrefix)
		return err
	})
	return files, allocated, records, err
}

// The sizes of releaseDimension.
const (
	theRelease = iota
	thisProgram
)

var releaseDimension = dimension{
	name: "release", sizes: []int{theRelease, thisProgram}, labels: []string{"the release", "this program"},
	caption: "Puts over 4 shards on one node, beside a release.",
	measure: func(ctx context.Context, s *system, which int) error {
		if _, err := s.warmNode(ctx, []string{*release, *program}[which], 4); err != nil {
			return err
		}
		r, c, err := s.put(ctx, "batches", bench.Load{Connections: 4, Duration: seconds(2)}, 500)
		if err != nil {
			return err
		}
		s.note(rowBatches, r.MBPerSecond)
		s.note("PutRecords: processor, ms per MB", c.processor*1e3/(float64(r.Bytes)/1e6))
		if r, c, err = s.put(ctx, "singles", bench.Load{Connections: 16, Duration: seconds(2)}, 0); err != nil {
			return err
		}
		s.note(rowSingles, r.RecordsPerSecond)
		s.note("PutRecord: processor, µs per record", c.processor*1e6/float64(r.Records))
		return nil
	},
}
