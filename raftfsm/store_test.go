package raftfsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"shardstream/stream"
	"shardstream/test/harness/form"
)

// contents returns the store's entries and stable values as text.
func contents(s *store) (string, error) {
	var b strings.Builder
	first, last, err := s.bounds()
	if err != nil {
		return "", err
	}
	fmt.Fprintln(&b, first, last)
	for i := first; i > 0 && i <= last; i++ {
		var l raft.Log
		if err := s.GetLog(i, &l); err != nil {
			return "", err
		}
		fmt.Fprintln(&b, l.Index, l.Term, l.Type, l.Data)
	}
	for _, key := range stableKeys {
		v, err := s.Get([]byte(key))
		if err != nil {
			return "", err
		}
		fmt.Fprintln(&b, key, v)
	}
	return b.String(), nil
}

// fillStore writes entries, votes in term 7, and deletes the first fifth of the log.
func fillStore(tb testing.TB, dir string, entries int) {
	tb.Helper()
	s := openTestStore(tb, dir)
	rnd := rand.New(rand.NewPCG(1, 2))
	must(tb, s.SetUint64([]byte("CurrentTerm"), 1))
	for i := 1; i <= entries; i += 3 {
		var logs []*raft.Log
		for j := range min(3, entries-i+1) {
			data := make([]byte, rnd.IntN(300))
			for k := range data {
				data[k] = byte(rnd.Uint32())
			}
			logs = append(logs, &raft.Log{Index: uint64(i + j), Term: 1 + uint64(i)/20, Data: data})
		}
		must(tb, s.StoreLogs(logs))
	}
	must(tb, s.SetUint64([]byte("CurrentTerm"), 7))
	must(tb, s.SetUint64([]byte("LastVoteTerm"), 7))
	must(tb, s.Set([]byte("LastVoteCand"), []byte("n1/01234567")))
	must(tb, s.DeleteRange(1, uint64(entries/5)))
	must(tb, s.Close())
}

// filledDir returns a new directory that fillStore has filled.
func filledDir(t *testing.T, entries int) string {
	dir := t.TempDir()
	fillStore(t, dir, entries)
	return dir
}

func copyDir(t *testing.T, dir string) string {
	copied := t.TempDir()
	must(t, os.CopyFS(copied, os.DirFS(dir)))
	return copied
}

// castVote makes the same calls as raft does when it votes in a new term.
func castVote(s *store, term uint64, candidate string) error {
	return errors.Join(s.SetUint64([]byte("CurrentTerm"), term), s.SetUint64([]byte("LastVoteTerm"), term), s.Set([]byte("LastVoteCand"), []byte(candidate)))
}

func openTestStore(tb testing.TB, dir string) *store {
	tb.Helper()
	s, err := openStore(dir, func(err error) { tb.Errorf("fatal: %v", err) })
	must(tb, err)
	return s
}

func TestStoreReopens(t *testing.T) {
	dir := filledDir(t, 100)
	s := openTestStore(t, dir)
	defer s.Close()
	if first, last, _ := s.bounds(); first != 21 || last != 100 {
		t.Errorf("log [%d,%d]", first, last)
	}
	if v, err := s.GetUint64([]byte("CurrentTerm")); v != 7 || err != nil {
		t.Errorf("term %d, %v", v, err)
	}
	var l raft.Log
	if err := s.GetLog(20, &l); !errors.Is(err, raft.ErrLogNotFound) {
		t.Errorf("a compacted entry: %v", err)
	}
	if err := s.GetLog(101, &l); !errors.Is(err, raft.ErrLogNotFound) {
		t.Errorf("an entry after the end: %v", err)
	}
}

func TestStoreTruncatesTheEnd(t *testing.T) {
	dir := filledDir(t, 100)
	s := openTestStore(t, dir)
	must(t, s.DeleteRange(90, 100))
	must(t, s.Close())
	s = openTestStore(t, dir)
	must(t, s.SetUint64([]byte("CurrentTerm"), 50), s.StoreLog(&raft.Log{Index: 90, Term: 50}))
	want, err := contents(s)
	must(t, err)
	must(t, s.Close())
	s = openTestStore(t, dir)
	if got, err := contents(s); err != nil || got != want {
		t.Errorf("%v: the log differs after a restart", err)
	}
	must(t, s.DeleteRange(21, 90)) // raft does this after it installs a snapshot
	must(t, s.StoreLog(&raft.Log{Index: 500, Term: 51}))
	must(t, s.Close())
	s = openTestStore(t, dir)
	defer s.Close()
	if first, last, _ := s.bounds(); first != 500 || last != 500 {
		t.Errorf("log [%d,%d]", first, last)
	}
}

// TestStoreBitFlips checks that the store either reports the damaged file or returns the same
// contents (I13). The test samples the bytes, because each flip reopens the store.
func TestStoreBitFlips(t *testing.T) {
	long := form.Long()
	refused := 0
	for _, entries := range []int{0, 100} {
		t.Run(fmt.Sprint(entries), func(t *testing.T) {
			dir := filledDir(t, max(entries, 1))
			if entries == 0 {
				s := openTestStore(t, dir)
				must(t, s.DeleteRange(1, 1))
				must(t, s.Close())
			}
			want := flipWant(t, dir)
			rnd := rand.New(rand.NewPCG(3, uint64(entries)))
			found := 0
			for _, file := range []string{boltFile, markFile} {
				good, err := os.ReadFile(filepath.Join(dir, file))
				must(t, err)
				for i := range good {
					// Favor the start of each page, where a flip changes the meaning of
					// the rest.
					if i%4096 > 64 && rnd.IntN(80) > 0 || !long && rnd.IntN(30) > 0 {
						continue
					}
					bad := bytes.Clone(good)
					bad[i] ^= 1 << rnd.IntN(8)
					found++
					if flipTried(t, dir, file, bad, fmt.Sprintf("byte %d of %s", i, file), want) {
						refused++
					}
				}
			}
			t.Logf("%d flips; refused so far: %d", found, refused)
		})
	}
	if refused == 0 {
		t.Error("the store detected no flip")
	}
}

func flipWant(t *testing.T, dir string) string {
	t.Helper()
	s := openTestStore(t, dir)
	defer s.Close()
	want, err := contents(s)
	must(t, err)
	return want
}

// flipTried opens a copy of the store with one file replaced, and reports whether the store refused
// the copy. Changed contents fail the test.
func flipTried(t *testing.T, dir, file string, bad []byte, what, want string) (refused bool) {
	t.Helper()
	copied := copyDir(t, dir)
	must(t, os.WriteFile(filepath.Join(copied, file), bad, 0o600))
	s, err := openStore(copied, func(error) {})
	if err == nil {
		defer s.Close()
		var got string
		if got, err = contents(s); err == nil {
			if got != want {
				t.Errorf("%s: accepted with other contents", what)
			}
			return false
		}
	}
	if stream.KindOf(err) != stream.Corrupt || !strings.Contains(err.Error(), file) && !strings.Contains(err.Error(), boltFile) ||
		strings.Contains(err.Error(), "\n") {
		t.Errorf("%s: refused as %v", what, err)
	}
	return true
}

// TestStoreFindsLostTransaction damages the newest meta page, so that bbolt silently loses the last
// transaction. The store must detect the lost entry.
func TestStoreFindsLostTransaction(t *testing.T) {
	dir := filledDir(t, 100)
	s := openTestStore(t, dir)
	must(t, s.StoreLog(&raft.Log{Index: 101, Term: 9}), s.Close())
	good, err := os.ReadFile(filepath.Join(dir, boltFile))
	must(t, err)
	want := flipWant(t, dir)
	refused := 0
	for _, page := range []int{0, 4096} {
		bad := bytes.Clone(good)
		bad[page+boltHeader+48] ^= 1 // the transaction id
		if flipTried(t, dir, boltFile, bad, fmt.Sprintf("meta page at %d", page), want) {
			refused++
		}
	}
	if refused != 1 {
		t.Errorf("the store refused %d of 2 damaged meta pages, want 1", refused)
	}
}

func TestStoreMissingFiles(t *testing.T) {
	for _, file := range []string{boltFile, markFile} {
		dir := filledDir(t, 10)
		must(t, os.Remove(filepath.Join(dir, file)))
		_, err := openStore(dir, func(error) {})
		if stream.KindOf(err) != stream.Corrupt || !strings.Contains(err.Error(), file) {
			t.Errorf("without %s: %v", file, err)
		}
	}
}

// TestStoreWhoseCreationWasCutShort simulates a crash while bbolt creates its file. The next start
// must treat the store as empty.
func TestStoreWhoseCreationWasCutShort(t *testing.T) {
	whole := filepath.Join(t.TempDir(), boltFile)
	db, err := bbolt.Open(whole, 0o600, nil)
	must(t, err, db.Close())
	good, err := os.ReadFile(whole)
	must(t, err)
	for name, content := range map[string][]byte{"empty": {}, "first page": good[:4096], "zeros": make([]byte, len(good)), "no buckets": good} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			must(t, createMark(filepath.Join(dir, markFile)), os.WriteFile(filepath.Join(dir, boltFile), content, 0o600))
			if holdsState(t, dir) {
				t.Error("the unfinished file counts as raft state")
			}
			fillStore(t, dir, 10)
		})
	}
}

func TestStoreTruncated(t *testing.T) {
	dir := filledDir(t, 100)
	want := flipWant(t, dir)
	for _, file := range []string{boltFile, markFile} {
		good, err := os.ReadFile(filepath.Join(dir, file))
		must(t, err)
		for n := 0; n < len(good); n += 512 {
			flipTried(t, dir, file, good[:n], fmt.Sprintf("%s cut to %d bytes", file, n), want)
		}
	}
}

// TestStoreAheadOfMark checks that the store accepts a log that a crash left ahead of the mark.
func TestStoreAheadOfMark(t *testing.T) {
	dir := filledDir(t, 10)
	mark, err := os.ReadFile(filepath.Join(dir, markFile))
	must(t, err)
	s := openTestStore(t, dir)
	must(t, s.StoreLog(&raft.Log{Index: 11, Term: 9}), s.SetUint64([]byte("CurrentTerm"), 9), s.Close())
	must(t, os.WriteFile(filepath.Join(dir, markFile), mark, 0o600))
	s = openTestStore(t, dir)
	if _, last, _ := s.bounds(); last != 11 {
		t.Errorf("last entry %d", last)
	}
	// The next write must continue from bbolt's change count, not from the mark's.
	must(t, s.SetUint64([]byte("CurrentTerm"), 10), s.Close())
	s = openTestStore(t, dir)
	if v, err := s.GetUint64([]byte("CurrentTerm")); v != 10 || err != nil {
		t.Errorf("term %d, %v", v, err)
	}
	must(t, s.Close())
}

// TestStoreCompactsAheadOfMark simulates a crash that leaves a term's first entry out of the mark.
// Compacting the log before the next entry must keep the mark valid.
func TestStoreCompactsAheadOfMark(t *testing.T) {
	dir := filledDir(t, 10)
	s := openTestStore(t, dir)
	entry := &raft.Log{Index: 11, Term: 9}
	entry.Extensions = seal(entry)
	must(t, s.bolt.StoreLog(entry), s.Close())
	s = openTestStore(t, dir)
	must(t, s.DeleteRange(1, 5), s.Close())
	s = openTestStore(t, dir)
	if first, last, _ := s.bounds(); first != 6 || last != 11 {
		t.Errorf("log [%d,%d]", first, last)
	}
	must(t, s.Close())
}

// TestStoreKeepsNoHalfVote checks that an interrupted vote does not pair the new term with the
// previous candidate. Raft would vote for that candidate without checking its log.
func TestStoreKeepsNoHalfVote(t *testing.T) {
	dir := filledDir(t, 10) // votes in term 7
	s := openTestStore(t, dir)
	// Raft compacts the log on another goroutine.
	must(t, s.SetUint64([]byte("CurrentTerm"), 8), s.SetUint64([]byte("LastVoteTerm"), 8), s.DeleteRange(1, 5), s.Close())
	s = openTestStore(t, dir)
	defer s.Close()
	if term, err := s.GetUint64([]byte("LastVoteTerm")); term != 7 || err != nil {
		t.Errorf("voted in term %d, %v", term, err)
	}
}

func TestStoreRefusesAnEntryWithABadChecksum(t *testing.T) {
	var fatalErr error
	s, err := openStore(t.TempDir(), func(err error) { fatalErr = err })
	must(t, err)
	defer s.Close()
	l := &raft.Log{Index: 1, Term: 1, Data: []byte("x")}
	l.Extensions = seal(l)
	l.Data = []byte("y")
	if err := s.StoreLog(l); stream.KindOf(err) != stream.Corrupt || !errors.Is(fatalErr, stream.Corrupt) {
		t.Errorf("%v, fatal got %v", err, fatalErr)
	}
}

func TestStoreRefusesGap(t *testing.T) {
	var fatalErr error
	s, err := openStore(t.TempDir(), func(err error) { fatalErr = err })
	must(t, err)
	defer s.Close()
	must(t, s.StoreLog(&raft.Log{Index: 1, Term: 1}))
	if err := s.StoreLog(&raft.Log{Index: 3, Term: 1}); err == nil || fatalErr == nil {
		t.Error("a gap was stored")
	}
}

// faulty is a boltStore that fails or panics once calls reaches from.
type faulty struct {
	boltStore
	calls, from int
	panics      bool
}

var errDisk = errors.New("input/output error")

func (f *faulty) next() error {
	f.calls++
	if f.calls < f.from {
		return nil
	}
	if f.panics {
		panic("page 7 says that it is page 9")
	}
	return errDisk
}

func (f *faulty) GetLog(i uint64, l *raft.Log) error {
	return errors.Join(f.next(), f.boltStore.GetLog(i, l))
}

func (f *faulty) StoreLogs(l []*raft.Log) error {
	return errors.Join(f.next(), f.boltStore.StoreLogs(l))
}

func (f *faulty) DeleteRange(a, b uint64) error {
	return errors.Join(f.next(), f.boltStore.DeleteRange(a, b))
}

func (f *faulty) Set(k, v []byte) error { return errors.Join(f.next(), f.boltStore.Set(k, v)) }

func (f *faulty) Get(k []byte) ([]byte, error) {
	v, err := f.boltStore.Get(k)
	return v, errors.Join(f.next(), err)
}

// TestStoreErrorIsFatalAndSticky checks that the store passes its first error to fatal once, and
// returns it from all later calls (I15).
func TestStoreErrorIsFatalAndSticky(t *testing.T) {
	ops := map[string]func(*store) error{
		"GetLog":      func(s *store) error { return s.GetLog(30, new(raft.Log)) },
		"StoreLogs":   func(s *store) error { return s.StoreLog(&raft.Log{Index: 101, Term: 9}) },
		"DeleteRange": func(s *store) error { return s.DeleteRange(21, 22) },
	}
	for name, op := range ops {
		for _, panics := range []bool{false, true} {
			t.Run(fmt.Sprint(name, panics), func(t *testing.T) {
				dir := filledDir(t, 100)
				var fatalErr []error
				s, err := openStore(dir, func(err error) { fatalErr = append(fatalErr, err) })
				must(t, err)
				defer s.Close()
				good := s.bolt
				s.bolt = &faulty{boltStore: good, from: 1, panics: panics}
				first := op(s)
				if first == nil || len(fatalErr) != 1 || !errors.Is(fatalErr[0], first) {
					t.Fatalf("%v, fatal got %v", first, fatalErr)
				}
				s.bolt = good
				ops := maps.Clone(ops)
				ops["Set"] = func(s *store) error { return s.SetUint64([]byte("CurrentTerm"), 8) }
				ops["Get"] = func(s *store) error { _, err := s.GetUint64([]byte("CurrentTerm")); return err }
				for other, op := range ops {
					if err := op(s); err != first {
						t.Errorf("%s afterwards: %v", other, err)
					}
				}
				if len(fatalErr) != 1 {
					t.Errorf("fatal ran %d times", len(fatalErr))
				}
			})
		}
	}
}

func TestStoreMarkErrorIsFatal(t *testing.T) {
	var fatalErr error
	s, err := openStore(t.TempDir(), func(err error) { fatalErr = err })
	must(t, err)
	must(t, s.mark.file.Close())
	if err := s.StoreLog(&raft.Log{Index: 1, Term: 1}); err == nil || fatalErr == nil {
		t.Errorf("%v, fatal got %v", err, fatalErr)
	}
	_ = s.Close()
}

// TestTrapClassifiesCorruption lists the bbolt errors that mean damage. For example, a flipped flag
// turns a bucket into a value and causes ErrIncompatibleValue.
func TestTrapClassifiesCorruption(t *testing.T) {
	for _, err := range []error{bolterrors.ErrInvalid, bolterrors.ErrChecksum, bolterrors.ErrVersionMismatch, bolterrors.ErrIncompatibleValue} {
		if got := trap("f", func() error { return err }); stream.KindOf(got) != stream.Corrupt {
			t.Errorf("%v: %v", err, got)
		}
	}
}

type counting struct {
	markDisk
	syncs int
}

func (c *counting) Sync() error { c.syncs++; return c.markDisk.Sync() }

// TestVoteIsOneSync also checks that the vote survives a kill and damage to any page of the mark.
func TestVoteIsOneSync(t *testing.T) {
	dir := filledDir(t, 10)
	s := openTestStore(t, dir)
	disk := &counting{markDisk: s.mark.file}
	s.mark.file = disk
	good := s.bolt
	s.bolt = &faulty{boltStore: good, from: 1} // a vote must not use bbolt
	for term := uint64(20); term < 25; term++ {
		must(t, castVote(s, term, "n2"))
	}
	if disk.syncs != 5 {
		t.Errorf("5 votes took %d syncs", disk.syncs)
	}
	s.bolt = good
	want, err := contents(s)
	must(t, err)
	must(t, good.Close(), disk.Close())            // bypasses store.Close to simulate a kill
	for _, slot := range []int64{-1, 0, 1, 2, 3} { // the page to damage; -1 for none
		copied := copyDir(t, dir)
		if slot >= 0 {
			f, err := os.OpenFile(filepath.Join(copied, markFile), os.O_RDWR, 0)
			must(t, err)
			if _, err := f.WriteAt([]byte("damaged"), slot*slotStep+int64(slotSize)); err != nil {
				t.Fatal(err)
			}
			must(t, f.Close())
		}
		s := openTestStore(t, copied)
		if got, err := contents(s); err != nil || got != want {
			t.Errorf("slot %d damaged: %v, got\n%s\nwant\n%s", slot, err, got, want)
		}
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	}
}

// TestStoreFindsAVoteInBolt opens a directory of an early release, whose mark has no stable values.
func TestStoreFindsAVoteInBolt(t *testing.T) {
	dir := t.TempDir()
	s := openTestStore(t, dir)
	key := []byte("LastVoteCand")
	stored := append(binary.BigEndian.AppendUint64(nil, 1), "n2"...)
	stored = binary.BigEndian.AppendUint32(stored, stableSum(key, stored))
	must(t, s.bolt.Set(key, stored), s.Close())
	for index := range uint64(2) {
		s = openTestStore(t, dir)
		if got, err := s.Get(key); string(got) != "n2" {
			t.Errorf("start %d: the candidate is %q, %v", index, got, err)
		}
		must(t, s.StoreLog(&raft.Log{Index: index + 1, Term: 1}), s.Close())
	}
}

// stepBolt and stepMark call a hook after each durable write.
type stepBolt struct {
	boltStore
	after func()
}

func (s stepBolt) StoreLogs(l []*raft.Log) error { defer s.after(); return s.boltStore.StoreLogs(l) }

func (s stepBolt) DeleteRange(a, b uint64) error {
	defer s.after()
	return s.boltStore.DeleteRange(a, b)
}

type stepMark struct {
	markDisk
	after func()
}

func (s stepMark) Sync() error { defer s.after(); return s.markDisk.Sync() }

// TestStoreReadDuringDeleteRange checks that GetLog reports no damage if compaction deletes an entry
// that a leader is reading for a slow follower.
func TestStoreReadDuringDeleteRange(t *testing.T) {
	dir := filledDir(t, 100)
	s := openTestStore(t, dir)
	defer s.Close()
	s.bolt = stepBolt{s.bolt, func() {
		if err := s.GetLog(40, new(raft.Log)); !errors.Is(err, raft.ErrLogNotFound) {
			t.Errorf("entry 40: %v", err)
		}
	}}
	if err := s.DeleteRange(1, 50); err != nil {
		t.Error(err)
	}
}

// TestStoreAfterACrashAtEachStep checks that each change is atomic: a crash after any of its writes
// leaves either the old or the new contents.
func TestStoreAfterACrashAtEachStep(t *testing.T) {
	dir := filledDir(t, 20)
	s := openTestStore(t, dir)
	defer s.Close()
	var found []string
	after := func() {
		copied := copyDir(t, dir)
		found = append(found, flipWant(t, copied))
	}
	s.bolt, s.mark.file = stepBolt{s.bolt, after}, stepMark{s.mark.file, after}
	for i, change := range []func() error{
		func() error { return castVote(s, 8, "n2") },
		func() error { return s.StoreLogs([]*raft.Log{{Index: 21, Term: 8}, {Index: 22, Term: 8}}) },
		func() error { return castVote(s, 9, "n3") },
		func() error { return s.DeleteRange(20, 22) },
		func() error { return s.StoreLog(&raft.Log{Index: 20, Term: 9}) },
		func() error { return s.DeleteRange(1, 10) },
		func() error { return s.DeleteRange(11, 20) },
		func() error { return s.StoreLog(&raft.Log{Index: 500, Term: 9}) },
	} {
		before, err := contents(s)
		must(t, err)
		found = nil
		must(t, change())
		now, err := contents(s)
		must(t, err)
		for step, got := range found {
			if got != now && (got != before || step == len(found)-1) {
				t.Errorf("change %d, step %d of %d: found\n%s\nbefore\n%s\nafter\n%s", i, step+1, len(found), got, before, now)
			}
		}
		if len(found) == 0 {
			t.Errorf("change %d is not durable", i)
		}
	}
}
