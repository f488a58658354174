//go:build linux

package main

import (
	"context"
	"path/filepath"
	"slices"

	"shardstream/internal/wait"
	"shardstream/test/bench/systems"
	"shardstream/test/bench/workload"
)

// A volumeCase is one kind of work in the table volumes.
type volumeCase struct {
	name        string
	oldBytes    int // of the records that are stored first
	withKafka   bool
	brokerFlags []string
	measure     func(context.Context, *volumeTrial) error
}

// volumeCases returns all cases. The backup and the archive go to the directory buckets.
func volumeCases(buckets string) []volumeCase {
	fullJournal := volumeJournalBudget
	fullChunks := volumeShards() * 8 * mib // the archive uploads a shard's records once they reach this size
	return []volumeCase{
		{name: "alone", oldBytes: fullJournal, withKafka: true, measure: measureAlone},
		{name: "replay", oldBytes: fullChunks, withKafka: true, measure: measureReplay},
		{name: "rebuild", oldBytes: *rebuildMiB * mib, measure: measureRebuild},
		{
			name: "backup", oldBytes: fullChunks,
			brokerFlags: []string{"--scrub-interval", "5s", "--archive", filepath.Join(buckets, "archive"), "--archive-after", archiveAfter().String()},
			measure: func(ctx context.Context, v *volumeTrial) error {
				return measureBackup(ctx, v, filepath.Join(buckets, "backup"))
			},
		},
		{name: "restart", oldBytes: fullJournal, measure: measureRestart},
		{name: "ingest", oldBytes: fullJournal, measure: measureVolumeIngest},
	}
}

// configure returns the system with the flags of the case, and reports whether the case applies to that system.
func (c volumeCase) configure(system systems.System) (systems.System, bool) {
	s, ok := system.(systems.Shardstream)
	if !ok {
		return system, c.withKafka
	}
	s.BrokerFlags = slices.Concat(c.brokerFlags, s.BrokerFlags)
	return s, true
}

func measureAlone(ctx context.Context, v *volumeTrial) error {
	if err := v.startLiveLoad(ctx); err != nil {
		return err
	}
	r, err := v.measureBeside(ctx, func(ctx context.Context) error { return wait.For(ctx, volumeTurn()) })
	if err != nil {
		return err
	}
	*v.alone = r
	v.noteUsage(r)
	return nil
}

func measureReplay(ctx context.Context, v *volumeTrial) error {
	if err := v.startLiveLoad(ctx); err != nil {
		return err
	}
	var bytes int64
	r, err := v.measureBeside(ctx, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, volumeTurn())
		defer cancel()
		bytes = 0 // the turn is repeated while Kafka warms up
		for ctx.Err() == nil {
			if err := v.oldRecords.dropFromCache(); err != nil {
				return err
			}
			n, err := v.deployment.(systems.Replayer).Replay(ctx, v.setup.Shards, volumeRecord)
			if err != nil {
				return err
			}
			bytes += n
		}
		return nil
	})
	if err != nil {
		return err
	}
	v.noteRate("useful", float64(bytes), r)
	return nil
}

// measureRebuild measures from the moment at which a broker with an empty disk is ready, until it is in sync.
func measureRebuild(ctx context.Context, v *volumeTrial) error {
	if err := v.startLiveLoad(ctx); err != nil {
		return err
	}
	broker := v.group.Brokers[2]
	if err := v.restart(ctx, broker, func() error { return emptyDir(broker.Dir) }); err != nil {
		return err
	}
	copied, err := broker.Metric(ctx, "shardstream_log_appended_bytes_total")
	if err != nil {
		return err
	}
	missing := float64(v.traffic.Sent()*volumeRecord) - copied
	r, err := v.measureBeside(ctx, v.awaitInSync)
	if err != nil {
		return err
	}
	v.noteRate("useful", missing, r)
	v.noteCase("seconds", r.seconds)
	return nil
}

func measureRestart(ctx context.Context, v *volumeTrial) error {
	if err := v.startLiveLoad(ctx); err != nil {
		return err
	}
	r, err := v.measureBeside(ctx, func(ctx context.Context) error {
		for _, broker := range v.group.Brokers {
			if err := v.restart(ctx, broker, v.oldRecords.dropFromCache); err != nil {
				return err
			}
			if err := v.awaitInSync(ctx); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	v.noteCase("seconds", r.seconds)
	return nil
}

// measureVolumeIngest puts as fast as the brokers acknowledge, without a consumer. Its warm-up fills their buffers.
func measureVolumeIngest(ctx context.Context, v *volumeTrial) error {
	l := workload.Load{Producers: 8, Batch: 32}
	if err := v.warm(ctx, l); err != nil {
		return err
	}
	r, err := v.measureTurn(ctx, l, func(ctx context.Context) error { return wait.For(ctx, volumeTurn()) })
	if err != nil {
		return err
	}
	v.noteCase("record data, MB/s", r.Rate()*volumeRecord/1e6)
	v.noteUsage(r)
	return nil
}
