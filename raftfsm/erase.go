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

// The commands of a channel, which delivers a stream to S3 or Iceberg, contain texts that can quote records, such as error
// messages. These texts must not outlast the stream's purge, which is its final removal from the metadata (I31). So after a
// purge, each node erases the texts of deleted channels from its own files.
//
// The node redacts the log's entries instead of deleting them, because a short log would make a lagging node need a snapshot. It
// copies the log to a new file, because bbolt leaves old bytes in its free pages.

const (
	// erasePause is the least time between two erasures, so that a series of purges shares them.
	erasePause = 30 * time.Second
	// newBoltFile is the copy of the log until it replaces boltFile.
	newBoltFile = boltFile + ".new"
	// copyBytes is about how much of the log an erasure holds in memory.
	copyBytes = 1 << 20
)

// eraseLoop erases after each purge, and at the start if a previous process has left texts in the log.
func (n *Node) eraseLoop() {
	due := n.store.hasTexts(n.State())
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

// erase rewrites the log, takes a new snapshot, and deletes the older snapshots, which may have the texts too. The snapshot comes
// after the rewrite, so that a node that crashes in between replays the purge and erases again.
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

// A redactor removes from entries the texts of the channels that a state has removed.
type redactor struct {
	index    uint64          // of the state; later entries stay as they are
	channels map[string]bool // that exist in the state
}

func newRedactor(state *metadata.State) redactor { return redactor{state.Index(), state.ChannelIDs()} }

// read returns a redacted entry, and reports whether it differs from the stored one.
func (r redactor) read(s *store, index uint64) (_ *raft.Log, changed bool, _ error) {
	log := new(raft.Log)
	if err := s.GetLog(index, log); err != nil || log.Type != raft.LogCommand || index > r.index {
		return log, false, err
	}
	data, err := redactedCommand(log.Data, r.channels)
	if err != nil || bytes.Equal(data, log.Data) {
		return log, false, err
	}
	log.Data = data
	log.Extensions = seal(log)
	return log, true, nil
}

// hasTexts reports whether an entry has texts of a channel that the state has removed.
func (s *store) hasTexts(state *metadata.State) bool {
	r := newRedactor(state)
	// Errors can be ignored here: the store has already reported them as fatal, unless an entry was merely compacted meanwhile.
	first, last, _ := s.bounds()
	for i := first; i > 0 && i <= last; i++ {
		if _, changed, _ := r.read(s, i); changed {
			return true
		}
	}
	return false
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

// rewrite replaces the log's file with a redacted copy, in two passes. The first pass copies the log while raft keeps appending.
// The second blocks appends, copies the entries that have arrived meanwhile, and renames the copy. A pass can only add entries,
// so rewrite fails if raft has deleted any in between, and eraseLoop retries. An error before the rename leaves the store intact.
// An error after it stops the node.
func (s *store) rewrite(state *metadata.State, replace func(from, to string) error) error {
	path := filepath.Join(filepath.Dir(s.path), newBoltFile)
	if err := os.RemoveAll(path); err != nil {
		return err
	}
	defer os.Remove(path) // after a failure

	s.writing.Lock()
	deletions := s.deletions.Load() // no deletion is under way
	s.writing.Unlock()
	r := newRedactor(state)
	if err := s.extendCopy(path, r); err != nil {
		return err
	}

	s.writing.Lock()
	defer s.writing.Unlock()
	if s.deletions.Load() != deletions {
		return errors.New("raft has deleted entries during the copy")
	}
	defer s.calls.begin()()
	if err := s.extendCopy(path, r); err != nil {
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

// extendCopy durably adds the stable values, and the entries that it lacks, to a copy of the log. It creates a missing copy.
func (s *store) extendCopy(path string, r redactor) error {
	return trap(path, func() (err error) {
		b, err := openBolt(path, true) // one sync at the end is enough
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, b.Close()) }()
		if err := s.copyStableValues(b); err != nil {
			return err
		}
		if err := s.copyEntries(b, r); err != nil {
			return err
		}
		return b.Sync()
	})
}

// copyStableValues copies the term and the vote that early releases stored in bbolt, because the mark may lack them. It reads
// s.bolt without a lock, because it runs within rewrite, and only rewrite changes that field.
func (s *store) copyStableValues(to boltStore) error {
	for _, key := range stableKeys {
		value, err := s.bolt.Get([]byte(key))
		if errors.Is(err, raftboltdb.ErrKeyNotFound) {
			continue
		}
		if err != nil {
			return err
		}
		if err := to.Set([]byte(key), value); err != nil {
			return err
		}
	}
	return nil
}

func (s *store) copyEntries(to boltStore, r redactor) error {
	copied, err := to.LastIndex()
	if err != nil {
		return err
	}
	first, last, err := s.bounds()
	if err != nil {
		return err
	}
	var logs []*raft.Log
	size := 0
	for i := max(first, copied+1); i <= last; i++ {
		log, _, err := r.read(s, i)
		if err != nil {
			return err
		}
		logs = append(logs, log)
		size += len(log.Data)
		if size < copyBytes && i < last {
			continue
		}
		if err := to.StoreLogs(logs); err != nil {
			return err
		}
		logs, size = nil, 0
	}
	return nil
}
