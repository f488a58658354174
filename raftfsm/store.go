package raftfsm

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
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

// boltStore is the part of raftboltdb.BoltStore that store uses. Tests replace
// it.
type boltStore interface {
	raft.LogStore
	raft.StableStore
	Close() error
}

// store is raft's log store and stable store. The stable values are the current term and the last
// vote. The store wraps raft-boltdb, and adds checksums and a small second file, the mark.
//
// bbolt has checksums only on its meta pages, so each log entry carries a CRC32C in its Extensions,
// even over the network, and each stable value ends with a CRC32C. The mark records how far the log
// and the stable values have advanced, which reveals a lost transaction. The store reports damage
// with file and index, and never serves or skips it (I13, I14).
//
// A vote costs one sync of the mark. Raft sets the term, the vote's term and the candidate in turn,
// and only the last call waits for the disk. A term alone need not be durable: raft stays safe as
// long as no voter forgets a vote or an entry. The stable values are in the mark. Data
// directories of early releases have them only in bbolt, so the store reads them there too.
//
// The first error is permanent. The store passes it to fatal and returns it from
// all later calls (I15).
type store struct {
	bolt  boltStore
	mark  *mark
	path  string
	fatal func(error)
	calls underway
	spend Spender

	onSync func(time.Duration) // may be nil

	// writing serializes writes, because raft appends and compacts in different
	// goroutines.
	writing sync.Mutex
	// replacing guards the field bolt for readers that do not hold writing; see rewrite.
	replacing sync.RWMutex
	// deletions counts the calls of DeleteRange that have changed the log. It changes only under writing.
	deletions atomic.Uint64

	mu          sync.Mutex
	err         error    // the first error; all later calls return it
	first, last uint64   // bounds of the log; 0 if it is empty
	snapshot    raft.Log // index and term of the newest snapshot's last entry
	// values and counts hold the current stable values and their change counts.
	// The mark catches up with the next vote or entry.
	values values
	counts [len(stableKeys)]uint64
	// voteTerm holds a vote's term until raft sets the candidate. The term must
	// not become durable with an earlier vote's candidate: raft would repeat that
	// vote without checking the candidate's log.
	voteTerm []byte
	syncs    [recentSyncs]time.Duration // ring buffer of recent sync durations
	synced   int                        // total number of syncs
}

const recentSyncs = 8

var (
	_ raft.LogStore          = (*store)(nil)
	_ raft.StableStore       = (*store)(nil)
	_ raft.MonotonicLogStore = (*store)(nil)
)

// openStore opens or creates the store in dir and verifies all its contents.
func openStore(dir string, fatal func(error)) (*store, error) {
	return openStoreWith(Config{Dir: dir}, fatal)
}

// openStoreWith is like openStore. It uses cfg.Dir and cfg.Ephemeral.
func openStoreWith(cfg Config, fatal func(error)) (_ *store, err error) {
	dir := cfg.Dir
	s := &store{path: filepath.Join(dir, boltFile), fatal: fatal, spend: cfg.Spend}
	defer func() {
		if err != nil {
			s.err = err // keeps Close from writing
			_ = s.Close()
		}
	}()
	_, statErr := os.Stat(s.path)
	isNew := errors.Is(statErr, os.ErrNotExist)
	if statErr != nil && !isNew {
		return nil, statErr
	}
	// Create the mark before the log, so that a log without a mark always means
	// damage.
	if s.mark, err = openMark(filepath.Join(dir, markFile), isNew); err != nil {
		return nil, err
	}
	if cfg.Ephemeral {
		s.mark.file = unsynced{s.mark.file}
	}
	if isNew && s.mark.marks != (marks{}) {
		return nil, corrupt(s.path, "it is missing, and %s says that it had entries up to %d", markFile, s.mark.last)
	}
	if !isNew {
		err := checkBolt(s.path)
		if errors.Is(err, stream.Corrupt) && s.mark.marks == (marks{}) {
			// The first start crashed while bbolt created the file, which holds no
			// data yet.
			isNew, err = true, os.Remove(s.path)
		}
		if err != nil {
			return nil, err
		}
	}
	err = trap(s.path, func() error {
		b, err := openBolt(s.path, cfg.Ephemeral)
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

func openBolt(path string, noSync bool) (*raftboltdb.BoltStore, error) {
	b, err := raftboltdb.New(raftboltdb.Options{Path: path, NoSync: noSync, BoltOptions: &bbolt.Options{
		Timeout: time.Second, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType, NoGrowSync: noSync,
	}})
	if errors.Is(err, bolterrors.ErrInvalid) {
		// The file is new, or checkBolt has accepted it. bbolt drops the errors of its first reads (I27).
		return nil, errors.New("can't read its first pages")
	}
	return b, err
}

// scan verifies every entry and every stable value, and loads the log's bounds and the stable values.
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
			return corrupt(s.path, "it ends at entry %d, but held entry %d", s.last, s.mark.last)
		}
		if s.mark.last > 0 && s.first > s.mark.first {
			return corrupt(s.path, "it begins at entry %d, but held entry %d", s.first, s.mark.first)
		}
		var log raft.Log
		for i := s.first; i > 0 && i <= s.last; i++ {
			if err := s.read(i, &log); err != nil {
				return err
			}
			if i == s.mark.last && log.Term != s.mark.term {
				return corrupt(s.path, "entry %d has term %d, but had term %d", i, log.Term, s.mark.term)
			}
		}
		return s.loadStableValues(log.Term)
	})
}

// Close makes the stable values durable, and closes the files.
func (s *store) Close() error {
	var err error
	if s.bolt != nil && s.mark != nil {
		s.writing.Lock()
		defer s.writing.Unlock()
		s.mu.Lock()
		isMarkBehind := s.err == nil && s.counts != s.mark.stable
		s.mu.Unlock()
		if isMarkBehind {
			err = s.setMark(s.mark.marks)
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

// IsMonotonic reports that the log allows no gaps. Raft therefore empties the
// log when it installs a snapshot.
func (s *store) IsMonotonic() bool { return true }

// FirstIndex returns 0 if the log is empty.
func (s *store) FirstIndex() (uint64, error) {
	first, _, err := s.bounds()
	return first, err
}

// LastIndex returns 0 if the log is empty.
func (s *store) LastIndex() (uint64, error) {
	_, last, err := s.bounds()
	return last, err
}

// GetLog reads and verifies an entry. It returns raft.ErrLogNotFound for an
// index outside the log.
func (s *store) GetLog(index uint64, log *raft.Log) error {
	defer s.calls.begin()()
	first, last, err := s.bounds()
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
	// DeleteRange may have removed the entry during the read.
	if first, last, _ := s.bounds(); index < first || index > last {
		return raft.ErrLogNotFound
	}
	return s.fail(err)
}

func (s *store) read(index uint64, log *raft.Log) error {
	s.replacing.RLock()
	defer s.replacing.RUnlock()
	err := s.bolt.GetLog(index, log)
	switch {
	case errors.Is(err, raft.ErrLogNotFound):
		return corrupt(s.path, "entry %d is missing", index)
	case err != nil:
		return corrupt(s.path, "entry %d: %w", index, err)
	case log.Index != index:
		return corrupt(s.path, "entry %d has index %d", index, log.Index)
	case !sealed(log):
		return corrupt(s.path, "entry %d fails its checksum", index)
	}
	return nil
}

func (s *store) StoreLog(log *raft.Log) error { return s.StoreLogs([]*raft.Log{log}) }

// StoreLogs makes entries durable. It verifies the checksums of entries from
// other nodes, and adds checksums to this node's own entries.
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
				"raft entry %d arrived with a bad checksum", log.Index))
		}
		if want := last + 1 + uint64(i); last > 0 && log.Index != want {
			return s.fail(corrupt(s.path, "entry %d would follow entry %d", log.Index, want-1))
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
		return s.setMark(next)
	}, func() {
		s.first, s.last = first, end.Index
	})
}

// withAnchor prepends an empty copy of the snapshot's last entry if logs begins right after the
// snapshot. A follower needs that entry's term to replace the next entry. Raft 1.8.0 looks for the
// term only in the log, so the leader would otherwise resend the snapshot forever. Raft never
// replicates the empty copy, because the log lacks the term of the entry before the copy.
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

// follows records the index and term of the newest snapshot, for withAnchor.
func (s *store) follows(index, term uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if index > s.snapshot.Index {
		s.snapshot = raft.Log{Index: index, Term: term, Type: raft.LogNoop}
	}
}

// startAfter checks at startup that the log continues the snapshot whose last entry has this index
// and term. Raft first saves a leader's snapshot and then removes the log. After a crash between
// these steps, the log ends too early or contradicts the snapshot, and startAfter removes the log.
func (s *store) startAfter(index, term uint64) error {
	defer s.follows(index, term) // deferred, because DeleteRange would otherwise demand a restart
	first, last, _ := s.bounds()
	switch {
	case first > index+1:
		return corrupt(s.path, "it begins at entry %d, but the newest snapshot ends at %d", first, index)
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

// DeleteRange removes the entries from lo through hi, which must be a prefix or a suffix of the log.
// If a prefix ends with the snapshot's last entry, that entry stays; see withAnchor.
func (s *store) DeleteRange(lo, hi uint64) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	first, last, err := s.bounds()
	if err != nil {
		return err
	}
	s.mu.Lock()
	endsAtAnchor := 0 < hi && hi < last && hi == s.snapshot.Index
	s.mu.Unlock()
	if endsAtAnchor {
		hi--
	}
	if last == 0 || hi < first || lo > last {
		return nil
	}
	s.deletions.Add(1)
	lo = max(lo, first)
	deletesStart, deletesEnd := lo == first, hi >= last
	var next marks // the bounds of the remaining log
	switch {
	case deletesStart && deletesEnd: // nothing remains
	case deletesStart:
		next = marks{first: hi + 1, last: last}
	case deletesEnd:
		var newLast raft.Log
		if err := s.GetLog(lo-1, &newLast); err != nil {
			return s.fail(err)
		}
		next = marks{first: first, last: newLast.Index, term: newLast.Term}
	default:
		return s.fail(stream.Errorf(stream.Internal, "raftfsm.DeleteRange", "[%d,%d] would leave a gap in [%d,%d]", lo, hi, first, last))
	}
	replaced := false // whether a snapshot replaced a log that had reached its index
	err = s.write(func() error {
		// Update the mark first, so that it never promises deleted entries.
		m := s.mark.marks
		m.first = next.first
		if deletesEnd { // deleting a prefix keeps the mark's end, which may lag the log's end
			m.last, m.term = next.last, next.term
		}
		if err := s.setMark(m); err != nil {
			return err
		}
		// bbolt's readers see the deletion before its sync returns. Update the
		// bounds first, so that GetLog does not report the entries as damage.
		s.mu.Lock()
		s.first, s.last = next.first, next.last
		s.mu.Unlock()
		return s.step(func() error { return s.bolt.DeleteRange(lo, hi) })
	}, func() { replaced = next.last == 0 && 0 < s.snapshot.Index && s.snapshot.Index <= last })
	if replaced {
		// Raft 1.8.0 still caches the old last entry, and would refuse the entries
		// after the snapshot. Only a restart clears that cache.
		return s.fail(stream.Errorf(stream.Unavailable, "raftfsm", "a snapshot has replaced entries up to %d, which no other node has: restart this node", last))
	}
	return err
}

// setMark makes m and the current stable values durable.
func (s *store) setMark(m marks) error {
	s.mu.Lock()
	vals := s.values
	m.stable = s.counts
	s.mu.Unlock()
	err := s.step(func() error { return s.mark.set(m, vals) })
	if err == nil && s.onSync != nil {
		s.onSync(s.mark.sync)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.syncs[s.synced%recentSyncs] = s.mark.sync
	s.synced++
	return err
}

// syncTime estimates the duration of a sync. It returns the second longest
// recent sync, so that it ignores a single outlier.
func (s *store) syncTime() time.Duration {
	s.mu.Lock()
	recent := s.syncs
	s.mu.Unlock()
	slices.Sort(recent[:])
	return recent[recentSyncs-2]
}

// step runs one disk operation and tracks its duration for StoreStalled.
func (s *store) step(f func() error) error {
	defer s.calls.begin()()
	return s.spend.do(f)
}

func (s *store) bounds() (first, last uint64, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.first, s.last, s.err
}

// write runs the function files, which changes the disk. On success, write runs the function fields
// under mu, which updates the store's memory.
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

// fail records the first error and passes it to fatal. It always returns that
// first error.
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
