//go:build linux

package main

import (
	"cmp"
	"context"
	"flag"
	"os"
	"time"

	"shardstream/internal/bench"
	"shardstream/internal/wait"
)

// backups is in memory by default. On the node's disk, the figures would be that disk's rate of writes, which the read does not need.
var backups = flag.String("backups", "/dev/shm", "a directory for the backups of the dimension \"backup\", with room for about 2 GB")

const rowBackupShare = "the slower backup, as a share of the rate of the read"

var backupDimension = dimension{
	name: "backup", sizes: []int{4, 1000},
	caption: "Backups of one node to a directory below -backups, by shards. Each backup copies a backlog. " +
		"The read gets both backlogs with GetRecords on 4 connections.",
	measure: func(ctx context.Context, s *system, shards int) error {
		location, err := os.MkdirTemp(*backups, "shardstream-backups-")
		if err != nil {
			return err
		}
		defer os.RemoveAll(location)
		if err := s.startNode(ctx, *program); err != nil {
			return err
		}
		if err := s.createStream(ctx, shards); err != nil {
			return err
		}
		first, errFirst := s.backUpBacklog(ctx, location)
		next, errNext := s.backUpBacklog(ctx, location)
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
func (s *system) backUpBacklog(ctx context.Context, location string) (float64, error) {
	backlog, _, err := s.put(ctx, "", bench.Load{Connections: 4, Duration: seconds(3)}, 500)
	if err == nil {
		err = wait.For(ctx, seconds(3)) // the node finishes its writes first
	}
	if err != nil {
		return 0, err
	}
	began := time.Now()
	_, err = s.group.Operate(ctx, "backup", location)
	return float64(backlog.Bytes) / 1e6 / time.Since(began).Seconds(), err
}
