package raftfsm

import (
	"errors"
	"math"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// Verify reads a whole raft directory and fails with Kind Corrupt if it finds
// damage. It returns an upper bound of the node's incarnation according to that
// directory, and the nodes that vote. The directory must not be in use.
func Verify(dir, node string) (incarnation uint64, voters []string, err error) {
	ignore := func(error) {} // the stores also return each error
	snaps, err := openSnapStore(filepath.Join(dir, "snapshots"), ignore)
	if err != nil {
		return 0, nil, err
	}
	logs, err := openStore(dir, ignore)
	if err != nil {
		return 0, nil, err
	}
	if err = joinUp(logs, snaps); err == nil {
		incarnation, voters, err = registered(logs, snaps, node)
	}
	return incarnation, voters, errors.Join(err, logs.Close())
}

// registered returns the node's incarnation and the voters according to the newest snapshot and
// the log. The incarnation may be too high, because the metadata may refuse some registrations.
func registered(logs *store, snaps *snapStore, node string) (incarnation uint64, voters []string, err error) {
	first, last, err := logs.bounds()
	if err != nil {
		return 0, nil, err
	}
	list, err := snaps.List()
	if err != nil {
		return 0, nil, err
	}
	if len(list) > 0 {
		_, content, err := snaps.Open(list[0].ID)
		if err != nil {
			return 0, nil, err
		}
		state, err := metadata.ReadSnapshot(content)
		_ = content.Close()
		if err != nil {
			return math.MaxUint64, nil, nil // a newer release wrote the snapshot; Open will refuse it
		}
		incarnation, first = state.Broker(node).GetIncarnation(), max(first, list[0].Index+1)
		voters = votingNodes(list[0].Configuration)
	}
	for i := max(first, 1); i <= last; i++ {
		var entry raft.Log
		if err := logs.GetLog(i, &entry); err != nil {
			return 0, nil, err
		}
		if entry.Type == raft.LogConfiguration {
			voters = votingNodes(raft.DecodeConfiguration(entry.Data))
		}
		var c pb.Command
		if entry.Type != raft.LogCommand || proto.Unmarshal(entry.Data, &c) != nil {
			continue
		}
		switch r := c.GetRegisterBroker(); {
		case r.GetBroker().GetNodeId() != node:
		case r.ExpectedIncarnation == nil: // older releases do not set this field
			incarnation++
		default:
			incarnation = max(incarnation, r.GetExpectedIncarnation()+1)
		}
	}
	return incarnation, voters, nil
}

// votingNodes returns the nodes that have a voter in a configuration.
func votingNodes(c raft.Configuration) (nodes []string) {
	for _, s := range c.Servers {
		if s.Suffrage == raft.Voter {
			nodes = append(nodes, NodeOf(string(s.ID)))
		}
	}
	return nodes
}

// HasState reports whether a raft directory holds any state of a cluster. If so,
// the node must never form another cluster. Unreadable files count as state. The
// directory must not be in use.
func HasState(dir string) bool {
	held, err := hasState(dir)
	return held || err != nil
}

func hasState(dir string) (held bool, err error) {
	snaps, err := os.ReadDir(filepath.Join(dir, "snapshots"))
	if err != nil && !errors.Is(err, os.ErrNotExist) || len(snaps) > 0 {
		return true, err
	}
	_, boltErr := os.Stat(filepath.Join(dir, boltFile))
	_, markErr := os.Stat(filepath.Join(dir, markFile))
	if errors.Is(boltErr, os.ErrNotExist) && errors.Is(markErr, os.ErrNotExist) {
		return false, nil
	}
	// A node creates the files before it joins a cluster, so check their contents.
	logs, err := openStore(dir, func(error) {})
	if err != nil {
		return true, err
	}
	defer func() { err = errors.Join(err, logs.Close()) }()
	_, last, err := logs.bounds()
	if err != nil || last > 0 {
		return true, err
	}
	term, err := logs.GetUint64([]byte(stableKeys[0]))
	return term > 0, err
}
