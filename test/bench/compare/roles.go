//go:build linux

package main

import (
	"context"
	"slices"
	"strconv"
	"strings"
)

const shardLeader, raftLeader, follower = "a shard leader", "the Raft leader", "a follower"

// roles has the numbers of the brokers that lead the metadata and that lead shards.
type roles struct {
	raftLeader int
	leaders    []int
}

// roles asks a cluster of Shardstream who leads. Other systems have no roles.
func (t *trial) roles(ctx context.Context) (r roles, err error) {
	g := t.deployment.Servers()
	if len(g.Brokers) < 2 {
		return r, nil
	}
	status, err := g.Status(ctx)
	for _, n := range status.Nodes {
		number, _ := strconv.Atoi(strings.TrimPrefix(n.Node, "node-"))
		if n.Node == status.Raft.Leader {
			r.raftLeader = number
		}
		if n.Leads > 0 {
			r.leaders = append(r.leaders, number)
		}
	}
	return r, err
}

// of returns the names of a server's roles.
func (r roles) of(server int) (names []string) {
	if slices.Contains(r.leaders, server) {
		names = append(names, shardLeader)
	} else if len(r.leaders) > 0 {
		names = append(names, follower)
	}
	if server == r.raftLeader {
		names = append(names, raftLeader)
	}
	return names
}
