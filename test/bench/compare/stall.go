//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"shardstream/internal/bench"
	"shardstream/test/bench/servers"
	"shardstream/test/chaos/powerfs"
)

const (
	stallLength = 300 * time.Millisecond

	rowWorstP99, rowWorstP999 = "worst turn: p99 ms", "worst turn: p99.9 ms"
)

// stall measures one period for each server, with the stall of that server's disk in its middle.
func stall(ctx context.Context, g *servers.Group, sys system) ([]figure, error) {
	disks, err := mountDisks(g)
	if err != nil {
		return nil, err
	}
	s, err := sys.start(ctx, g)
	if err != nil {
		return nil, err
	}
	var singles load
	// Each connection rests for longer than a stall, so the puts keep coming at their rate.
	l := bench.Load{Connections: int(float64(*stallRate)*stallLength.Seconds()*4/3) + 1, Duration: time.Second / 2, Rate: float64(*stallRate)}
	if _, err := singles.put(ctx, s, l); err != nil {
		return nil, err
	}
	l.Duration = *stallPeriod / 4
	calm, err := singles.put(ctx, s, l) // shows what the machine and FUSE cost
	if err != nil {
		return nil, err
	}
	l.Duration = *stallPeriod
	var played turns
	worst := make(map[string]bench.Latency) // by the roles of the stalled server; "turn" has all turns
	for {
		r, err := sys.roles(ctx, g)
		if err != nil {
			return nil, err
		}
		server, roles := played.next(r)
		if server == 0 {
			break
		}
		timer := time.AfterFunc(*stallPeriod/2, func() {
			disks[server].Hang()
			time.Sleep(stallLength)
			disks[server].Heal()
		})
		result, err := singles.put(ctx, s, l)
		if timer.Stop(); err != nil {
			return nil, err
		}
		fmt.Fprintf(os.Stderr, "%s, server %d %q: %d puts, %v\n", sys.name, server, roles, result.Records, result.Latency)
		for _, role := range append(roles, "turn") {
			a, b := worst[role], result.Latency
			worst[role] = bench.Latency{P99: max(a.P99, b.P99), P999: max(a.P999, b.P999), Max: max(a.Max, b.Max)}
		}
	}
	w := worst["turn"]
	figures := []figure{
		{"no stall: p50 ms", calm.Latency.P50},
		{"no stall: p99 ms", calm.Latency.P99},
		{rowWorstP99, w.P99},
		{rowWorstP999, w.P999},
		{"worst turn: max ms", w.Max},
	}
	for _, role := range []string{shardLeader, raftLeader, follower} {
		if w, ok := worst[role]; ok {
			figures = append(figures, figure{"under " + role + ": p99 ms", w.P99}, figure{"under " + role + ": p99.9 ms", w.P999})
		}
	}
	return figures, nil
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

const shardLeader, raftLeader, follower = "a leader of shards", "the raft leader", "a follower"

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
