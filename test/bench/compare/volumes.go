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
	"sync"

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
	volumeProducers     = 200
	judgedColumn        = "all"
	extraThreads        = 6
	backlogBatch        = 25 // records in a call of -json-backlog-mib
	backlogProducers    = 1  // more would make the gateway merge their calls into batches that it compresses
	// writeAmplification is the ratio of a volume's writes to the record data of the live load. It is a constant, so that
	// all systems get the same load. The case alone reports the actual writes.
	writeAmplification = 2.3
)

func volumeShards() int { return cmp.Or(*shards, 32) }

// volumesTable measures puts beside background work, on volumes that are the bottleneck.
func volumesTable(json workload.Records) table {
	mounted := &mountedVolumes{byGroup: make(map[*servers.Group][]*volume.Volume), json: json}
	t := table{
		name: "volumes", caption: "The brokers share this machine's disk.",
		shards: volumeShards(), producers: volumeProducers, machines: 3, round: mounted.round,
		records: func() workload.Records { return workload.Random(volumeRecord) },
	}
	// Otherwise the leaders would depend on how busy the brokers were while they stored the old records.
	s := systems.Shardstream{BrokerFlags: []string{"--leaders", "spread"}}
	if slices.Max(*volumeMiB) > 0 {
		t.caption = fmt.Sprintf("Each broker has a volume with %d IOPS.", *volumeIOPS)
		t.unavailable = volume.Available()
		t.mountsVolumes = t.unavailable == nil
		t.prepare = mounted.mount
		s.BrokerFlags = append(s.BrokerFlags,
			"--tail-cache", strconv.Itoa(volumeTailCache), "--journal-budget", strconv.Itoa(volumeJournalBudget))
	}
	t.caption += " Each row names the volumes' throughput and the size of a call. Records are random, and have 4 KiB."
	if *backlogMiB > 0 {
		t.caption += fmt.Sprintf(" The old records of replay and rebuild are %d MiB of real JSON, from calls of %d with random keys.",
			*backlogMiB, backlogBatch)
	}
	plain := kafkaSettings{codec: "none"}
	t.columns = append(
		[]column{thisBuild(judgedColumn, "this build", s), kafka(false, plain)},
		optional(shardstream("before", *beforeName, *before, s), kafka(true, plain))...)
	return t
}

// mountedVolumes holds the volumes of each running system. Kafka's outlive a trial.
type mountedVolumes struct {
	json    workload.Records // for -json-backlog-mib
	mu      sync.Mutex
	byGroup map[*servers.Group][]*volume.Volume
}

func (m *mountedVolumes) of(g *servers.Group) []*volume.Volume {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.byGroup[g]
}

func (m *mountedVolumes) mount(g *servers.Group) error {
	g.Cleanup(func() {
		for _, v := range m.of(g) {
			if err := v.Close(); err != nil {
				progress("closing a volume: %v", err)
			}
		}
	})
	m.mu.Lock()
	defer m.mu.Unlock()
	for server := 1; server <= 3; server++ {
		v, err := volume.Mount(g.DataDir(server))
		if err != nil {
			return err
		}
		m.byGroup[g] = append(m.byGroup[g], v)
	}
	return nil
}

// round starts the system for each selected case and shape, so that no trial inherits the backlog or the slow verdicts of
// another. It prints the verdicts.
func (m *mountedVolumes) round(ctx context.Context, c *comparison, col column, system systems.System) error {
	// The replay's readers share this process with the producers, and must not keep them from sending and timing their puts.
	runtime.GOMAXPROCS(runtime.GOMAXPROCS(0) + extraThreads)
	defer runtime.SetDefaultGOMAXPROCS()
	var trials []*volumeTrial
	alone := make([]volumeResult, len(volumeShapes()))
	for _, vc := range volumeCases() {
		if _, isShardstream := system.(systems.Shardstream); !isShardstream && !vc.withKafka || !slices.Contains(split(*caseNames), vc.name) {
			continue
		}
		var running sync.WaitGroup
		for i, shape := range volumeShapes() {
			v := &volumeTrial{shape: shape, label: fmt.Sprintf("%s, %s", vc.name, shape), alone: &alone[i]}
			if vc.readsBacklog && *backlogMiB > 0 {
				v.backlog = m.json
			}
			trials = append(trials, v)
			running.Go(func() { v.failure = m.try(ctx, c, col, system, vc, v) })
			if !vc.isParallel {
				running.Wait()
			}
		}
		running.Wait()
	}
	return reportVolumeTrials(c, col, trials)
}

func (m *mountedVolumes) try(ctx context.Context, c *comparison, col column, system systems.System, vc volumeCase, v *volumeTrial) (err error) {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	progress("case %s", v.label)
	v.buckets, err = os.MkdirTemp("", "shardstream-bench-buckets")
	if err != nil {
		return err
	}
	defer os.RemoveAll(v.buckets)
	if s, ok := system.(systems.Shardstream); ok && vc.configure != nil {
		vc.configure(v, &s)
		system = s
	}
	return c.try(ctx, col, system, func(ctx context.Context, t *trial) error {
		v.trial, v.group = t, t.deployment.Servers()
		v.volumes, v.inSync = m.of(v.group), v.group.WatchInSync(ctx)
		defer v.inSync.Close()
		if err := v.setLimits(volume.Limits{}); err != nil {
			return err
		}
		return vc.measure(ctx, v)
	})
}

// reportVolumeTrials adds the figures of a round to the tables, and prints its verdicts. It fails if a trial has failed, or if
// this build has missed a target.
func reportVolumeTrials(c *comparison, col column, trials []*volumeTrial) error {
	var failures []error
	fmt.Printf("| case | target | %s | |\n| --- | --- | --- | --- |\n", col.name)
	for _, v := range trials {
		if v.failure != nil {
			failures = append(failures, fmt.Errorf("%s: %w", v.label, v.failure))
		}
		for _, f := range v.notes {
			table := c.figures
			if f.isCondition {
				table = c.conditions
			}
			table.Add(v.label+": "+f.row, col.name, f.value)
		}
		for _, verdict := range v.verdicts {
			outcome := "met"
			if !verdict.isMet {
				outcome = "MISSED"
			}
			fmt.Printf("| %s | %s | %s | %s |\n", v.label, verdict.target, verdict.figure, outcome)
			if !verdict.isMet && *enforce && col.key == judgedColumn {
				failures = append(failures, fmt.Errorf("%s: missed the target: %s", v.label, verdict.target))
			}
		}
	}
	fmt.Println()
	return errors.Join(failures...)
}
