//go:build linux

package main

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"time"

	"shardstream/internal/bench"
	"shardstream/internal/wait"
)

const rowRestoreShare = "the restore, as a share of the backlog read"

var restoreDimension = dimension{
	name: "restore", sizes: []int{1, 3}, labels: []string{"one broker", "three brokers"},
	caption: "`stream restore` of 8 shards from a directory, beside a read of the same backlog on 8 connections. All share the cores and the disk.",
	measure: func(ctx context.Context, s *system, brokers int) error {
		if err := s.startCluster(ctx, brokers); err != nil {
			return err
		}
		if err := s.createStream(ctx, 8); err != nil {
			return err
		}
		backlog, _, err := s.put(ctx, "", bench.Load{Connections: 4, Duration: seconds(8)}, 500)
		if err != nil {
			return err
		}
		location := filepath.Join(s.group.Dir, "backups")
		_, err = s.group.Operate(ctx, "backup", location)
		if err = cmp.Or(err, wait.For(ctx, seconds(5))); err != nil { // the brokers finish their writes first
			return err
		}
		read, err := s.stream.Get(ctx, bench.Drain{Connections: 8, Duration: time.Hour, Limit: 10_000})
		if err != nil {
			return err
		}
		var restored struct{ Records int64 }
		var took time.Duration
		c, err := s.costOf(ctx, "restore", seconds(8), func() error {
			began := time.Now()
			defer func() { took = time.Since(began) }()
			return s.group.Ask(ctx, &restored, "stream", "restore", streamName, "--from", location, "--as", "restored")
		})
		if err != nil {
			return err
		}
		rate := float64(restored.Records) / took.Seconds()
		if restored.Records != backlog.Records || read.Records != backlog.Records {
			return fmt.Errorf("of %d records, %d were read and %d restored", backlog.Records, read.Records, restored.Records)
		}
		s.note("the puts of the backlog, records/s", backlog.RecordsPerSecond)
		s.note("a backlog read, records/s", read.RecordsPerSecond)
		s.note("the restore, records/s", rate)
		s.note("the brokers' disk writes during the restore, MB/s", c.written/1e6/took.Seconds())
		s.note("the servers' CPU during the restore, cores", c.processor/took.Seconds())
		s.note(rowRestoreShare, rate/read.RecordsPerSecond)
		return nil
	},
}
