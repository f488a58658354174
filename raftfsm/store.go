package raftfsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"shardstream/internal/durable"
	"shardstream/stream"
)

const (
	boltFile = "raft.db"
	markFile = "raft.mark"
)

// boltStore is what store needs of raftboltdb.BoltStore; tests put failing
// ones in its place.
type boltStore interface {
	raft.LogStore
	raft.StableStore
	Close() error
}

// store is raft's log and stable store: raft-boltdb, with a checksum on all
// that it holds and a mark beside it.
//
// bbolt checks its meta pages only. So each log entry carries a CRC32C in its
// Extensions, also on its way to other nodes, each stable value carries one
// behind it, and the mark says how far the log and the stable values had come:
// bbolt going back by a transaction, or losing the end of a page, is found out.
// What fails a check is refused by name of file and index; it is never served,
// skipped or cut (I13, I14).
//
// A vote is one sync, that of the mark: raft sets the term, the term of the vote
// and the candidate one after the other, and only the last call waits for the
// disk. A term without a vote or an entry needs no disk: two leaders of one term,
// or a commit in a term that is over, take a vote that some voter has forgotten.
// bbolt gets the stable values later, for a previous release that may open it.
//
// The first error of any call is the last: it goes to fatal, and each later
// call gets it again (I15).
type store struct {
	bolt  boltStore
	mark  *mark
	path  string
	fatal func(error)
	calls underway

	// writing is held over each write, so that the fields below don't move
	// under it: raft compacts on another goroutine than it stores.
	writing sync.Mutex

	bolted [len(stableKeys)]uint64 // how often each stable value in bolt was set

	mu          sync.Mutex
	err         error    // sticky
	first, last uint64   // of the log, 0 if it is empty
	snapshot    raft.Log // index and term of the newest snapshot's last entry
	// The stable values as raft has set them, and how often. The mark may be
	// behind in what no vote and no entry depends on.
	values values
	counts [len(stableKeys)]uint64
	// voteTerm is the term of a vote that has no candidate yet. It must not become
	// durable without one, beside the candidate of an earlier term: raft grants a
	// vote that it remembers again without a look at the candidate's log.
	voteTerm []byte
	syncs    [recentSyncs]time.Duration // what the last ones took, in a ring
	synced   int                        // how many there were
}

// slowSync is how long a sync may take before bolt stops getting the stable
// values at once: it takes two for each.
const slowSync = 20 * time.Millisecond

// recentSyncs is how many syncs the store remembers the times of.
const recentSyncs = 8

var (
	_ raft.LogStore          = (*store)(nil)
	_ raft.StableStore       = (*store)(nil)
	_ raft.MonotonicLogStore = (*store)(nil)
)

// openStore opens the log in dir, creating it if there is none, and checks all
// that it holds.
func openStore(dir string, fatal func(error)) (_ *store, err error) {
	s := &store{path: filepath.Join(dir, boltFile), fatal: fatal}
	defer func() {
		if err != nil {
			s.err = err // closing must change nothing
			_ = s.Close()
		}
	}()
	_, statErr := os.Stat(s.path)
	isNew := errors.Is(statErr, os.ErrNotExist)
	if statErr != nil && !isNew {
		return nil, statErr
	}
	// The mark comes first, so that a log without one is never a log half made.
	if s.mark, err = openMark(filepath.Join(dir, markFile), isNew); err != nil {
		return nil, err
	}
	if isNew && s.mark.marks != (marks{}) {
		return nil, damaged(s.path, "it is missing, and %s says that it had entries up to %d", markFile, s.mark.last)
	}
	if !isNew {
		err := checkBolt(s.path)
		if err != nil && s.mark.marks == (marks{}) {
			// The first start ended while bbolt created the file: nothing was stored.
			isNew, err = true, os.Remove(s.path)
		}
		if err != nil {
			return nil, err
		}
	}
	err = trap(s.path, func() error {
		b, err := raftboltdb.New(raftboltdb.Options{Path: s.path, BoltOptions: &bbolt.Options{
			Timeout: time.Second, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType,
		}})
		if err != nil {
			return err
		}
		s.bolt = b
		return nil
	})
	switch {
	case errors.Is(err, bolterrors.ErrTimeout):
		return nil, stream.Errorf(stream.Unavailable, "raftfsm.Open", "%s is in use by another process", s.path)
	case err != nil:
		return nil, err
	}
	if isNew {
		if err := durable.SyncDir(dir); err != nil {
			return nil, err
		}
	}
	return s, s.scan()
}

// scan verifies every entry and every stable value.
func (s *store) scan() error {
	return trap(s.path, func() error {
		var err error
		if s.first, err = s.bolt.FirstIndex(); err != nil {
			return err
		}
		if s.last, err = s.bolt.LastIndex(); err != nil {
			return err
		}
		if s.last < s.mark.last {
			return damaged(s.path, "it ends at entry %d, but held entry %d", s.last, s.mark.last)
		}
		if s.mark.last > 0 && s.first > s.mark.first {
			return damaged(s.path, "it begins at entry %d, but held entry %d", s.first, s.mark.first)
		}
		var log raft.Log
		for i := s.first; i > 0 && i <= s.last; i++ {
			if err := s.read(i, &log); err != nil {
				return err
			}
			if i == s.mark.last && log.Term != s.mark.term {
				return damaged(s.path, "entry %d is of term %d, but was of term %d", i, log.Term, s.mark.term)
			}
		}
		for i, key := range stableKeys {
			val, count, err := s.stable(key)
			if err != nil {
				return err
			}
			s.bolted[i] = count
			if count < s.mark.stable[i] {
				if val, count = s.mark.values[i], s.mark.stable[i]; val == nil {
					return damaged(s.path, "the value of %s has gone back", key)
				}
			}
			s.values[i], s.counts[i] = val, count
		}
		// An entry can be durable without the mark that was to follow.
		if term := s.values[0]; s.last > 0 && (len(term) != 8 || binary.BigEndian.Uint64(term) < log.Term) {
			s.values[0] = binary.BigEndian.AppendUint64(nil, log.Term)
			s.counts[0]++
		}
		return nil
	})
}

// Close closes the files.
func (s *store) Close() error {
	var err error
	if s.bolt != nil && s.mark != nil {
		s.writing.Lock()
		defer s.writing.Unlock()
		if _, _, failed := s.bounds(); failed == nil {
			err = trap(s.path, s.catchUp)
		}
	}
	if s.bolt != nil {
		err = errors.Join(err, trap(s.path, s.bolt.Close))
	}
	if s.mark != nil {
		err = errors.Join(err, s.mark.Close())
	}
	return err
}

// IsMonotonic tells raft that the log has no gaps, not even after a snapshot
// from another node was installed.
func (s *store) IsMonotonic() bool { return true }

// FirstIndex returns the first index of the log, 0 if it is empty.
func (s *store) FirstIndex() (uint64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.first, s.err
}

// LastIndex returns the last index of the log, 0 if it is empty.
func (s *store) LastIndex() (uint64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last, s.err
}

// GetLog reads and verifies an entry; raft.ErrLogNotFound outside the log.
func (s *store) GetLog(index uint64, log *raft.Log) error {
	defer s.calls.begin()()
	s.mu.Lock()
	first, last, err := s.first, s.last, s.err
	s.mu.Unlock()
	if err != nil {
		return err
	}
	if index < first || index > last || index == 0 {
		return raft.ErrLogNotFound
	}
	err = trap(s.path, func() error { return s.read(index, log) })
	if err == nil {
		return nil
	}
	// The entry may have been cut or compacted away since.
	s.mu.Lock()
	gone := index < s.first || index > s.last
	s.mu.Unlock()
	if gone {
		return raft.ErrLogNotFound
	}
	return s.fail(err)
}

func (s *store) read(index uint64, log *raft.Log) error {
	err := s.bolt.GetLog(index, log)
	switch {
	case errors.Is(err, raft.ErrLogNotFound):
		return damaged(s.path, "entry %d is missing", index)
	case err != nil:
		return damaged(s.path, "entry %d: %w", index, err)
	case log.Index != index:
		return damaged(s.path, "entry %d says that it is entry %d", index, log.Index)
	case !sealed(log):
		return damaged(s.path, "entry %d fails its checksum", index)
	}
	return nil
}

// StoreLog is part of raft.LogStore.
func (s *store) StoreLog(log *raft.Log) error { return s.StoreLogs([]*raft.Log{log}) }

// StoreLogs makes entries durable. Those from another node come sealed and are
// verified; the node's own get their seal here.
func (s *store) StoreLogs(logs []*raft.Log) error {
	if len(logs) == 0 {
		return nil
	}
	s.writing.Lock()
	defer s.writing.Unlock()
	first, last, err := s.bounds()
	if err != nil {
		return err
	}
	for i, log := range logs {
		if len(log.Extensions) == 0 {
			log.Extensions = seal(log)
		} else if !sealed(log) {
			return s.fail(stream.Errorf(stream.Corrupt, "raftfsm.StoreLogs",
				"raft entry %d came with a checksum that it fails", log.Index))
		}
		if want := last + 1 + uint64(i); last > 0 && log.Index != want {
			return s.fail(damaged(s.path, "entry %d would follow entry %d", log.Index, want-1))
		}
	}
	if last == 0 {
		logs = s.withAnchor(logs)
		first = logs[0].Index
	}
	end := logs[len(logs)-1]
	return s.write(func() error {
		if err := s.step(func() error { return s.bolt.StoreLogs(logs) }); err != nil {
			return err
		}
		next := s.mark.marks
		next.first, next.last, next.term = first, end.Index, end.Term
		if err := s.setMark(next); err != nil || s.mark.sync > slowSync {
			return err
		}
		return s.catchUp()
	}, func() {
		s.first, s.last = first, end.Index
	})
}

// withAnchor puts the snapshot's last entry before the first ones that follow the
// snapshot, without its contents. A follower compares this entry with the leader's
// if it has to replace the next one. In raft 1.7.3 it looks for it in the log only,
// and would otherwise get the same snapshot for ever. No node sends the entry on: for
// that it needs the term of the one before.
func (s *store) withAnchor(logs []*raft.Log) []*raft.Log {
	s.mu.Lock()
	anchor := s.snapshot
	s.mu.Unlock()
	if anchor.Index <= 1 || logs[0].Index != anchor.Index+1 {
		return logs
	}
	anchor.Extensions = seal(&anchor)
	return append([]*raft.Log{&anchor}, logs...)
}

// follows notes a snapshot that ends with an entry of this index and term.
func (s *store) follows(index, term uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if index > s.snapshot.Index {
		s.snapshot = raft.Log{Index: index, Term: term, Type: raft.LogNoop}
	}
}

// startAfter checks at a start that the log continues the snapshot whose last entry has this
// index and term. Raft first saves a leader's snapshot and then removes the log. After a crash
// between these steps, the log ends too early or contradicts the snapshot, and startAfter
// removes it.
func (s *store) startAfter(index, term uint64) error {
	defer s.follows(index, term) // last, or DeleteRange would ask for another start
	first, last, _ := s.bounds()
	switch {
	case first > index+1:
		return damaged(s.path, "it begins at entry %d, but the newest snapshot ends at %d", first, index)
	case last == 0 || first > index:
		return nil
	case last >= index:
		var entry raft.Log
		if err := s.GetLog(index, &entry); err != nil || entry.Term == term {
			return err
		}
	}
	return s.DeleteRange(first, last)
}

// DeleteRange removes the entries from lo to hi, both included.
func (s *store) DeleteRange(lo, hi uint64) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	first, last, err := s.bounds()
	if err != nil {
		return err
	}
	if last == 0 || hi < first || lo > last {
		return nil
	}
	lo = max(lo, first)
	var before raft.Log // the entry that ends the log afterwards
	switch {
	case hi < last && lo > first: // raft cuts at either end
		return s.fail(stream.Errorf(stream.Internal, "raftfsm.DeleteRange", "[%d,%d] would leave a gap in [%d,%d]", lo, hi, first, last))
	case hi >= last && lo > first:
		if err := s.GetLog(lo-1, &before); err != nil {
			return s.fail(err)
		}
	}
	next := marks{first: first, last: before.Index, term: before.Term}
	switch {
	case hi < last:
		next.first, next.last = hi+1, last
	case lo == first:
		next.first = 0
	}
	replaced := false // by a snapshot that ends no later than the log did
	err = s.write(func() error {
		// What is about to go, the mark must not promise any longer.
		m := s.mark.marks
		m.first = next.first
		if hi >= last { // else the mark's end stays: it may be before that of the log
			m.last, m.term = next.last, next.term
		}
		if err := s.setMark(m); err != nil {
			return err
		}
		// bbolt's readers see the removal before its sync has returned. GetLog must
		// know by then that the entries are not missing.
		s.mu.Lock()
		s.first, s.last = next.first, next.last
		s.mu.Unlock()
		return s.step(func() error { return s.bolt.DeleteRange(lo, hi) })
	}, func() { replaced = next.last == 0 && 0 < s.snapshot.Index && s.snapshot.Index <= last })
	if replaced {
		// Raft 1.7.3 would go on to believe that its log ends with entry last, and
		// refuse what follows the snapshot. A new start finds out where it ends.
		return s.fail(stream.Errorf(stream.Unavailable, "raftfsm", "a snapshot has replaced entries up to %d, which no other node has: start again", last))
	}
	return err
}

// stableKeys are the keys of raft's stable store, in the order in which raft
// sets them when it votes.
var stableKeys = [...]string{"CurrentTerm", "LastVoteTerm", "LastVoteCand"}

// Set changes a stable value. It is durable when a vote is complete or an entry
// is stored.
func (s *store) Set(key, val []byte) error {
	slot := slices.Index(stableKeys[:], string(key))
	if slot < 0 {
		return s.fail(stream.Errorf(stream.Internal, "raftfsm.Set", "unknown key %q", key))
	}
	s.mu.Lock()
	err := s.err
	switch {
	case err != nil:
	case slot == 1:
		s.voteTerm = bytes.Clone(val)
	default:
		s.change(slot, val)
		if slot == 2 && s.voteTerm != nil {
			s.change(1, s.voteTerm)
			s.voteTerm = nil
		}
	}
	s.mu.Unlock()
	if err != nil || slot < len(stableKeys)-1 {
		return err
	}
	s.writing.Lock()
	defer s.writing.Unlock()
	return s.write(func() error { return s.setMark(s.mark.marks) }, func() {})
}

// change sets a stable value in memory. The caller holds mu.
func (s *store) change(slot int, val []byte) {
	if !bytes.Equal(s.values[slot], val) {
		s.values[slot] = bytes.Clone(val)
		s.counts[slot]++
	}
}

// setMark makes marks and the present stable values durable.
func (s *store) setMark(m marks) error {
	s.mu.Lock()
	vals := s.values
	m.stable = s.counts
	s.mu.Unlock()
	err := s.step(func() error { return s.mark.set(m, vals) })
	s.mu.Lock()
	defer s.mu.Unlock()
	s.syncs[s.synced%recentSyncs] = s.mark.sync
	s.synced++
	return err
}

// syncTime returns about how long a sync takes at present: the second longest of
// the recent ones, since a single one tells nothing of the next.
func (s *store) syncTime() time.Duration {
	s.mu.Lock()
	recent := s.syncs
	s.mu.Unlock()
	slices.Sort(recent[:])
	return recent[recentSyncs-2]
}

// catchUp returns bolt the stable values that it does not have.
func (s *store) catchUp() error {
	s.mu.Lock()
	vals, counts := s.values, s.counts
	s.mu.Unlock()
	for i, key := range stableKeys {
		if counts[i] == s.bolted[i] {
			continue
		}
		buf := append(binary.BigEndian.AppendUint64(nil, counts[i]), vals[i]...)
		buf = binary.BigEndian.AppendUint32(buf, stableSum([]byte(key), buf))
		if err := s.step(func() error { return s.bolt.Set([]byte(key), buf) }); err != nil {
			return err
		}
		s.bolted[i] = counts[i]
	}
	return nil
}

// step runs one call to the disk, whose time counts by itself.
func (s *store) step(f func() error) error {
	defer s.calls.begin()()
	return f()
}

// Get returns a stable value, nil if it was never set.
func (s *store) Get(key []byte) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if slot := slices.Index(stableKeys[:], string(key)); slot >= 0 && s.err == nil {
		return s.values[slot], nil
	}
	return nil, s.err
}

// SetUint64 is part of raft.StableStore.
func (s *store) SetUint64(key []byte, val uint64) error {
	return s.Set(key, binary.BigEndian.AppendUint64(nil, val))
}

// GetUint64 returns a stable number, 0 if it was never set.
func (s *store) GetUint64(key []byte) (uint64, error) {
	val, err := s.Get(key)
	if err != nil || val == nil {
		return 0, err
	}
	if len(val) != 8 {
		return 0, s.fail(damaged(s.path, "the value of %s has %d bytes", key, len(val)))
	}
	return binary.BigEndian.Uint64(val), nil
}

// stable reads a value and the number of times that it was set.
func (s *store) stable(key string) (val []byte, seq uint64, err error) {
	buf, err := s.bolt.Get([]byte(key))
	switch {
	case errors.Is(err, raftboltdb.ErrKeyNotFound):
		return nil, 0, nil
	case err != nil:
		return nil, 0, err
	case len(buf) < 12 || stableSum([]byte(key), buf[:len(buf)-4]) != binary.BigEndian.Uint32(buf[len(buf)-4:]):
		return nil, 0, damaged(s.path, "the value of %s fails its checksum", key)
	}
	return buf[8 : len(buf)-4], binary.BigEndian.Uint64(buf), nil
}

func (s *store) bounds() (first, last uint64, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.first, s.last, s.err
}

// write runs a change of the files and then, if it went well, of the fields.
func (s *store) write(files func() error, fields func()) error {
	if _, _, err := s.bounds(); err != nil {
		return err
	}
	if err := trap(s.path, files); err != nil {
		return s.fail(err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	fields()
	return nil
}

// fail makes the first error stick and tells the node's owner.
func (s *store) fail(err error) error {
	s.mu.Lock()
	already := s.err != nil
	if !already {
		s.err = err
	}
	err = s.err
	s.mu.Unlock()
	if !already {
		s.fatal(err)
	}
	return err
}

// trap turns a panic of bbolt, which it uses for damaged pages, and a fault
// in its memory map, which is an unreadable sector, into an error.
func trap(path string, f func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = damaged(path, "%v", p)
		}
	}()
	if err = f(); err == nil {
		return nil
	}
	var ours *stream.Error
	if errors.As(err, &ours) || errors.Is(err, bolterrors.ErrTimeout) {
		return err
	}
	switch {
	case errors.Is(err, bolterrors.ErrInvalid), errors.Is(err, bolterrors.ErrChecksum), errors.Is(err, bolterrors.ErrVersionMismatch),
		errors.Is(err, bolterrors.ErrIncompatibleValue): // a bucket that is a value, or the reverse
		return damaged(path, "%w", err)
	}
	return stream.Errorf(stream.Internal, "raftfsm", "%s: %w", path, err)
}

// damaged says in one line which file is bad and why.
func damaged(path, format string, args ...any) *stream.Error {
	return stream.Errorf(stream.Corrupt, "raftfsm", "%s is damaged: %w", path, fmt.Errorf(format, args...))
}

const sealVersion = 1

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// seal returns an entry's checksum, for its Extensions:
//
//	version u8 = 1 | CRC32C u32 big-endian over index, term, type, data
func seal(log *raft.Log) []byte {
	var head [17]byte
	binary.BigEndian.PutUint64(head[:], log.Index)
	binary.BigEndian.PutUint64(head[8:], log.Term)
	head[16] = byte(log.Type)
	sum := crc32.Update(crc32.Checksum(head[:], castagnoli), castagnoli, log.Data)
	return binary.BigEndian.AppendUint32([]byte{sealVersion}, sum)
}

func sealed(log *raft.Log) bool { return string(log.Extensions) == string(seal(log)) }

func stableSum(key, val []byte) uint32 {
	return crc32.Update(crc32.Checksum(key, castagnoli), castagnoli, val)
}
