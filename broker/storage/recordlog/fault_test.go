package recordlog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"path"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"shardstream/stream"
	"shardstream/test/harness/form"
	"shardstream/test/harness/memfs"
)

// script runs a fixed sequence of log operations until the first error, and records the acknowledged
// results.
type script struct {
	fatal atomic.Bool
	acked map[stream.ReplicaKey][]stream.Batch
	start map[stream.ReplicaKey]stream.Offset
	epoch map[stream.ReplicaKey]stream.Epoch
	// unsure marks replicas whose last step may or may not be durable.
	unsure map[stream.ReplicaKey]bool
	// leaving has the replicas whose removal has failed. A broker repeats it after a restart.
	leaving []stream.ReplicaKey
}

func newScript() *script {
	return &script{
		acked: map[stream.ReplicaKey][]stream.Batch{}, start: map[stream.ReplicaKey]stream.Offset{},
		epoch: map[stream.ReplicaKey]stream.Epoch{}, unsure: map[stream.ReplicaKey]bool{},
	}
}

func (s *script) config(fs *memfs.FS) Config {
	cfg := small(fs)
	cfg.OnFatal = func(error) { s.fatal.Store(true) }
	return cfg
}

func (s *script) run(fs *memfs.FS) error {
	l, err := Open(s.config(fs))
	if err != nil {
		return err
	}
	return errors.Join(s.write(l), l.Close())
}

// add appends a batch of one record.
func (s *script) add(r *Replica, size int) error {
	b := batch(r.key.Shard, s.epoch[r.key], r.End(), 1000+int64(r.End()), 1, size)
	if err := appendWait(r, b); err != nil {
		return err
	}
	s.acked[r.key] = append(s.acked[r.key], b)
	return nil
}

// write fills an empty log with every kind of write.
func (s *script) write(l *Log) error {
	keys := []stream.ReplicaKey{key(1), key(2), key(3)}
	if err := l.Create(keys); err != nil {
		return err
	}
	for i, k := range keys {
		s.unsure[k] = true
		if err := l.Adopt([]Adoption{{k, stream.Epoch(i + 1)}}); err != nil {
			return err
		}
		s.unsure[k] = false
		s.epoch[k], s.acked[k], s.start[k] = stream.Epoch(i+1), nil, 0
	}
	for i := range 18 {
		for _, k := range keys {
			if err := s.add(l.Replica(k), 300+137*i); err != nil {
				return err
			}
		}
		switch i {
		case 2:
			l.AllowSharedFiles()
			if err := l.flushReplica(l.Replica(keys[0])); err != nil {
				return err
			}
		case 4, 8, 15, 17:
			if err := errors.Join(l.share(l.Replicas()), checkpointNow(l)); err != nil {
				return err
			}
		case 5:
			if err := moveNow(l); err != nil {
				return err
			}
		case 12:
			k := keys[1]
			s.unsure[k] = true
			if err := l.Replica(k).Truncate(7); err != nil {
				return err
			}
			s.acked[k], s.unsure[k] = s.acked[k][:7], false
		case 14:
			k := keys[2]
			s.unsure[k] = true
			done := make(chan error, 1)
			if err := l.Replica(k).Restart(50, func(err error) { done <- err }); err != nil {
				return err
			}
			if err := <-done; err != nil {
				return err
			}
			s.acked[k], s.start[k], s.unsure[k] = nil, 50, false
		case 16:
			l.Replica(keys[0]).TrimTo(9)
			s.start[keys[0]] = 9
		}
	}
	return checkpointNow(l)
}

// check recovers the log from fs and verifies that it has all acknowledged
// changes.
func (s *script) check(fs *memfs.FS) error {
	l, err := Open(small(fs))
	if err != nil {
		return err
	}
	defer l.Close()
	if err := l.SetAside(s.leaving); err != nil {
		return err
	}
	if d := l.Corruption(); len(d) > 0 {
		return fmt.Errorf("damage: %v", d)
	}
	for k, want := range s.acked {
		r := l.Replica(k)
		if r == nil {
			return fmt.Errorf("replica %s is lost", k)
		}
		if s.unsure[k] {
			continue
		}
		if r.Epoch() != s.epoch[k] {
			return fmt.Errorf("replica %s has epoch %d, adopted %d (I6)", k, r.Epoch(), s.epoch[k])
		}
		r.TrimTo(s.start[k])
		want = slices.DeleteFunc(slices.Clone(want), func(b stream.Batch) bool { return b.End() <= s.start[k] })
		got, err := readAll(r)
		if err != nil {
			return err
		}
		if len(got) < len(want) || equal(got[:len(want)], want) != nil {
			return fmt.Errorf("replica %s: %d batches of %d that were acknowledged (I2)", k, len(got), len(want))
		}
	}
	return nil
}

// TestFailEachIO fails each write and each sync in turn. The log must return an
// error, and a restart must find all acknowledged changes (I15).
func TestFailEachIO(t *testing.T) {
	for _, what := range []string{"write", "sync"} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			reached := false
			for n := int64(1); ; n++ {
				fs, s := memfs.New(), newScript()
				if what == "write" {
					fs.FailWrite(n)
				} else {
					fs.FailSync(n, unix.EIO)
				}
				err := s.run(fs)
				if hit := map[string]int64{"write": fs.Writes(), "sync": fs.Syncs()}[what] >= n; !hit {
					if err != nil {
						t.Fatalf("without a fault: %v", err)
					}
					if !reached || n < 50 {
						t.Fatalf("the run has only %d %ss", n, what)
					}
					return
				}
				reached = reached || s.fatal.Load()
				if err == nil {
					t.Fatalf("%s %d failed, but no call returned an error", what, n)
				}
				for seed, keep := range []bool{false, true} {
					if err := s.check(fs.CrashClone(uint64(n)+uint64(seed), keep)); err != nil {
						t.Fatalf("after %s %d failed, with keep %v: %v", what, n, keep, err)
					}
				}
				if err := s.check(fs.Clone()); err != nil {
					t.Fatalf("after %s %d failed, process restarted: %v", what, n, err)
				}
			}
		})
	}
}

// TestStickyError checks that the log writes nothing after a failed sync. Each waiting callback gets
// the error once, in order.
func TestStickyError(t *testing.T) {
	fs := memfs.New()
	var fatal atomic.Int32
	cfg := small(fs)
	cfg.OnFatal = func(error) { fatal.Add(1) }
	l := open(t, cfg)
	r := create(t, l, key(1))
	waitIdle(t, l)
	release := holdSyncs(fs)
	defer release()
	var x results
	for i := range 5 {
		must(t, r.Append(batch(r.key.Shard, 1, r.End(), 1, 1, 100), x.want(fmt.Sprint(i))))
	}
	fs.FailSync(1, unix.EIO)
	release()
	x.wg.Wait()
	for i, told := range x.all {
		if !strings.HasPrefix(told, fmt.Sprint(i, " ")) || !strings.Contains(told, "the disk failed") {
			t.Fatalf("callback %d got %q", i, told)
		}
	}
	if err := r.Append(batch(r.key.Shard, 1, r.End(), 1, 1, 100), nil); !errors.Is(err, stream.Internal) {
		t.Fatalf("an append after the failure: %v", err)
	}
	writes := fs.Writes()
	if err := l.Close(); !errors.Is(err, stream.Internal) {
		t.Fatalf("Close: %v", err)
	}
	if fs.Writes() != writes || fatal.Load() != 1 {
		t.Fatalf("%d writes after the failure, OnFatal called %d times", fs.Writes()-writes, fatal.Load())
	}
	if r.DurableEnd() != 0 {
		t.Fatal("the durable end advanced without a sync")
	}
}

// TestLyingDiskIsNoticed checks that script.check detects a disk that ignores syncs. Otherwise the
// crash tests prove nothing.
func TestLyingDiskIsNoticed(t *testing.T) {
	fs, s := memfs.New(), newScript()
	fs.IgnoreSync(true)
	must(t, s.run(fs))
	if err := s.check(fs.CrashClone(1, false)); err == nil {
		t.Fatal("the check passed after a power loss on a disk that ignores syncs")
	}
}

// TestModelNoticesMissingSync runs the model against a log without fdatasync.
func TestModelNoticesMissingSync(t *testing.T) {
	for name, value := range map[string]string{"rapid.nofailfile": "true", "rapid.shrinktime": "0s", "rapid.checks": "500"} {
		f := flag.Lookup(name)
		before := f.Value.String()
		must(t, f.Value.Set(value))
		defer func() { _ = f.Value.Set(before) }()
	}
	mutant := &quietTB{TB: t}
	done := make(chan struct{})
	go func() {
		defer close(done)
		rapid.Check(mutant, modelRun(true))
	}()
	<-done
	if !mutant.failed.Load() {
		t.Fatal("the model does not notice that nothing is synced")
	}
}

// quietTB records a failure without failing the real test.
type quietTB struct {
	testing.TB
	failed atomic.Bool
}

func (q *quietTB) Helper()               {}
func (q *quietTB) Logf(string, ...any)   {}
func (q *quietTB) Log(...any)            {}
func (q *quietTB) Errorf(string, ...any) { q.Fail() }
func (q *quietTB) Error(...any)          { q.Fail() }
func (q *quietTB) Fatalf(string, ...any) { q.FailNow() }
func (q *quietTB) Fatal(...any)          { q.FailNow() }
func (q *quietTB) Fail()                 { q.failed.Store(true) }
func (q *quietTB) Failed() bool          { return q.failed.Load() }
func (q *quietTB) FailNow() {
	q.Fail()
	runtime.Goexit()
}

// TestDiskFull checks that appends fail, reads work, and appends resume once space is free.
func TestDiskFull(t *testing.T) {
	fs := memfs.New()
	cfg := small(fs)
	l := open(t, cfg)
	r := create(t, l, key(1))
	fs.SetCapacity(fs.Used() + 300<<10)
	var want []stream.Batch
	var full error
	results := make(chan error, 10_000)
	pending := 0
	for full == nil {
		b := batch(r.key.Shard, 1, r.End(), int64(len(want)), 1, 3000)
		if full = r.Append(b, func(err error) { results <- err }); full == nil {
			want = append(want, b)
			pending++
		}
		if pending == cap(results) {
			t.Fatal("the disk does not fill")
		}
	}
	if !errors.Is(full, stream.DiskFull) && !errors.Is(full, stream.Throttled) {
		t.Fatalf("an append to a full disk: %v", full)
	}
	waitFor(t, l.DiskFull)
	if err := l.Admit(t.Context(), 1); !errors.Is(err, stream.DiskFull) {
		t.Fatalf("Admit: %v", err)
	}
	if err := l.Create([]stream.ReplicaKey{key(2)}); err != nil && !errors.Is(err, stream.DiskFull) {
		t.Fatalf("Create: %v", err) // the journal may still have room
	}
	if got, err := readAll(r); err != nil || equal(got, want) != nil {
		t.Fatalf("reads of a full disk: %v, %v", err, equal(got, want))
	}
	fs.SetCapacity(0)
	for range pending {
		if err := <-results; err != nil {
			t.Fatalf("an append that waited for space: %v", err)
		}
	}
	waitFor(t, func() bool { return !l.DiskFull() })
	want = append(want, add(t, r, int64(len(want)), 3000))
	must(t, l.Close())
	l = open(t, cfg)
	wantBatches(t, l.Replica(key(1)), want)
}

// TestDiskReserve checks that appends fail below the reserve, but adoptions still work.
func TestDiskReserve(t *testing.T) {
	fs := memfs.New()
	fs.SetCapacity(8 << 20)
	cfg := small(fs)
	cfg.DiskReserve = 1 << 20
	l := open(t, cfg)
	r := create(t, l, key(1))
	add(t, r, 1, 100)
	fs.SetCapacity(fs.Used() + 1000)
	waitFor(t, l.DiskFull)
	if err := r.Append(batch(r.key.Shard, 1, 1, 1, 1, 1), nil); !errors.Is(err, stream.DiskFull) {
		t.Fatal(err)
	}
	if err := l.Adopt([]Adoption{{r.key, 2}}); err != nil {
		t.Fatalf("Adopt below the disk reserve: %v", err)
	}
	fs.SetCapacity(8 << 20)
	waitFor(t, func() bool { return !l.DiskFull() })
	add(t, r, 1, 100)
}

func TestJournalDoesNotGrowIntoTheReserve(t *testing.T) {
	fs := memfs.New()
	fs.SetCapacity(48 << 20)
	cfg := small(fs)
	cfg.DiskReserve, cfg.JournalBudget = 64<<20, 64<<20
	l := open(t, cfg)
	r := create(t, l, key(1))
	r.UseReserve()
	for range 20 {
		must(t, appendWait(r, batch(r.key.Shard, 1, r.End(), 1, 1, 20_000)))
		waitFor(t, func() bool { return len(l.journal.filesNow()) <= 3 })
	}
}

// TestManyReplicas checks that more replicas need no more goroutines or open files.
func TestManyReplicas(t *testing.T) {
	fs := memfs.New()
	cfg := Config{Dir: "/data", FS: fs, MaxOpenFiles: 50, DiskReserve: -1, JournalBudget: 64 << 20, TailCache: 8 << 20}
	if form.Long() {
		cfg.FS, cfg.Dir = nil, t.TempDir()
	}
	l := open(t, cfg)
	goroutines := runtime.NumGoroutine()
	began := time.Now()
	n := 10_000
	var keys []stream.ReplicaKey
	for i := range n {
		keys = append(keys, key(i))
	}
	if size := unsafe.Sizeof(Replica{}); size > 640 {
		t.Errorf("an idle replica takes %d bytes", size)
	}
	must(t, l.Create(keys))
	release := holdSyncs(fs) // a sync in memory takes no time, so the scheduler would decide the number of syncs
	var wg sync.WaitGroup
	for _, k := range keys {
		r := l.Replica(k)
		adopted := succeeds(t, &wg)
		must(t, r.Adopt(1, func(err error) {
			if err == nil {
				err = r.Append(batch(k.Shard, 1, 0, 1, 1, 20), succeeds(t, &wg))
			}
			adopted(err)
		}))
	}
	release()
	wg.Wait()
	t.Logf("created, adopted and appended in %v", time.Since(began))
	syncs := l.Stats().Fdatasyncs // without the checkpoint, whose syncs the test can't hold
	l.pause()
	must(t, l.checkpoint(0))
	for _, r := range l.Replicas()[:500] {
		must(t, l.flushReplica(r))
	}
	l.resume()
	s := l.Stats()
	if g := runtime.NumGoroutine(); g > goroutines || s.OpenSegments > 50 || syncs > 500 {
		t.Fatalf("%d goroutines, before %d; %d open files; %d fdatasyncs", g, goroutines, s.OpenSegments, syncs)
	}
	l.Close()
	began = time.Now()
	l = open(t, cfg)
	t.Logf("opened in %v", time.Since(began))
	for _, k := range keys {
		if got, err := l.Replica(k).Read(0, 1, 1); err != nil || len(got) != 1 {
			t.Fatal(k, got, err)
		}
	}
	if s := l.Stats(); s.OpenSegments > 50 || s.Replicas != int64(n) {
		t.Fatalf("%+v", s)
	}
}

// writtenDir returns a data directory with batches in segments and in the
// journal, and the batches that it must hold.
func writtenDir(t *testing.T) (fs *memfs.FS, want map[stream.ReplicaKey][]stream.Batch) {
	t.Helper()
	fs, s := memfs.New(), newScript()
	must(t, s.run(fs))
	// Add batches that are only in the journal.
	l, err := Open(s.config(fs))
	must(t, err)
	for i := range 12 {
		for k := range s.acked {
			r := l.Replica(k)
			b := batch(k.Shard, r.Epoch(), r.End(), 5000+int64(i), 1+i%3, 400)
			must(t, appendWait(r, b))
			s.acked[k] = append(s.acked[k], b)
		}
	}
	waitIdle(t, l) // the empty frame marks all earlier frames as durable
	must(t, l.Close())
	for k, start := range s.start {
		s.acked[k] = slices.DeleteFunc(s.acked[k], func(b stream.Batch) bool { return b.End() <= start })
	}
	return fs.Clone(), s.acked
}

// TestFlippedBits flips random bits and breaks random sectors. The log must
// return each batch unchanged or report it as damage (I13, I14).
func TestFlippedBits(t *testing.T) {
	t.Parallel()
	fs, want := writtenDir(t)
	files := fs.Files()
	names := slices.Sorted(maps.Keys(files))
	rng := rand.New(rand.NewPCG(1, 2))
	perFile := 15
	if form.Long() {
		perFile = 3000
	}
	seen := map[string]int{}
	for _, name := range names {
		size := files[name]
		kind := path.Ext(name)
		if strings.HasPrefix(path.Base(name), "spare") || size == 0 {
			continue
		}
		used := int64(len(bytes.TrimRight(content(t, fs, name), "\x00")))
		for i := range perFile {
			bit := rng.Int64N(max(used, 1) * 8)
			if i < perFile/3 {
				bit = rng.Int64N(min(used, 200) * 8) // a third of the faults hit the file's header
			}
			left := fs.Clone()
			if i%3 == 2 {
				left.BreakBlock(name, bit/8)
			} else if err := left.Flip(name, bit); err != nil {
				t.Fatal(err)
			}
			outcome, err := judge(left, want)
			if err != nil {
				t.Fatalf("bit %d of %s (%d bytes): %v", bit, name, size, err)
			}
			seen[kind+" "+outcome]++
		}
	}
	t.Log(seen)
	if seen[".log damage"] == 0 || seen[".seg damage"] == 0 || seen[".tails damage"] == 0 || seen[" problem"] == 0 || seen[".log whole"] == 0 {
		t.Fatalf("the test does not reach every outcome: %v", seen)
	}
}

// TestWritingAfterCorruption damages a directory, then repeatedly appends and
// crashes. Later recoveries must not lose more batches than the first.
func TestWritingAfterCorruption(t *testing.T) {
	t.Parallel()
	fs, want := writtenDir(t)
	var names []string
	for name, size := range fs.Files() {
		if size > 0 && !strings.Contains(name, "/spare-") && !strings.Contains(name, "/MANIFEST") {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	rounds := 40
	if form.Long() {
		rounds = 5000
	}
	for seed := range uint64(rounds) {
		rng := rand.New(rand.NewPCG(seed, 3))
		left := fs.Clone()
		for range 1 + rng.IntN(2) {
			name := names[rng.IntN(len(names))]
			pos := rng.Int64N(int64(len(bytes.TrimRight(content(t, fs, name), "\x00"))))
			if rng.IntN(2) == 0 {
				left.BreakBlock(name, pos)
			} else if err := left.Flip(name, 8*pos); err != nil {
				t.Fatal(err)
			}
		}
		if err := writeOn(left, want, rng); err != nil {
			t.Errorf("seed %d: %v", seed, err)
		}
	}
}

// writeOn appends to a damaged log and crashes it, four times.
func writeOn(fs *memfs.FS, written map[stream.ReplicaKey][]stream.Batch, rng *rand.Rand) error {
	want, lost := maps.Clone(written), 0
	for start := range 4 {
		l, err := Open(givingUp(fs))
		if err != nil {
			return err
		}
		defer l.Close()
		before := lost
		lost = 0
		for k, batches := range want {
			n, err := countLost(l.Replica(k), batches)
			if err != nil {
				return fmt.Errorf("start %d: %w", start, err)
			}
			lost += n
		}
		if start > 0 && lost > before {
			return fmt.Errorf("start %d: %d batches are lost, up from %d", start, lost, before)
		}
		for range rng.IntN(12) {
			for k := range want {
				r := l.Replica(k)
				if err := l.Adopt([]Adoption{{k, r.Epoch() + stream.Epoch(rng.IntN(2))}}); err != nil {
					return err
				}
				b := batch(k.Shard, r.Epoch(), r.End(), max(r.LastArrival(), 6000), 1, rng.IntN(4000))
				if err := appendWait(r, b); err != nil {
					return err
				}
				want[k] = append(slices.Clip(want[k]), b)
			}
		}
		if rng.IntN(2) == 0 {
			if err := checkpointNow(l); err != nil {
				return err
			}
		}
		fs = fs.CrashClone(rng.Uint64(), rng.IntN(2) == 0)
	}
	return nil
}

// countLost returns how many batches the replica reports as damaged. It fails if
// any other batch is missing or different.
func countLost(r *Replica, want []stream.Batch) (lost int, err error) {
	for _, b := range want {
		got, err := r.Read(b.Base(), b.End(), 1)
		if errors.Is(err, stream.Corrupt) {
			lost++
		} else if err != nil || len(got) != 1 || !bytes.Equal(got[0], b) {
			return lost, fmt.Errorf("replica %s at %d: %d batches, %w", r.key, b.Base(), len(got), err)
		}
	}
	return lost, nil
}

// judge opens a damaged directory and classifies the outcome. It returns an
// error if the log serves wrong data or loses data without reporting it.
func judge(fs *memfs.FS, want map[stream.ReplicaKey][]stream.Batch) (outcome string, err error) {
	v, verr := Verify("/data", fs.Clone(), nil)
	l, err := Open(givingUp(fs))
	if err != nil {
		if verr == nil {
			return "", fmt.Errorf("Verify succeeds where Open fails: %w", err)
		}
		return "refused", nil
	}
	defer l.Close()
	if verr != nil {
		return "", fmt.Errorf("Verify fails where Open does not: %w", verr)
	}
	lost := false
	for k, batches := range want {
		r := l.Replica(k)
		if r == nil {
			return "", fmt.Errorf("replica %s is missing, and nothing reports it", k)
		}
		n, err := judgeReplica(l, r, batches)
		if err != nil {
			return "", err
		}
		lost = lost || n > 0
	}
	switch {
	case lost && len(v.Corruption) == 0:
		return "", errors.New("records are lost, and Verify does not see it")
	case lost:
		return "damage", nil
	case !v.OK():
		return "problem", nil
	}
	return "whole", nil
}

func judgeReplica(l *Log, r *Replica, want []stream.Batch) (lost int, err error) {
	if end := want[len(want)-1].End(); r.End() < end {
		return 0, fmt.Errorf("replica %s ends at %d, not %d: a silent cut", r.key, r.End(), end)
	}
	for _, b := range want {
		got, err := r.Read(b.Base(), b.End(), 1)
		switch {
		case err == nil && len(got) == 1 && bytes.Equal(got[0], b):
		case errors.Is(err, stream.Corrupt):
			lost++
			if !known(stream.OffsetRange{Start: b.Base(), End: b.Base() + 1}, l.Corruption(), nil) {
				return 0, fmt.Errorf("replica %s at %d: %w, but no damage is recorded", r.key, b.Base(), err)
			}
			if start := r.TrimBefore(b.Arrival(), r.End()); start > b.Base() {
				return 0, fmt.Errorf("replica %s begins at %d: lost records that are at %d count as expired (I17)", r.key, start, b.Base())
			}
		default:
			return 0, fmt.Errorf("replica %s at %d: %d batches, %w", r.key, b.Base(), len(got), err)
		}
	}
	return lost, nil
}

// unfinishedWrite copies the disk during an append, before the sync. It also
// returns the journal file and a position inside the new batch.
func unfinishedWrite(t *testing.T, r *Replica) (left *memfs.FS, name string, pos int64) {
	t.Helper()
	waitIdle(t, r.log)
	fs := r.log.fs.(*memfs.FS)
	release := holdSyncs(fs)
	defer release()
	name = journalPath(1)
	before := bytes.Count(content(t, fs, name), batchMagic)
	done := make(chan error, 1)
	must(t, r.Append(batch(r.key.Shard, 1, r.End(), 1, 1, 9000), func(err error) { done <- err }))
	waitFor(t, func() bool { return bytes.Count(content(t, fs, name), batchMagic) > before })
	left = fs.Clone()
	release()
	<-done
	return left, name, int64(bytes.LastIndex(content(t, left, name), batchMagic)) + 4000
}

func TestTornLastFrame(t *testing.T) {
	cfg := small(memfs.New())
	r := create(t, open(t, cfg), key(1))
	add(t, r, 1, 500)
	left, name, pos := unfinishedWrite(t, r)
	must(t, left.Flip(name, pos*8))
	cfg.FS = left
	l := open(t, cfg)
	rec := l.Recovery()
	if rec.TornFrames != 1 || len(rec.Torn) != 1 || !strings.Contains(rec.Torn[0], "[1,2)") || len(rec.Corruption) != 0 {
		t.Fatalf("%+v", rec)
	}
	if end := l.Replica(key(1)).End(); end != 1 {
		t.Fatalf("the log ends at %d", end)
	}
}

// TestFrameAfterATornOne checks that recovery prefers an acknowledged frame to the torn frame with
// the same number.
func TestFrameAfterATornOne(t *testing.T) {
	for name, corrupt := range map[string]func(left *memfs.FS, torn string, page []byte, pos int64) error{
		"the new frame's head is damaged": func(left *memfs.FS, _ string, _ []byte, _ int64) error {
			return left.Flip(journalPath(2), 300)
		},
		"the torn frame can be read again": func(left *memfs.FS, torn string, page []byte, pos int64) error {
			return overwrite(left, torn, page, pos)
		},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := givingUp(memfs.New())
			l := open(t, cfg)
			r, other := create(t, l, key(1)), create(t, l, key(2))
			add(t, r, 1, 500)
			left, torn, pos := unfinishedWrite(t, r)
			pos = pos / pageSize * pageSize
			page := content(t, left, torn)[pos:][:pageSize]
			left.BreakBlock(torn, pos)
			cfg.FS = left
			l = open(t, cfg)
			if l.Recovery().TornFrames != 1 {
				t.Fatalf("%+v", l.Recovery())
			}
			want := []stream.Batch{add(t, l.Replica(other.key), 1, 500), add(t, l.Replica(other.key), 1, 500)}
			waitIdle(t, l)
			left = left.Clone()
			must(t, corrupt(left, torn, page, pos))
			cfg.FS = left
			wantBatches(t, open(t, cfg).Replica(other.key), want)
		})
	}
}

// TestBadSectorOfZeros checks that an unreadable journal sector that held only zeros loses no data.
func TestBadSectorOfZeros(t *testing.T) {
	fs := memfs.New()
	l := open(t, small(fs))
	r := create(t, l, key(1))
	want := add(t, r, 1, 9000) // the record is almost all zeros
	must(t, l.Close())
	name := journalPath(1)
	fs.BreakBlock(name, int64(bytes.LastIndex(content(t, fs, name), batchMagic))+pageSize)
	wantBatches(t, open(t, small(fs)).Replica(r.key), []stream.Batch{want})
}

// TestLostFrameStaysLost destroys a durable frame and tears the next frame. Every recovery must
// report the loss, even after more writes.
func TestLostFrameStaysLost(t *testing.T) {
	fs := memfs.New()
	cfg := small(fs)
	cfg.idleFrame = time.Hour
	l := open(t, cfg)
	r := create(t, l, key(1))
	add(t, r, 1, 500)
	add(t, r, 1, 500)
	_, before := l.Position()
	release := holdSyncs(fs)
	defer release()
	done := make(chan error, 1)
	must(t, r.Append(batch(r.key.Shard, 1, 2, 1, 1, 9000), func(err error) { done <- err }))
	name := journalPath(1)
	waitFor(t, func() bool { return bytes.Count(content(t, fs, name), batchMagic) == 3 })
	left := fs.Clone()
	release()
	<-done
	journal := content(t, left, name)
	torn := bytes.LastIndex(journal, batchMagic)
	must(t, left.Flip(name, int64(torn+4000)*8))
	lost := bytes.LastIndex(journal[:torn], batchMagic) / pageSize * pageSize
	must(t, overwrite(left, name, make([]byte, pageSize), int64(lost)))
	for start := range 3 {
		cfg.FS = left
		l := open(t, cfg)
		if _, after := l.Position(); after < before {
			t.Errorf("start %d: frame %d was durable, the journal ends at %d", start, before, after)
		}
		if d := l.Corruption(); len(d) != 1 || d[0].Range.Start != 1 {
			t.Errorf("start %d: damage %v", start, d)
		}
		must(t, l.Adopt([]Adoption{{r.key, stream.Epoch(start + 2)}}))
		left = left.Clone()
	}
}

// TestLostFrameIsJudgedOnce keeps a destroyed frame in the journal, behind a manifest that was written
// after its recovery. The next start must not take what has happened since for the frame's content.
func TestLostFrameIsJudgedOnce(t *testing.T) {
	fs := memfs.New()
	cfg := givingUp(fs)
	cfg.idleFrame = time.Hour
	l := open(t, cfg)
	r := create(t, l, key(1))
	want := []stream.Batch{add(t, r, 1, 100)}
	lost := l.journal.pos
	add(t, create(t, l, key(2)), 1, 100)
	want = append(want, add(t, r, 1, 100), add(t, r, 1, 100))
	fs.BreakBlock(journalPath(1), lost)
	l = crashed(t, l, cfg)
	cfg.FS = l.fs
	before := l.Corruption()
	late := create(t, l, key(3))
	add(t, late, 1, 100)
	must(t, l.Adopt([]Adoption{{r.key, 2}}))
	must(t, writeManifest(l.fs, l.journalDir(), l.snapshot(1)))
	l = crashed(t, l, cfg)
	if after := l.Corruption(); !slices.Equal(after, before) {
		t.Errorf("the damage was %v, and is now %v", before, after)
	}
	wantBatches(t, l.Replica(r.key), want)
}

// TestPowerLossAfterAKill kills the process before each sync of a run. The next process must not
// rely on unsynced writes.
func TestPowerLossAfterAKill(t *testing.T) {
	t.Parallel()
	for n := int64(1); ; n++ {
		fs, s := memfs.New(), newScript()
		must(t, fs.Mkdir("/data"), fs.SyncDir("/")) // as the broker does
		var syncs atomic.Int64
		fs.OnSync(func() {
			if syncs.Add(1) == n {
				fs.Kill()
			}
		})
		if err := s.run(fs); syncs.Load() < n {
			must(t, err)
			return
		}
		fs.Revive()
		l := open(t, small(fs))
		r := create(t, l, key(4))
		s.epoch[r.key], s.acked[r.key] = 1, []stream.Batch{add(t, r, 1, 100)}
		if err := s.check(fs.CrashClone(1, false)); err != nil {
			t.Errorf("killed before sync %d: %v", n, err)
		}
		l.Close()
	}
}

// TestRecordThatLooksLikeAFrame puts a frame's head after the last frame. A reused journal file has
// old records there, and clients choose their bytes. Recovery must ignore the false head.
func TestRecordThatLooksLikeAFrame(t *testing.T) {
	for name, version := range map[string]uint32{"another journal": formatVersion, "a newer version": compactVersion + 1} {
		t.Run(name, func(t *testing.T) {
			cfg := small(memfs.New())
			l := open(t, cfg)
			create(t, l, key(1))
			waitIdle(t, l)
			record := make([]byte, pageSize)
			(&head{file: 1, length: pageSize, payloadPos: headSize}).put(record, headMagic)
			binary.LittleEndian.PutUint32(record[4:], version)
			binary.LittleEndian.PutUint32(record[76:], crc32.Checksum(record[:76], castagnoli))
			for pos, opens := range map[int64]bool{l.journal.pos: true, 0: false} { // no record is ever at 0
				cfg.FS = l.fs.(*memfs.FS).Clone()
				must(t, overwrite(cfg.FS, journalPath(1), record, pos))
				if _, err := Verify(cfg.Dir, cfg.FS, nil); (err == nil) != opens {
					t.Errorf("at byte %d: %v", pos, err)
				}
			}
		})
	}
}

// TestUnreadableEndOfTheJournal_I13 makes the journal unreadable from each page on. No later frame
// shows that records were durable there, but each Open must still report those records as damage.
func TestUnreadableEndOfTheJournal_I13(t *testing.T) {
	fs := memfs.New()
	cfg := givingUp(fs)
	l := open(t, cfg)
	r := create(t, l, key(1))
	var want []stream.Batch
	for i := range 14 {
		want = append(want, add(t, r, 1, 500+i%3*4000))
	}
	waitIdle(t, l)
	files := l.journal.filesNow()
	fs = fs.Clone()
	for i := len(files) - 1; i >= 0; i-- {
		for pos := files[i].size - pageSize; pos >= 0 && (i > 0 || pos > 0); pos -= pageSize {
			fs.BreakBlock(journalPath(files[i].seq), pos)
			cfg.FS = fs.Clone()
			for start := range 2 {
				l := open(t, cfg)
				if _, err := countLost(l.Replica(r.key), want); err != nil {
					t.Fatalf("from byte %d of file %d on, start %d: %v", pos, files[i].seq, start, err)
				}
				l.Close()
			}
		}
	}
}

// TestTornFrameStaysRemoved_I13 destroys the frame that replaced a torn frame. Recovery must report
// damage, and must not replay the torn frame instead.
func TestTornFrameStaysRemoved_I13(t *testing.T) {
	cfg := givingUp(memfs.New())
	l := open(t, cfg)
	r, other := create(t, l, key(1)), create(t, l, key(2))
	add(t, r, 1, 500)
	left, torn, pos := unfinishedWrite(t, r)
	must(t, left.Flip(torn, pos*8))
	cfg.FS, cfg.idleFrame = left, time.Hour
	l = open(t, cfg)
	add(t, l.Replica(other.key), 1, 500)
	add(t, l.Replica(r.key), 1, 500)
	left.BreakBlock(journalPath(2), 0)
	if other = crashed(t, l, cfg).Replica(other.key); !other.Corrupt() {
		t.Errorf("the log ends at %d, and nothing is damaged", other.End())
	}
}

// TestDestroyedTruncation_I13 destroys the frame of a cut that the manifest includes. The removed batch is
// still in the journal, and must not stand in for its replacement.
func TestDestroyedTruncation_I13(t *testing.T) {
	for _, c := range []struct {
		removed stream.Epoch
		queued  bool // the cut is not yet durable when the checkpoint describes the replica
	}{{1, false}, {3, false}, {1, true}, {3, true}} {
		fs := memfs.New()
		cfg := givingUp(fs)
		cfg.idleFrame = time.Hour
		l := open(t, cfg)
		r := create(t, l, key(1))
		want := []stream.Batch{add(t, r, 1, 100)}
		err := errors.Join(l.Adopt([]Adoption{{r.key, 4}}), appendWait(r, batch(r.key.Shard, c.removed, 1, 1, 1, 100)))
		truncation := l.journal.pos
		want = append(want, batch(r.key.Shard, 2, 1, 1, 1, 100))
		err = errors.Join(err, r.Truncate(1), appendWait(r, want[1]))
		want = append(want, add(t, r, 1, 100))
		m := l.snapshot(1)
		if c.queued {
			m.replicas[0].lastTruncation = 0
		}
		must(t, err, writeManifest(fs, l.journalDir(), m))
		want = append(want, add(t, r, 1, 100))
		for i := range 2 { // the second round also destroys the replacement
			fs.BreakBlock(journalPath(1), truncation+int64(i)*pageSize)
			cfg.FS = fs.Clone()
			r := open(t, cfg).Replica(r.key)
			if lost, err := countLost(r, want); lost != i || err != nil {
				t.Errorf("%+v, %d frames destroyed: %d batches lost, damaged %v: %v", c, i+1, lost, r.Corrupt(), err)
			}
		}
	}
}

func removeStandbys(t *testing.T, fs *memfs.FS) {
	t.Helper()
	for name := range fs.Files() {
		if isStandbyName(path.Base(name)) {
			must(t, fs.Remove(name))
		}
	}
}

// TestUnreadableEndOnAFullDisk_I4 starts without space for a new journal file. The journal must not
// overwrite destroyed frames, because their size tells the next start how many offsets to reserve.
func TestUnreadableEndOnAFullDisk_I4(t *testing.T) {
	fs := memfs.New()
	cfg := givingUp(fs)
	cfg.idleFrame = time.Hour
	l := open(t, cfg)
	r := create(t, l, key(1))
	pos := l.journal.pos
	want := []stream.Batch{add(t, r, 1, 100), add(t, r, 1, 100)}
	l.Close()
	for ; pos < l.journal.pos; pos += pageSize {
		fs.BreakBlock(journalPath(1), pos)
	}
	removeStandbys(t, fs)
	fs.SetCapacity(fs.Used())
	l = open(t, cfg)
	fs.SetCapacity(0)
	create(t, l, key(2))
	if _, err := countLost(crashed(t, l, cfg).Replica(r.key), want); err != nil {
		t.Fatal(err)
	}
}

// TestDeletedStandbys deletes the standby files of a running log, as an operator may do to free space.
func TestDeletedStandbys(t *testing.T) {
	fs := memfs.New()
	l := open(t, small(fs))
	r := create(t, l, key(1))
	waitFor(t, func() bool {
		l.journal.mu.Lock()
		defer l.journal.mu.Unlock()
		return len(l.journal.standbys) == standbysWanted
	})
	removeStandbys(t, fs)
	for l.journal.active() < 3 {
		add(t, r, 1, 9000)
	}
}

// TestDestroyedFrameAfterACheckpointedTruncation_I13 destroys a batch that ends where the log ended before
// a cut. Recovery must not conclude that the next batch follows without a gap.
func TestDestroyedFrameAfterACheckpointedTruncation_I13(t *testing.T) {
	for name, empty := range map[string]func(*Replica, stream.Offset, func(error)) error{
		"cut": (*Replica).TruncateAsync, "Restart": (*Replica).Restart,
	} {
		fs := memfs.New()
		cfg := givingUp(fs)
		cfg.idleFrame = time.Hour
		l := open(t, cfg)
		r := create(t, l, key(1))
		add(t, r, 1, 100)
		l.pause()
		err := errors.Join(empty(r, 0, func(error) {}), l.checkpoint(0))
		l.resume()
		add(t, r, 1, 100)
		lost := l.journal.pos - 1
		add(t, r, 1, 100)
		must(t, err, r.Truncate(1))
		fs.BreakBlock(journalPath(1), lost)
		if r = crashed(t, l, cfg).Replica(r.key); !r.Corrupt() {
			t.Errorf("%s: the log ends at %d, and nothing is damaged", name, r.End())
		}
	}
}

func TestAppendToReserve(t *testing.T) {
	fs := memfs.New()
	fs.SetCapacity(48 << 20)
	cfg := small(fs)
	cfg.DiskReserve = 64 << 20
	r := create(t, open(t, cfg), key(1))
	waitFor(t, r.log.DiskFull)
	b := batch(r.key.Shard, 1, 0, 1, 1, 100)
	if err := r.Append(b, nil); !errors.Is(err, stream.DiskFull) {
		t.Fatalf("Append below the disk reserve: %v", err)
	}
	if err := r.AppendToReserve(b, func(error) {}); err != nil {
		t.Fatalf("AppendToReserve below the disk reserve: %v", err)
	}
}

func TestCrowded(t *testing.T) {
	l := open(t, small(memfs.New()))
	r := create(t, l, key(1))
	for range 40 {
		add(t, r, 1, 10_000)
	}
	l.Measure()
	if err := l.Close(); err != nil { // so that nothing measures the free space any more
		t.Fatal(err)
	}
	for free, want := range map[int64]bool{50_000: true, 200_000: false} {
		if l.shardsDisk.free.Store(free); l.IsLowOnSpace() != want || l.DiskFull() {
			t.Errorf("with %d bytes free: crowded %v, full %v", free, l.IsLowOnSpace(), l.DiskFull())
		}
	}
}
