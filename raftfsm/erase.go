package raftfsm

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"google.golang.org/protobuf/proto"

	"shardstream/internal/durable"
	"shardstream/metadata"
)

// After a purge, each node erases the texts of deleted channels from its own files (I31). It redacts the log's entries instead
// of deleting them, because a short log would make a lagging node need a snapshot. It copies the log to a new file, because
// bbolt leaves old bytes in its free pages.

const (
	// erasePause is the least time between two erasures, so that a series of purges shares them.
	erasePause = 30 * time.Second
	// newBoltFile is the copy of the log until it replaces boltFile.
	newBoltFile = boltFile + ".new"
)

// eraseLoop erases after each purge, and at the start if a previous process has left texts in the log.
func (n *Node) eraseLoop() {
	_, due, _ := n.store.redacted(n.State()) // a failed read stops the node
	for {
		if !due {
			select {
			case <-n.fsm.purged:
			case <-n.done:
				return
			}
		}
		err := n.erase()
		if due = err != nil; due {
			n.failure.cfg.Logger.Warn("can't erase the errors of deleted channels from the Raft log yet; will retry", "error", err)
		}
		select {
		case <-time.After(erasePause):
		case <-n.done:
			return
		}
	}
}

// erase takes its snapshot last, so that a node that crashes earlier replays the purge.
func (n *Node) erase() error {
	if err := n.store.rewrite(n.State(), n.failure.cfg.Replace); err != nil {
		return err
	}
	// Before its first entry, a node has only the snapshot that a leader has sent.
	if err := n.await(n.raft.Snapshot()); err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return err
	}
	return n.snaps.keepNewest(1)
}

// redacted returns all entries without the texts of the channels that the state has removed, and reports whether any entry has changed.
func (s *store) redacted(state *metadata.State) (logs []*raft.Log, changed bool, err error) {
	first, last, err := s.bounds()
	if err != nil {
		return nil, false, err
	}
	channels := state.ChannelIDs()
	for i := first; i > 0 && i <= last; i++ {
		log := new(raft.Log)
		if err := s.GetLog(i, log); err != nil {
			return nil, false, err
		}
		logs = append(logs, log)
		if log.Type != raft.LogCommand || i > state.Index() {
			continue
		}
		data, err := redactedCommand(log.Data, channels)
		if err != nil {
			return nil, false, err
		}
		if !bytes.Equal(data, log.Data) {
			log.Data, changed = data, true
			log.Extensions = seal(log)
		}
	}
	return logs, changed, nil
}

// redactedCommand returns data itself if the command has nothing to redact.
func redactedCommand(data []byte, channels map[string]bool) ([]byte, error) {
	original, err := metadata.DecodeCommand(data)
	if err != nil {
		return nil, err
	}
	c := proto.CloneOf(original)
	metadata.RedactCommand(c, channels)
	if proto.Equal(c, original) {
		return data, nil
	}
	return proto.Marshal(c)
}

// rewrite replaces the log's file with a redacted copy. Appends wait meanwhile. Only an error after the rename is permanent.
func (s *store) rewrite(state *metadata.State, replace func(from, to string) error) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	logs, _, err := s.redacted(state)
	if err != nil {
		return err
	}
	defer s.calls.begin()()
	path := filepath.Join(filepath.Dir(s.path), newBoltFile)
	defer os.Remove(path) // after a failure; the next attempt removes the file too
	if err := trap(path, func() error { return s.writeCopy(path, logs) }); err != nil {
		return err
	}
	next, err := openBolt(path, false)
	if err != nil {
		return err
	}
	if err := replace(path, s.path); err != nil {
		return errors.Join(err, next.Close())
	}
	s.replacing.Lock()
	previous := s.bolt
	s.bolt = next
	s.replacing.Unlock()
	if err := errors.Join(durable.SyncDir(filepath.Dir(s.path)), previous.Close()); err != nil {
		return s.fail(err)
	}
	return nil
}

// writeCopy creates a durable bbolt file with the entries and the store's stable values.
func (s *store) writeCopy(path string, logs []*raft.Log) (err error) {
	if err := os.RemoveAll(path); err != nil {
		return err
	}
	b, err := openBolt(path, true) // one sync at the end is enough
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.Close()) }()
	for _, key := range stableKeys {
		value, err := s.bolt.Get([]byte(key))
		if errors.Is(err, raftboltdb.ErrKeyNotFound) {
			continue
		}
		if err != nil {
			return err
		}
		if err := b.Set([]byte(key), value); err != nil {
			return err
		}
	}
	if err := b.StoreLogs(logs); err != nil {
		return err
	}
	return b.Sync()
}
