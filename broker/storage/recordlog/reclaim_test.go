package recordlog

import (
	"bytes"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/stream"
	"shardstream/test/harness/memfs"
)

// holesFS punches holes that are durable at once, and then calls punched.
type holesFS struct {
	vfs.FS
	punched func(size int64)
}

type holesFile struct {
	vfs.File
	fs holesFS
}

func (h holesFS) Open(name string, mode vfs.Mode) (vfs.File, error) {
	f, err := h.FS.Open(name, mode)
	if err != nil || !strings.HasSuffix(name, ".tails") {
		return f, err
	}
	return holesFile{f, h}, nil
}

func (f holesFile) Punch(pos, size int64) error {
	if _, err := f.WriteAt(make([]byte, size), pos); err != nil {
		return err
	}
	defer f.fs.punched(size)
	return f.Sync()
}

func keysOf(replicas []*Replica) (keys []stream.ReplicaKey) {
	for _, r := range replicas {
		keys = append(keys, r.key)
	}
	return keys
}

// TestHolesSpareNeededPieces_I30 cuts the power after each hole.
func TestHolesSpareNeededPieces_I30(t *testing.T) {
	var h *thin
	var freed int64
	h = newThin(t, 100, manual, func(c *Config) {
		c.FS = holesFS{c.FS, func(size int64) { freed += size; h.check(t) }}
	})
	h.rounds(t, 3)
	must(t, checkpointNow(h.Log))
	all := h.Replicas()
	must(t, h.Drop(keysOf(all[10:30])))
	for _, r := range all[40:60] {
		r.TrimTo(2)
		h.want[r.key] = h.want[r.key][2:]
	}
	for _, r := range all[70:90] {
		must(t, flushNow(r))
	}
	h.catchUp()
	h.full.Store(true)
	must(t, h.reclaim(nil))
	if want := int64(8 * (20*1000 - 2*pageSize)); freed < want {
		t.Errorf("%d bytes are freed, want at least %d", freed, want)
	}
	before := h.Stats().Checkpoints
	if must(t, h.reclaim(nil)); h.Stats().Checkpoints != before {
		t.Error("it writes another manifest, although nothing has changed")
	}
}

func TestFullDiskWithoutHolesIsCurable_I30(t *testing.T) {
	h := newThin(t, 10, func(c *Config) { c.DiskReserve = 4 << 20 })
	h.rounds(t, 100)
	must(t, checkpointNow(h.Log))
	waitForStandbys(t, h.Log)
	h.fs.SetCapacity(h.fs.Used() + h.cfg.DiskReserve - 300_000)
	waitFor(t, h.DiskFull)
	must(t, h.Drop(keysOf(h.Replicas()[:4])))
	waitFor(t, func() bool { return !h.DiskFull() })
	h.check(t)
}

// TestPurgeLeavesNoCopy also cuts the power at each sync of the erasure.
func TestPurgeLeavesNoCopy(t *testing.T) {
	h := newThin(t, 3, manual)
	h.rounds(t, 30)
	must(t, checkpointNow(h.Log))
	h.append(t)
	holders := func(fs *memfs.FS) (names []string) {
		fs = fs.Clone()
		for name := range fs.Files() {
			text := content(t, fs, name)
			if slices.ContainsFunc(h.want[key(1)], func(b stream.Batch) bool { return bytes.Contains(text, b) }) {
				names = append(names, name)
			}
		}
		return names
	}
	must(t, h.Purge([]stream.ReplicaKey{key(1)}))
	for _, kind := range []string{"J-", "spare-", ".tails"} {
		if names := holders(h.fs); !strings.Contains(strings.Join(names, " "), kind) {
			t.Fatalf("no %s file has a record: %v", kind, names)
		}
	}
	crashes := make(chan *memfs.FS, 1000)
	h.fs.OnSync(func() { crashes <- h.fs.CrashClone(uint64(len(crashes)), true) })
	for range purgeTicks {
		must(t, h.eraseIfDue(nil))
	}
	h.fs.OnSync(nil)
	crashes <- h.fs.Clone()
	for len(crashes) > 0 {
		fs, cfg := <-crashes, h.cfg
		cfg.FS = fs
		l := open(t, cfg)
		for range purgeTicks {
			must(t, l.eraseIfDue(nil))
		}
		waitFor(t, func() bool { left, _ := fs.List(l.removedDir()); return len(left) == 0 })
		if _, err := fs.Stat(l.purgePath()); err == nil || len(holders(fs)) > 0 {
			t.Fatalf("%v have purged records; %s: %v", holders(fs), purgeName, err)
		}
		wantBatches(t, l.Replica(key(0)), h.want[key(0)])
		wantBatches(t, l.Replica(key(2)), h.want[key(2)])
		must(t, l.Close())
	}
}

func TestShortageOfFilesIsNoFullDisk(t *testing.T) {
	fs := fewFilesFS{memfs.New(), ".seg", new(atomic.Int64)}
	cfg := small(fs)
	manual(&cfg)
	l := open(t, cfg)
	r := spilledReplica(t, l, 300)
	l.cache.closeAll()
	_, err := r.Read(299, 300, 1)
	must(t, err)
	fs.refuses.Store(1)
	if _, err := r.Read(0, 1, 1); err != nil || l.cache.size() != 1 || l.OutOfFiles() {
		t.Errorf("a read that must close an idle file: %v; %d files are open", err, l.cache.size())
	}
	fs.refuses.Store(1000)
	add(t, r, 2000, 100)
	if err := flushNow(r); err == nil || l.DiskFull() || !l.OutOfFiles() {
		t.Errorf("a spill: %v; disk full: %v, out of files: %v", err, l.DiskFull(), l.OutOfFiles())
	}
	fs.refuses.Store(0)
	for range outOfFilesChecks {
		l.checkSpace()
	}
	if must(t, flushNow(r)); l.OutOfFiles() {
		t.Error("the verdict outlives the shortage")
	}
}

func TestFrequentPurgesShareErasures(t *testing.T) {
	h := newThin(t, 60, manual)
	h.append(t)
	for _, k := range keysOf(h.Replicas()) {
		must(t, h.Purge([]stream.ReplicaKey{k}), h.eraseIfDue(nil))
	}
	if n := h.counters.checkpoints.Load(); n < 2 || n > 4 {
		t.Errorf("%d checkpoints in 60 ticks, want those of two erasures", n)
	}
}
