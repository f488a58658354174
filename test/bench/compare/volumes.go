//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"time"

	"shardstream/test/bench/servers"
	"shardstream/test/bench/systems"
	"shardstream/test/bench/workload"
	"shardstream/test/harness/volume"
)

const (
	mib = 1 << 20

	defaultVolumeMiB    = 8
	volumeTailCache     = 8 * mib
	volumeJournalBudget = 32 * mib
	volumeRecord        = 4096 // bytes
	extraThreads        = 6
	// writeAmplification is the ratio of a volume's writes to the record data of the live load. It is a constant, so that
	// all systems get the same load. The case alone reports the actual writes.
	writeAmplification = 2.3
)

// volumeScale returns the throughput in bytes per second to which the load is scaled.
func volumeScale() int { return cmp.Or(*volumeMiB, defaultVolumeMiB) * mib }

func volumeShards() int { return cmp.Or(*shards, 32) }

func volumeTurn() time.Duration { return *duration * 5 / 2 }

// liveLoad uses a third of each volume's throughput. It has enough producers to keep its rate while puts are slow.
func liveLoad() workload.Load {
	third := float64(volumeScale()) / 3 / writeAmplification / volumeRecord
	return workload.Load{Producers: 200, Batch: 6, OneKey: true, Rate: cmp.Or(*rate, third)}
}

// volumesTable measures live traffic beside background work, on volumes that are the bottleneck.
func volumesTable() table {
	mounted := make(mountedVolumes)
	t := table{
		name: "volumes", caption: "The brokers share this machine's disk.",
		shards: volumeShards(), producers: liveLoad().Producers, machines: 3, round: mounted.round,
		records: func() workload.Records { return workload.Random(volumeRecord) },
	}
	// Otherwise the leaders would depend on how busy the brokers were while they stored the old records.
	s := systems.Shardstream{BrokerFlags: []string{"--leaders", "spread"}}
	if *volumeMiB > 0 {
		t.caption = fmt.Sprintf("Each broker has a volume with %d MiB/s and %d IOPS.", *volumeMiB, *volumeIOPS)
		t.unavailable = volume.Available()
		t.mountsVolumes = t.unavailable == nil
		t.prepare = mounted.mount
		s.BrokerFlags = append(s.BrokerFlags,
			"--tail-cache", strconv.Itoa(volumeTailCache), "--journal-budget", strconv.Itoa(volumeJournalBudget))
	}
	t.caption += fmt.Sprintf(" The live load is %.0f random records of 4 KiB per second into %d shards, with one consumer.", liveLoad().Rate, t.shards)
	plain := kafkaSettings{codec: "none"}
	t.columns = append(
		[]column{thisBuild("all", "this build", s), shardstream("before", *beforeName, *before, s), kafka(false, plain)},
		optional(kafka(true, plain))...)
	return t
}

// mountedVolumes holds the volumes of each running system. Kafka's outlive a trial.
type mountedVolumes map[*servers.Group][]*volume.Volume

func (m mountedVolumes) mount(g *servers.Group) error {
	g.Cleanup(func() {
		for _, v := range m[g] {
			if err := v.Close(); err != nil {
				progress("closing a volume: %v", err)
			}
		}
		delete(m, g)
	})
	for server := 1; server <= 3; server++ {
		v, err := volume.Mount(g.DataDir(server))
		if err != nil {
			return err
		}
		m[g] = append(m[g], v)
	}
	return nil
}

// round starts the system for each selected case, so that no case inherits the backlog or the slow verdicts of another.
func (m mountedVolumes) round(ctx context.Context, c *comparison, col column, system systems.System) error {
	// The replay's readers share this process with the producers, and must not keep them from sending and timing their puts.
	runtime.GOMAXPROCS(runtime.GOMAXPROCS(0) + extraThreads)
	defer runtime.SetDefaultGOMAXPROCS()
	buckets, err := os.MkdirTemp("", "shardstream-bench-buckets")
	if err != nil {
		return err
	}
	defer os.RemoveAll(buckets)
	var failures []error
	alone := new(volumeResult)
	for _, vc := range volumeCases(buckets) {
		configured, ok := vc.configure(system)
		if !ok || !slices.Contains(split(*caseNames), vc.name) || ctx.Err() != nil {
			continue
		}
		progress("case %s", vc.name)
		failures = append(failures, c.try(ctx, col, configured, func(ctx context.Context, t *trial) error {
			g := t.deployment.Servers()
			v := &volumeTrial{trial: t, label: vc.name, group: g, volumes: m[g], inSync: g.WatchInSync(ctx), alone: alone}
			defer v.inSync.Close()
			if err := v.storeOldRecords(ctx, vc.oldBytes); err != nil {
				return err
			}
			return vc.measure(ctx, v)
		}))
	}
	return errors.Join(failures...)
}
