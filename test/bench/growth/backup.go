//go:build linux

package main

import (
	"cmp"
	"context"
	"path/filepath"
	"time"

	"shardstream/internal/bench"
	"shardstream/internal/wait"
)

const rowBackupShare = "the slower backup, as a share of the rate of the read"

var backupDimension = dimension{
	name: "backup", sizes: []int{4, 1000},
	caption: "Backups of one node to a directory on its disk, by shards. Each backup copies a backlog. The read gets both backlogs with GetRecords on 4 connections.",
	measure: func(ctx context.Context, s *system, shards int) error {
		if err := s.startNode(ctx, *program); err != nil {
			return err
		}
		if err := s.createStream(ctx, shards); err != nil {
			return err
		}
		first, errFirst := s.backUpBacklog(ctx)
		next, errNext := s.backUpBacklog(ctx)
		read, errRead := s.stream.Get(ctx, bench.Drain{Connections: 4, Duration: time.Minute, Limit: 10_000})
		if err := cmp.Or(errFirst, errNext, errRead); err != nil {
			return err
		}
		s.note("the first backup, MB/s", first)
		s.note("the next backup, MB/s", next)
		s.note("a backlog read, MB/s", read.MBPerSecond)
		s.note(rowBackupShare, min(first, next)/read.MBPerSecond)
		return read.Err()
	},
}

// backUpBacklog puts records, and returns the MB per second at which a backup copies them.
func (s *system) backUpBacklog(ctx context.Context) (float64, error) {
	backlog, _, err := s.put(ctx, "", bench.Load{Connections: 4, Duration: seconds(6)}, 500)
	if err == nil {
		err = wait.For(ctx, seconds(6)) // the node finishes its writes first
	}
	if err != nil {
		return 0, err
	}
	began := time.Now()
	_, err = s.group.Operate(ctx, "backup", filepath.Join(s.group.Dir, "backups"))
	return float64(backlog.Bytes) / 1e6 / time.Since(began).Seconds(), err
}
