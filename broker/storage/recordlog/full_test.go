package recordlog

import (
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/stream"
	"shardstream/test/harness/memfs"
)

// starved reports whether the journal waits for disk space.
func starved(l *Log) bool {
	select {
	case <-l.journal.starving():
		return true
	default:
		return false
	}
}

// fillUp fills the disk and appends until the log returns DiskFull. It first
// waits for the standby files, because an append would block without them.
func fillUp(t *testing.T, fs *memfs.FS, r *Replica) {
	t.Helper()
	waitFor(t, func() bool {
		j := r.log.journal
		j.mu.Lock()
		defer j.mu.Unlock()
		return len(j.standbys) >= standbysWanted
	})
	fs.SetCapacity(fs.Used())
	for {
		err := appendWait(r, batch(r.key.Shard, r.Epoch(), r.End(), 1000, 1, 3000))
		if errors.Is(err, stream.DiskFull) {
			return
		}
		must(t, err)
	}
}

// TestNoSpaceAtAll checks that drops and trims still free space on a completely full disk.
func TestNoSpaceAtAll(t *testing.T) {
	for _, frees := range []string{"drop", "trim", "operator"} {
		t.Run(frees, func(t *testing.T) {
			fs := memfs.New()
			cfg := small(fs)
			cfg.OnFatal = func(err error) { t.Error(err) }
			l := open(t, cfg)
			old, r := create(t, l, key(1)), create(t, l, key(2))
			for i := range 200 {
				add(t, old, int64(i), 3000)
			}
			fillUp(t, fs, r)
			end := r.End()
			must(t, l.Adopt([]Adoption{{r.key, 2}}))
			must(t, l.Create([]stream.ReplicaKey{key(3)}))
			switch frees {
			case "drop":
				must(t, l.Drop([]stream.ReplicaKey{old.key}))
			case "trim":
				old.TrimTo(old.End())
			case "operator":
				fs.SetCapacity(0)
			}
			waitFor(t, func() bool { return !l.DiskFull() })
			add(t, r, 1000, 3000)
			must(t, l.Close())
			l = open(t, cfg)
			if got, err := readAll(l.Replica(r.key)); err != nil || stream.Offset(len(got)) != end+1 {
				t.Fatalf("%d batches, want %d: %v", len(got), end+1, err)
			}
		})
	}
}

// TestNoSpaceForTheJournal fills the last standby file. The writer must wait for space and then
// continue, and Stalled must not count that wait.
func TestNoSpaceForTheJournal(t *testing.T) {
	fs := memfs.New()
	cfg := small(fs)
	cfg.OnFatal = func(err error) { t.Error(err) }
	l := open(t, cfg)
	r := create(t, l, key(1))
	fillUp(t, fs, r)
	l.pause() // the flusher and a checkpoint may wait for the journal
	early := make(chan error, 1)
	go func() { early <- l.SetAside([]stream.ReplicaKey{r.key}) }()
	var adopted sync.WaitGroup
	for epoch := stream.Epoch(2); !starved(l); epoch++ {
		must(t, r.Adopt(epoch, succeeds(t, &adopted)))
	}
	if err := <-early; !errors.Is(err, stream.DiskFull) {
		t.Errorf("SetAside that began before the journal ran out of space: %v, want DiskFull", err)
	}
	l.resume()
	waitFor(t, func() bool { return l.Stalled() == 0 }) // Stalled is briefly positive during each retry
	if err := l.Create([]stream.ReplicaKey{key(2)}); !errors.Is(err, stream.DiskFull) {
		t.Errorf("Create: %v", err)
	}
	if err := l.Drop([]stream.ReplicaKey{r.key}); !errors.Is(err, stream.DiskFull) {
		t.Errorf("Drop: %v", err)
	}
	fs.SetCapacity(0)
	adopted.Wait()
	waitFor(t, func() bool { return !l.DiskFull() })
	add(t, r, 1000, 100)
}

// TestCloseOnFullDisk closes a log whose flusher waits for the journal, which waits for disk space.
func TestCloseOnFullDisk(t *testing.T) {
	fs := memfs.New()
	l := open(t, small(fs))
	old, r := create(t, l, key(1)), create(t, l, key(2))
	for i := range 40 {
		add(t, old, int64(i), 3000)
	}
	l.catchUp()
	fillUp(t, fs, r)
	for epoch := stream.Epoch(2); !starved(l); epoch++ {
		must(t, r.Adopt(epoch, func(error) {}))
	}
	old.TrimTo(old.End())
	waitFor(t, func() bool { return len(l.flushMu) == 1 }) // the flusher is in its round
	if err := l.Close(); !errors.Is(err, stream.DiskFull) {
		t.Error(err)
	}
}

// TestNoSpaceToTruncate checks that spills wait if a full disk prevents the truncation after a cut.
// Otherwise readers would get the removed batches.
func TestNoSpaceToTruncate(t *testing.T) {
	fs := memfs.New()
	cfg := small(fs)
	cfg.SegmentSize = 1 << 20
	l := open(t, cfg)
	r := spilledReplica(t, l, 20)
	before, err := readAll(r)
	must(t, err)
	fs.SetCapacity(fs.Used())
	must(t, r.Truncate(10))
	l.catchUp()
	fs.SetCapacity(0)
	waitFor(t, func() bool { return !l.DiskFull() })
	must(t, l.Adopt([]Adoption{{r.key, 2}}))
	want := append(before[:10:10], add(t, r, 5000, 300))
	onlyOnDisk(t, r)
	wantBatches(t, r, want)
}

// twoDisksFS simulates a separate disk for shards/.
type twoDisksFS struct{ *memfs.FS }

func (d twoDisksFS) Rename(from, to string) error {
	if strings.HasPrefix(from, "/data/shards/") != strings.HasPrefix(to, "/data/shards/") {
		return unix.EXDEV
	}
	return d.FS.Rename(from, to)
}

// TestShardsOnAnotherDisk deletes files that can't be moved to removed/.
func TestShardsOnAnotherDisk(t *testing.T) {
	fs := twoDisksFS{memfs.New()}
	l := open(t, small(fs))
	r := spilledReplica(t, l, 300)
	full := fs.Used()
	must(t, r.Truncate(200))
	r.TrimTo(150)
	l.catchUp()
	must(t, l.Drop([]stream.ReplicaKey{r.key}))
	l.catchUp()
	if fs.Used() > full-100_000 {
		t.Errorf("%d bytes are used after the drop, and %d before", fs.Used(), full)
	}
}

// stuckFS blocks the removal of segments until unblock closes.
type stuckFS struct {
	*memfs.FS
	unblock chan struct{}
}

func (s stuckFS) Remove(name string) error {
	if e, err := s.Stat(name); err == nil && e.Size > 0 && !strings.Contains(name, "/journal/") {
		<-s.unblock
	}
	return s.FS.Remove(name)
}

// TestSlowUnlinkDoesNotBlock runs appends, spills and checkpoints while a segment's deletion hangs.
func TestSlowUnlinkDoesNotBlock(t *testing.T) {
	for _, what := range []string{"drop", "trim", "restart"} {
		t.Run(what, func(t *testing.T) {
			fs := stuckFS{memfs.New(), make(chan struct{})}
			cfg := small(fs)
			l := open(t, cfg)
			release := sync.OnceFunc(func() { close(fs.unblock) })
			defer release()
			old, other := create(t, l, key(1)), create(t, l, key(2))
			for i := range 100 {
				add(t, old, int64(i), 5000)
			}
			done := make(chan error, 1)
			go func() {
				var err error
				switch what {
				case "drop":
					err = l.Drop([]stream.ReplicaKey{old.key})
				case "trim":
					old.TrimTo(old.End())
				case "restart":
					err = old.Restart(1000, func(error) {})
				}
				l.catchUp()
				done <- errors.Join(err, checkpointNow(l))
			}()
			waitFor(t, func() bool { return len(done) == 1 })
			must(t, <-done)
			for i := range 100 {
				add(t, other, int64(i), 5000)
			}
			release()
			waitFor(t, func() bool {
				segments, _ := fs.List(l.replicaDir(old.key)) // a drop deletes the directory too
				removed, err := fs.List(l.removedDir())
				return err == nil && len(segments)+len(removed) == 0
			})
		})
	}
}

// TestCreateAndDropDoNotWaitForACheckpoint blocks checkpoints, which can take seconds. The broker
// applies no metadata changes while Create or Drop blocks.
func TestCreateAndDropDoNotWaitForACheckpoint(t *testing.T) {
	l := open(t, small(memfs.New()))
	l.pause()
	defer l.resume()
	for _, change := range []func([]stream.ReplicaKey) error{l.Create, l.Drop} {
		before := l.Replica(key(1))
		done := make(chan error, 1)
		go func() { done <- change([]stream.ReplicaKey{key(1)}) }()
		waitFor(t, func() bool { return len(done) == 1 })
		if err := <-done; err != nil || (l.Replica(key(1)) == nil) == (before == nil) {
			t.Fatal(l.Replica(key(1)), err)
		}
	}
}

// TestSameNameAfterADrop reuses a dropped replica's key, as a restored cluster can. Deleting the
// dropped replica's files must not delete the new files.
func TestSameNameAfterADrop(t *testing.T) {
	cfg := small(memfs.New())
	l := open(t, cfg)
	old := spilledReplica(t, l, 40)
	l.pause()
	must(t, l.Drop([]stream.ReplicaKey{old.key}))
	r := create(t, l, old.key)
	for range 20 {
		add(t, r, 1000, 3000)
	}
	err := errors.Join(l.flushReplica(r), l.checkpoint(0))
	l.resume()
	must(t, err)
	l = crashed(t, l, cfg)
	if got, err := readAll(l.Replica(r.key)); err != nil || len(got) != 20 {
		t.Fatalf("%d batches, want 20: %v", len(got), err)
	}
}

func TestLostSegmentIsNotWrittenTo(t *testing.T) {
	for _, while := range []string{"running", "stopped"} {
		t.Run(while, func(t *testing.T) {
			fs := memfs.New()
			cfg := small(fs)
			cfg.SegmentSize = 1 << 20
			cfg.OnFatal = func(err error) { t.Error(err) }
			l := open(t, cfg)
			r := spilledReplica(t, l, 20)
			must(t, checkpointNow(l))
			lose := func() {
				l.cache.closeAll()
				must(t, fs.Remove(l.segmentPath(r.key, 0)))
			}
			if while == "running" {
				lose()
				if _, err := r.Read(0, 20, 1); !errors.Is(err, stream.Corrupt) {
					t.Fatal(err)
				}
			} else {
				must(t, l.Close())
				lose()
				l = open(t, cfg)
				r = l.Replica(r.key)
			}
			if d := l.Corruption(); len(d) != 1 || d[0].Range != (stream.OffsetRange{Start: 0, End: 20}) {
				t.Fatalf("damage %v", d)
			}
			must(t, l.AcceptLoss(l.Corruption()))
			var want []stream.Batch
			for range 3 {
				for range 20 {
					want = append(want, add(t, r, 5000, 500))
				}
				must(t, flushNow(r))
				must(t, l.Close())
				l = open(t, cfg)
				r = l.Replica(r.key)
				wantBatches(t, r, want)
				if d := l.Corruption(); len(d) > 0 {
					t.Fatalf("damage %v", d)
				}
			}
		})
	}
}

// TestOpenOnFullDisk checks that the log opens repeatedly and serves reads without any free space.
func TestOpenOnFullDisk(t *testing.T) {
	fs := memfs.New()
	cfg := small(fs)
	cfg.SegmentSize = 1 << 20
	cfg.OnFatal = func(err error) { t.Error(err) }
	l := open(t, cfg)
	r := create(t, l, key(1))
	for range 2 { // the manifest covers only the first half of the segment
		for i := range 20 {
			add(t, r, int64(i/20), 3000)
		}
		l.pause()
		must(t, l.flushReplica(r))
		if r.End() == 20 {
			must(t, l.checkpoint(0))
		}
		l.resume()
	}
	must(t, fs.Mkdir("/data/shards/7/99-99")) // an unknown replica
	fillUp(t, fs, r)
	want, err := readAll(r)
	must(t, err)
	for seed := range uint64(10) {
		left := fs.CrashClone(seed, true)
		cfg.FS = left
		for range 3 {
			left.SetCapacity(left.Used())
			l, err := Open(cfg)
			must(t, err)
			wantBatches(t, l.Replica(r.key), want)
			l.Close()
		}
	}
}

// fullTrashFS has no space for anything in trash/.
type fullTrashFS struct{ *memfs.FS }

func (f fullTrashFS) Rename(from, to string) error {
	if strings.Contains(to, "/trash/") {
		return unix.ENOSPC
	}
	return f.FS.Rename(from, to)
}

// TestCorruptJournalFileOnAFullDisk checks that a checkpoint frees the other journal files even if
// it cannot move a damaged file to trash/.
func TestCorruptJournalFileOnAFullDisk(t *testing.T) {
	fs := memfs.New()
	l := open(t, small(fullTrashFS{fs}))
	r := create(t, l, key(1))
	l.pause()
	defer l.resume()
	for range 60 {
		add(t, r, 1000, 3000)
	}
	l.journal.keep[l.journal.filesNow()[0].seq] = true
	if err := l.checkpoint(0); err != nil {
		t.Error(err)
	}
	files := 0
	for name := range fs.Files() {
		if strings.Contains(name, "/journal/J-") {
			files++
		}
	}
	if files > 2 {
		t.Errorf("%d journal files are left, want the damaged one and the last", files)
	}
}

// fewFilesFS fails with EMFILE for names that have the suffix.
type fewFilesFS struct {
	*memfs.FS
	suffix  string
	refuses *atomic.Int64 // number of calls that will still fail
}

func (f fewFilesFS) Open(name string, mode vfs.Mode) (vfs.File, error) {
	if strings.HasSuffix(name, f.suffix) && f.refuses.Add(-1) >= 0 {
		return nil, unix.EMFILE
	}
	return f.FS.Open(name, mode)
}

func (f fewFilesFS) SyncDir(name string) error {
	if strings.HasSuffix(name, f.suffix) && f.refuses.Add(-1) >= 0 {
		return unix.EMFILE
	}
	return f.FS.SyncDir(name)
}

// TestTooManyOpenFiles checks that EMFILE pauses appends but does not stop the log.
func TestTooManyOpenFiles(t *testing.T) {
	for _, suffix := range []string{".seg", "journal", journalName(2)} {
		t.Run(suffix, func(t *testing.T) {
			fs := fewFilesFS{memfs.New(), suffix, new(atomic.Int64)}
			cfg := small(fs)
			cfg.OnFatal = func(err error) { t.Error(err) }
			r := create(t, open(t, cfg), key(1))
			fs.refuses.Store(3)
			waitFor(t, func() bool {
				err := appendWait(r, batch(r.key.Shard, 1, r.End(), 1, 1, 3000))
				if err != nil && !errors.Is(err, stream.DiskFull) {
					t.Fatal(err)
				}
				return err == nil && fs.refuses.Load() < 0
			})
		})
	}
}

// TestNoSpaceForANewSegment fills the disk during a segment's first write. No file may keep the
// records after they have expired.
func TestNoSpaceForANewSegment(t *testing.T) {
	mem := memfs.New()
	l := open(t, small(busyFS{mem, func() { mem.SetCapacity(mem.Used() + 2*pageSize) }}))
	r := create(t, l, key(1))
	add(t, r, 1, 20_000)
	l.catchUp()
	r.TrimTo(r.End())
	l.catchUp()
	if e, err := mem.Stat(l.segmentPath(r.key, 0)); err == nil {
		t.Errorf("%d bytes are left", e.Size)
	}
}
