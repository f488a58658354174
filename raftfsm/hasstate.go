package raftfsm

import (
	"errors"
	"io"
	"math"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Contents describes a raft directory.
type Contents struct {
	// Incarnation is an upper bound of the node's incarnation. It may be too high, because the
	// metadata may refuse some registrations.
	Incarnation         uint64
	Voters              []string // server ids
	LastTerm, LastIndex uint64
	TimeMs              int64  // of the last command, Unix ms
	GRPCAddress         string // of the node's last registration; only Verify sets it
}

// Verify reads a whole raft directory and fails with Kind Corrupt if it finds damage. The directory must not be in use. If it
// can't decode an intact snapshot, as from a newer release, it returns only the highest possible incarnation, which is a valid
// upper bound.
func Verify(dir, node string) (c Contents, err error) {
	errNewer := errors.New("a newer release wrote the snapshot")
	err = readDir(dir, func(meta *raft.SnapshotMeta, state *metadata.State, err error) error {
		if err != nil {
			return errNewer
		}
		self := state.Broker(node)
		c = Contents{
			Incarnation: self.GetIncarnation(), GRPCAddress: self.GetGrpcAddress(),
			Voters: votingServers(meta.Configuration), LastTerm: meta.Term, LastIndex: meta.Index,
			TimeMs: state.Cluster().GetNowMs(),
		}
		return nil
	}, func(entry *raft.Log) error {
		c.LastTerm, c.LastIndex = entry.Term, entry.Index
		if entry.Type == raft.LogConfiguration {
			c.Voters = votingServers(raft.DecodeConfiguration(entry.Data))
		}
		var command pb.Command
		if entry.Type != raft.LogCommand || proto.Unmarshal(entry.Data, &command) != nil {
			return nil
		}
		c.TimeMs = max(c.TimeMs, command.GetTimeMs())
		if b := command.GetRegisterBroker().GetBroker(); b.GetNodeId() == node {
			c.GRPCAddress = b.GetGrpcAddress()
		}
		// Each accepted registration raises the node's incarnation by one. The commands are not applied here, so all count as
		// accepted.
		switch r := command.GetRegisterBroker(); {
		case r.GetBroker().GetNodeId() != node:
		case r.ExpectedIncarnation == nil: // older releases do not set this field
			c.Incarnation++
		default:
			c.Incarnation = max(c.Incarnation, r.GetExpectedIncarnation()+1)
		}
		return nil
	})
	switch {
	case errors.Is(err, errNewer): // Open will refuse the snapshot
		return Contents{Incarnation: math.MaxUint64}, nil
	case err != nil:
		return Contents{}, err
	}
	return c, nil
}

// readDir passes the newest snapshot of a raft directory to first, or an empty state if there is
// none. It then passes each later entry to next.
func readDir(dir string, first func(*raft.SnapshotMeta, *metadata.State, error) error, next func(*raft.Log) error) (err error) {
	ignore := func(error) {} // the stores also return each error
	snaps, err := openSnapStore(filepath.Join(dir, "snapshots"), ignore)
	if err != nil {
		return err
	}
	logs, err := openStore(dir, ignore)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, logs.Close()) }()
	if err := joinUp(logs, snaps); err != nil {
		return err
	}
	return readStores(snaps, logs, first, next)
}

// readStores is readDir for stores that are open.
func readStores(snaps *snapStore, logs *store, first func(*raft.SnapshotMeta, *metadata.State, error) error, next func(*raft.Log) error) error {
	_, last, err := logs.bounds()
	if err != nil {
		return err
	}
	list, err := snaps.List()
	if err != nil {
		return err
	}
	meta, state := &raft.SnapshotMeta{}, metadata.NewState()
	if len(list) > 0 {
		var content io.ReadCloser
		if meta, content, err = snaps.Open(list[0].ID); err != nil {
			return err
		}
		state, err = readState(content)
		_ = content.Close()
		if errors.Is(err, stream.Internal) {
			return err
		}
	}
	err = first(meta, state, err)
	for i := meta.Index + 1; i <= last && err == nil; i++ {
		var entry raft.Log
		if err = logs.GetLog(i, &entry); err == nil {
			err = next(&entry)
		}
	}
	return err
}

func votingServers(c raft.Configuration) (ids []string) {
	for _, s := range c.Servers {
		if s.Suffrage == raft.Voter {
			ids = append(ids, string(s.ID))
		}
	}
	return ids
}

// HasState reports whether a raft directory holds any state of a cluster. If so,
// the node must never form another cluster. Damaged files count as state. The
// directory must not be in use.
func HasState(dir string) (bool, error) {
	held, err := hasState(dir)
	if errors.Is(err, stream.Corrupt) {
		return true, nil
	}
	return held, err
}

func hasState(dir string) (held bool, err error) {
	snaps, err := os.ReadDir(filepath.Join(dir, "snapshots"))
	if (err != nil && !errors.Is(err, os.ErrNotExist)) || len(snaps) > 0 {
		return true, err
	}
	_, boltErr := os.Stat(filepath.Join(dir, boltFile))
	_, markErr := os.Stat(filepath.Join(dir, markFile))
	for _, err := range []error{boltErr, markErr} {
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return false, err
		}
	}
	if boltErr != nil && markErr != nil {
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
	term, err := logs.GetUint64([]byte(stableKeys[currentTerm]))
	return term > 0, err
}
