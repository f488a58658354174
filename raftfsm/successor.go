package raftfsm

import (
	"errors"
	"path/filepath"

	"github.com/hashicorp/raft"

	"shardstream/internal/durable"
	"shardstream/metadata"
)

// Seed creates a raft directory that has the state, and one server as its only voter.
func Seed(dir, server string, state *metadata.State) error {
	snaps, err := openSnapStore(filepath.Join(dir, "snapshots"), func(error) {})
	if err != nil {
		return err
	}
	id := raft.ServerID(server)
	// The server adds its address when it becomes leader.
	voters := raft.Configuration{Servers: []raft.Server{{ID: id, Address: peerAddress(id, "")}}}
	sink, err := snaps.Create(raft.SnapshotVersionMax, state.Index(), 1, voters, state.Index(), nil)
	if err != nil {
		return err
	}
	if err := (snapshot{state}).Persist(sink); err != nil {
		return err
	}
	logs, err := openStore(dir, func(error) {})
	if err != nil {
		return err
	}
	return errors.Join(
		logs.SetUint64([]byte(stableKeys[currentTerm]), 1),
		logs.Close(),
		durable.SyncDir(dir),
		durable.SyncDir(filepath.Dir(dir)),
	)
}

// Contents returns what the node's directory has now, except for the incarnation. TimeMs is that of
// the last applied command.
func (n *Node) Contents() Contents {
	c := Contents{Voters: votingServers(n.configuration()), TimeMs: n.State().Cluster().GetNowMs()}
	c.LastTerm, c.LastIndex = n.lastEntry()
	return c
}

// lastEntry returns the term and the index of the last entry in the node's log.
func (n *Node) lastEntry() (term, index uint64) {
	var entry raft.Log
	if _, last, err := n.store.bounds(); err != nil || last == 0 || n.store.GetLog(last, &entry) != nil {
		n.store.mu.Lock()
		defer n.store.mu.Unlock()
		return n.store.snapshot.Term, n.store.snapshot.Index
	}
	return entry.Term, entry.Index
}
