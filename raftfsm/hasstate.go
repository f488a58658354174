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
// directory. The directory must not be in use.
func Verify(dir, node string) (incarnation uint64, err error) {
	ignore := func(error) {} // the stores also return each error
	snaps, err := openSnapStore(filepath.Join(dir, "snapshots"), ignore)
	if err != nil {
		return 0, err
	}
	logs, err := openStore(dir, ignore)
	if err != nil {
		return 0, err
	}
	if err = joinUp(logs, snaps); err == nil {
		incarnation, err = registered(logs, snaps, node)
	}
	return incarnation, errors.Join(err, logs.Close())
}

// registered returns the node's incarnation according to the newest snapshot and the log. The result
// may be too high, because the metadata may refuse some registrations.
func registered(logs *store, snaps *snapStore, node string) (incarnation uint64, err error) {
	first, last, err := logs.bounds()
	if err != nil {
		return 0, err
	}
	list, err := snaps.List()
	if err != nil {
		return 0, err
	}
	if len(list) > 0 {
		_, content, err := snaps.Open(list[0].ID)
		if err != nil {
			return 0, err
		}
		state, err := metadata.ReadSnapshot(content)
		_ = content.Close()
		if err != nil {
			return math.MaxUint64, nil // a newer release wrote the snapshot; Open will refuse it
		}
		incarnation, first = state.Broker(node).GetIncarnation(), max(first, list[0].Index+1)
	}
	for i := max(first, 1); i <= last; i++ {
		var entry raft.Log
		if err := logs.GetLog(i, &entry); err != nil {
			return 0, err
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
	return incarnation, nil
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
