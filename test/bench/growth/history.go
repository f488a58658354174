//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"shardstream/broker/storage/recordlog"
	"shardstream/internal/wait"
	"shardstream/stream"
)

const (
	rowFirstRead = "first record of each shard: kB read"
	rowPollTime  = "empty GetRecords: processor, µs"
	rowPollRead  = "empty GetRecords: bytes read"

	retention = 24 * time.Hour // the default
)

// A history describes the batches that each shard of a stream has got in the past.
type history struct {
	shards, batches, records int // records is per batch
	every                    time.Duration
}

// pause is the time since the end of a history. It exceeds the time for which a restarted leader reads
// batches again to recognise repeated puts.
const pause = stream.ReplayWindow + time.Minute

// startWith starts a node whose stream has a history.
// No server accepts a time from a client, so the record log's package appends the batches while the
// node is stopped. The scrub is off, because its reads would hide those of the calls.
func (s *system) startWith(ctx context.Context, h history) error {
	const segmentSize = 1 << 20 // so that the number of segments follows the stored bytes
	const journal = 8 << 20     // so small that even the shortest history is mostly in segments
	if err := s.startNode(ctx, *program, "--scrub-interval=0s", fmt.Sprint("--journal-budget=", journal)); err != nil {
		return err
	}
	if err := s.createStream(ctx, h.shards); err != nil {
		return err
	}
	s.group.Stop()
	log, err := recordlog.Open(recordlog.Config{Dir: s.group.DataDir(1), JournalBudget: journal, SegmentSize: segmentSize})
	if err != nil {
		return err
	}
	for _, r := range log.Replicas() {
		r.SetCompression(true)
	}
	s.lastArrival = time.Now().Add(-pause)
	if err := cmp.Or(h.write(ctx, log, s.lastArrival), log.Close()); err != nil {
		return err
	}
	return s.start(ctx)
}

func (h history) write(ctx context.Context, log *recordlog.Log, last time.Time) error {
	replicas := log.Replicas()
	if len(replicas) != h.shards {
		return fmt.Errorf("the node has %d replicas, not %d", len(replicas), h.shards)
	}
	record := stream.Record{PartitionKey: []byte("key"), Data: make([]byte, recordSize)}
	for ago := h.batches - 1; ago >= 0; ago-- {
		for _, r := range replicas {
			b := stream.NewBatch(make([]byte, 0, h.records*(recordSize+32)+128), r.Key().Shard, [16]byte{}, [16]byte{}, 0)
			for i := range h.records {
				record.Ordinal = uint16(i)
				b = b.AppendRecord(record)
			}
			stream.FinishBatch(b, h.records)
			b.Stamp(r.Epoch(), r.End(), last.Add(-time.Duration(ago)*h.every).UnixMilli())
			if err := appendBatch(ctx, log, r, b); err != nil {
				return err
			}
		}
	}
	for _, r := range replicas {
		r.SetHW(r.End())
	}
	return nil
}

// appendBatch waits for a busy disk until ctx ends.
func appendBatch(ctx context.Context, log *recordlog.Log, r *recordlog.Replica, b stream.Batch) error {
	for ctx.Err() == nil {
		err := log.Admit(ctx, len(b))
		if err == nil {
			err = r.Append(b, func(error) {}) // closing the log returns that error
		}
		if !errors.Is(err, stream.Throttled) {
			return err
		}
	}
	return ctx.Err()
}

// iterator returns an iterator of a shard. at matters only for AT_TIMESTAMP.
func (c caller) iterator(ctx context.Context, shard int, kind string, at time.Time) (string, error) {
	in := object{"StreamName": streamName, "ShardId": stream.ShardName(uint32(shard)), "ShardIteratorType": kind}
	if kind == "AT_TIMESTAMP" {
		in["Timestamp"] = at.Unix()
	}
	var out struct{ ShardIterator string }
	err := c.call(ctx, "GetShardIterator", in, &out)
	return out.ShardIterator, err
}

// expect reads the first record of a shard from a time on. It fails unless the record arrived within a
// minute of the wanted time.
func (c caller) expect(ctx context.Context, shard int, from, want time.Time) error {
	iterator, err := c.iterator(ctx, shard, "AT_TIMESTAMP", from)
	if err != nil {
		return err
	}
	var out struct {
		Records []struct{ ApproximateArrivalTimestamp float64 }
	}
	if err := c.call(ctx, "GetRecords", object{"ShardIterator": iterator, "Limit": 1}, &out); err != nil {
		return err
	}
	if len(out.Records) != 1 || time.Unix(int64(out.Records[0].ApproximateArrivalTimestamp), 0).Sub(want).Abs() > time.Minute {
		return fmt.Errorf("shard %d has returned the arrival times %.0f, not one near %d", shard, out.Records, want.Unix())
	}
	return nil
}

// storedHistory has mb megabytes in each shard, at 16 kB a second.
func storedHistory(mb int) history {
	return history{shards: 4, batches: mb * 1e6 / (16 * recordSize), records: 16, every: time.Second}
}

var storedDimension = dimension{
	name: "stored", sizes: []int{4, 40, 400},
	caption: "Stored MB in each of 4 shards, on one node with a short journal and no scrub. After a clean restart, a reader gets the record 2 MB before each end.",
	prepare: func(ctx context.Context, s *system, mb int) error { return s.startWith(ctx, storedHistory(mb)) },
	measure: func(ctx context.Context, s *system, mb int) error {
		s.group.Stop()
		if err := s.start(ctx); err != nil { // its time would mostly be the node's wait for the next second
			return err
		}
		errWait := wait.For(ctx, time.Second) // for what the node reads after it is ready
		restart, err := s.used()
		memory, _, errMemory := s.group.Usage()
		segments, errSegments := filepath.Glob(filepath.Join(s.group.DataDir(1), "shards/*/*/*.seg"))
		if err := cmp.Or(errWait, err, errMemory, errSegments); err != nil {
			return err
		}
		s.note("segments", float64(len(segments)))
		s.note("restart: memory, MB", float64(memory)/1e6)
		s.note("restart: processor, ms", restart.processor*1e3)
		s.note("restart: kB read", restart.read/1e3)

		c, h := s.dial(), storedHistory(mb)
		defer c.Close()
		at := s.lastArrival.Add(-time.Duration(storedHistory(2).batches) * h.every)
		for _, row := range []string{rowFirstRead, "the same again: kB read"} {
			used, err := s.costOf(ctx, "", 0, func() (err error) {
				for shard := 0; shard < h.shards && err == nil; shard++ {
					err = c.expect(ctx, shard, at, at)
				}
				return err
			})
			if err != nil {
				return err
			}
			s.note(row, used.read/1e3)
		}
		return nil
	},
}

// ageHistory is what a node still has of a stream that is so many hours old.
func ageHistory(hours int) history {
	const every = 10 * time.Second
	return history{shards: 32, batches: int(min(time.Duration(hours)*time.Hour, retention) / every), records: 1, every: every}
}

var ageDimension = dimension{
	name: "age", sizes: []int{1, 10, 100}, turns: 3,
	caption: "Hours since a stream's first record, with a retention of 24, on one node without a scrub. " +
		"Each of 32 shards has a record for every 10 seconds, so the oldest stream's records keep expiring. Bytes include the request.",
	prepare: func(ctx context.Context, s *system, hours int) error {
		h := ageHistory(hours)
		if err := s.startWith(ctx, h); err != nil {
			return err
		}
		c := s.dial()
		defer c.Close()
		first := s.lastArrival.Add(-time.Duration(h.batches) * h.every)
		return c.expect(ctx, 0, first, time.Now().Add(-min(time.Since(first), retention)))
	},
	measure: func(ctx context.Context, s *system, hours int) (err error) {
		c := s.dial()
		defer c.Close()
		iterators := make([]string, ageHistory(hours).shards)
		poll := func(n int) error {
			return c.call(ctx, "GetRecords", object{"ShardIterator": iterators[n%len(iterators)]}, nil)
		}
		for shard := range iterators {
			if iterators[shard], err = c.iterator(ctx, shard, "LATEST", time.Time{}); err != nil {
				return err
			}
			if err := poll(shard); err != nil { // the first poll may load an index
				return err
			}
		}
		polls, d := 0, seconds(1)
		used, err := s.costOf(ctx, "polls", d, func() (err error) {
			for began := time.Now(); err == nil && time.Since(began) < d; polls++ {
				err = poll(polls)
			}
			return err
		})
		if err == nil {
			s.note(rowPollTime, used.processor*1e6/float64(polls))
			s.note(rowPollRead, used.read/float64(polls))
		}
		return err
	},
}
