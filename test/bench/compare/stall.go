//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"shardstream/test/bench/servers"
	"shardstream/test/bench/workload"
	"shardstream/test/faults/chaos/powerfs"
)

const stallLength = 300 * time.Millisecond

// stallTable measures one period for each server, with the stall of that server's disk in its middle.
func stallTable(columns []column) table {
	const puts = 500 // per second
	// Each producer rests for longer than a stall, so the puts keep coming at their rate.
	l := workload.Load{Producers: 201, Batch: 1, Rate: cmp.Or(*rate, puts), Duration: max(*duration*5/2, 3*stallLength)}
	var disks map[int]*powerfs.Mount
	return table{
		name: "stall", columns: columns, records: randomRecords, producers: l.Producers, unavailable: powerfs.Available(),
		caption: fmt.Sprintf("%g puts per second, while one disk stalls for %s in %s. Each of the three servers has a turn. "+
			"The disks are FUSE file systems.", l.Rate, stallLength, l.Duration),
		prepare: func(g *servers.Group) (err error) {
			disks, err = mountDisks(g)
			return err
		},
		measure: func(ctx context.Context, t *trial) error { return measureStalls(ctx, t, l, disks) },
	}
}

func measureStalls(ctx context.Context, t *trial, l workload.Load, disks map[int]*powerfs.Mount) error {
	if err := t.warm(ctx, l); err != nil {
		return err
	}
	calm := l
	calm.Duration /= 4
	if err := t.measureLoad(ctx, "no stall", calm); err != nil { // shows what the machine and FUSE cost
		return err
	}
	const anyServer = "any server"
	var played turns
	latencies := make(map[string][]*workload.Latency) // by the roles of the stalled server
	for {
		r, err := t.roles(ctx)
		if err != nil {
			return err
		}
		server, roles := played.next(r)
		if server == 0 {
			break
		}
		timer := time.AfterFunc(l.Duration/2, func() {
			disks[server].Hang()
			time.Sleep(stallLength)
			disks[server].Heal()
		})
		u, err := t.run(ctx, l)
		timer.Stop()
		if err != nil {
			return err
		}
		for _, role := range append(roles, anyServer) {
			latencies[role] = append(latencies[role], u.Put)
		}
	}
	for _, role := range []string{anyServer, shardLeader, raftLeader, follower} {
		for _, percentile := range []float64{99, 99.9, 100} {
			worst := 0.0
			for _, latency := range latencies[role] {
				worst = max(worst, latency.Percentile(percentile))
			}
			if worst > 0 {
				t.note(fmt.Sprintf("worst stall of %s: put p%g, ms", role, percentile), worst)
			}
		}
	}
	return nil
}

// mountDisks puts a disk that can stall below the data directory of the servers 1 to 3.
func mountDisks(g *servers.Group) (map[int]*powerfs.Mount, error) {
	disks := make(map[int]*powerfs.Mount)
	for server := 1; server <= 3; server++ {
		dir := g.DataDir(server)
		if err := errors.Join(os.Mkdir(dir, 0o700), os.Mkdir(dir+".platter", 0o700)); err != nil {
			return nil, err
		}
		disk, err := powerfs.New(dir, dir+".platter")
		if err != nil {
			return nil, err
		}
		disks[server] = disk
		g.Cleanup(func() {
			if err := disk.Close(); err != nil {
				fmt.Fprintln(os.Stderr, err)
			}
		})
	}
	return disks, nil
}

// turns records the servers and the roles that have had a stall.
type turns struct {
	servers []int
	roles   []string
}

// next returns the server whose disk stalls next, or 0 if each server and each role has had a turn.
// A stall can move the roles, so a server may have a second turn.
func (t *turns) next(r roles) (server int, its []string) {
	for server := 1; server <= 3; server++ {
		its = r.of(server)
		if !slices.Contains(t.servers, server) || slices.ContainsFunc(its, func(role string) bool { return !slices.Contains(t.roles, role) }) {
			t.servers, t.roles = append(t.servers, server), append(t.roles, its...)
			return server, its
		}
	}
	return 0, nil
}
