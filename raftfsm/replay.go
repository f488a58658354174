package raftfsm

import (
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"shardstream/metadata"
)

// Replay returns the metadata after the last entry in a raft directory. It also applies entries
// that are not known to be committed, because a lost majority may have committed them. The
// directory must not be in use.
func Replay(dir string) (*metadata.State, error) {
	var r replay
	err := readDir(dir, r.restore, r.apply)
	return r.state, err
}

// Peek is like Replay, but writes nothing. So it completes no interrupted write, and does not notice lost entries.
func Peek(dir string) (_ *metadata.State, err error) {
	ignore := func(error) {} // the stores also return each error
	snaps := &snapStore{dir: filepath.Join(dir, "snapshots"), fatal: ignore}
	logs := &store{path: filepath.Join(dir, boltFile), fatal: ignore}
	if err := checkBolt(logs.path); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, logs.Close()) }()
	var r replay
	err = trap(logs.path, func() error {
		bolt, err := raftboltdb.New(raftboltdb.Options{Path: logs.path, BoltOptions: &bbolt.Options{ReadOnly: true, Timeout: time.Second}})
		if err != nil {
			return err
		}
		logs.bolt = bolt
		if logs.last, err = bolt.LastIndex(); err != nil {
			return err
		}
		return readStores(snaps, logs, r.restore, r.apply)
	})
	return r.state, err
}

// replay builds the metadata from a snapshot and the entries after it.
type replay struct{ state *metadata.State }

func (r *replay) restore(_ *raft.SnapshotMeta, state *metadata.State, err error) error {
	r.state = state
	return err
}

func (r *replay) apply(entry *raft.Log) error {
	if entry.Type != raft.LogCommand {
		return nil
	}
	c, err := metadata.DecodeCommand(entry.Data)
	if err != nil {
		return fmt.Errorf("raft log entry %d cannot be applied: %w", entry.Index, err)
	}
	r.state, _ = r.state.Apply(entry.Index, c)
	return nil
}
