//go:build linux

package main

import (
	"context"
	"errors"
	"path/filepath"
	"time"

	"shardstream/test/bench/systems"
	"shardstream/test/harness/cluster"
)

const uploadsMetric = "shardstream_archive_uploaded_bytes_total"

// archiveAfter is long enough for all records to stay on the volumes. The archive looks for work four times in this period.
func (v *volumeTrial) archiveAfter() time.Duration { return 30*time.Second + 2*v.shape.turn() }

func configureBackup(v *volumeTrial, s *systems.Shardstream) {
	flags := []string{"--scrub-interval", "5s", "--archive", filepath.Join(v.buckets, "archive"), "--archive-after", v.archiveAfter().String()}
	s.BrokerFlags = append(flags, s.BrokerFlags...)
}

// measureBackup runs a backup, archive uploads and the scrub together.
func measureBackup(ctx context.Context, v *volumeTrial) error {
	dir := filepath.Join(v.buckets, "backup")
	if err := v.startLiveLoad(ctx, fullChunks()); err != nil {
		return err
	}
	// Each of the three readers would otherwise fill the page cache for the others.
	stopDropping := v.oldRecords.keepOutOfCache(ctx)
	defer stopDropping()
	if err := v.awaitUpload(ctx); err != nil {
		progress("  WARNING: the turn begins without archive uploads: %v", err)
	}
	// The live load has paused meanwhile, and a broker without puts gives background I/O the whole volume.
	if err := v.warm(ctx, v.shape.liveLoad()); err != nil {
		return err
	}
	var start, end backupProgress
	r, err := v.measureBeside(ctx, func(ctx context.Context) (err error) {
		start, err = v.readBackupProgress(ctx, dir)
		if err != nil {
			return err
		}
		limited, cancel := context.WithTimeout(ctx, v.shape.turn())
		defer cancel()
		_, err = v.group.Operate(limited, "backup", dir)
		if err != nil && limited.Err() == nil {
			return err
		}
		end, err = v.readBackupProgress(ctx, dir)
		return err
	})
	if err != nil {
		return err
	}
	v.noteRate("backed up", end.backedUp-start.backedUp, r)
	v.noteRate("archived", end.archived-start.archived, r)
	v.noteRate("scrubbed", end.scrubbed-start.scrubbed, r)
	v.judgeLatency(r)
	return stopDropping()
}

// awaitUpload waits until the archive has uploaded another chunk.
func (v *volumeTrial) awaitUpload(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, v.archiveAfter()/2)
	defer cancel()
	first, err := v.group.SumMetric(ctx, uploadsMetric)
	if err != nil {
		return err
	}
	return cluster.Poll(ctx, cluster.CommandPause, func(ctx context.Context) error {
		uploaded, err := v.group.SumMetric(ctx, uploadsMetric)
		if err == nil && uploaded == first {
			return errors.New("the archive is idle")
		}
		return err
	})
}

// backupProgress holds the bytes of all brokers.
type backupProgress struct{ backedUp, archived, scrubbed float64 }

func (v *volumeTrial) readBackupProgress(ctx context.Context, dir string) (backupProgress, error) {
	backup, errBackup := listFiles(dir)
	archived, errArchive := v.group.SumMetric(ctx, uploadsMetric)
	scrubbed, errScrub := v.group.SumMetric(ctx, "shardstream_log_scrubbed_bytes_total")
	return backupProgress{backup.bytes(), archived, scrubbed}, errors.Join(errBackup, errArchive, errScrub)
}
