package recordlog

import (
	"bytes"
	"errors"
	"log/slog"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/stream"
	"shardstream/test/harness/memfs"
)

// mountFS simulates a second disk at a folder. The first disk never fills.
type mountFS struct {
	*memfs.FS
	folder   string
	capacity atomic.Int64
	measured atomic.Int64 // calls of Free
}

func newMountFS(t *testing.T, folder string, capacity int64) *mountFS {
	m := &mountFS{FS: memfs.New(), folder: folder}
	m.capacity.Store(capacity)
	must(t, open(t, small(m.FS)).Close(), m.Mkdir(path.Dir(folder)), m.Mkdir(folder))
	return m
}

func (m *mountFS) holds(name string) bool { return strings.HasPrefix(name+"/", m.folder+"/") }

func (m *mountFS) Device(name string) (uint64, error) {
	_, err := m.Stat(name)
	if m.holds(name) {
		return 2, err
	}
	return 1, err
}

func (m *mountFS) Free(dir string) (int64, error) {
	m.measured.Add(1)
	if !m.holds(dir) {
		return 1 << 40, nil
	}
	entries, err := m.List(m.folder)
	free := m.capacity.Load()
	for _, e := range entries {
		free -= e.Size
	}
	return free, err
}

// reserving returns a configuration with a reserve of 1 MiB, in which only the test checks the space.
func reserving(fs vfs.FS) Config {
	cfg := small(fs)
	cfg.DiskReserve, cfg.flushTick = 1<<20, time.Hour
	return cfg
}

func TestReserveProtectsEveryDisk(t *testing.T) {
	for _, folder := range []string{"/data/journal", "/data/shards", "/data/shards/7", "/data/raft", "/data/raft/snapshots"} {
		fs, said := newMountFS(t, folder, 1<<30), new(bytes.Buffer)
		cfg := reserving(fs)
		cfg.Logger = slog.New(slog.NewTextHandler(said, nil))
		l := open(t, cfg)
		r := create(t, l, key(1))
		add(t, r, 1, 100)

		fs.capacity.Store(cfg.DiskReserve - 1)
		l.checkSpace()
		if err := appendWait(r, batch(r.key.Shard, 1, r.End(), 1, 1, 100)); !errors.Is(err, stream.DiskFull) {
			t.Errorf("%s is short, and the append returns %v", folder, err)
		}
		if d := l.Disks(); len(d) != 2 || d[0].Folder != folder || d[0].Free != l.Stats().DiskFree || d[1].Folder != "/data" || d[1].Free < 1<<39 {
			t.Errorf("%s is short, and the disks are %v", folder, d)
		}

		fs.capacity.Store(1 << 30)
		l.checkSpace()
		add(t, r, 1, 100)
		must(t, l.Close())
		if !strings.Contains(said.String(), `until space is freed" folder=`+folder+" ") {
			t.Errorf("the log does not name %s:\n%s", folder, said)
		}
	}
}

// A fast producer can write more than the reserve between two checks of the free space.
func TestAppendsStopAtTheReserveBetweenChecks(t *testing.T) {
	fs, said := memfs.New(), new(bytes.Buffer)
	fs.SetCapacity(4 << 20)
	cfg := reserving(fs)
	cfg.JournalBudget, cfg.SegmentSize = 256<<10, 1<<20
	cfg.Logger = slog.New(slog.NewTextHandler(said, nil))
	l := open(t, cfg)
	r := create(t, l, key(1))
	for {
		err := appendWait(r, batch(r.key.Shard, 1, r.End(), 1, 1, 30_000))
		if errors.Is(err, stream.DiskFull) {
			break
		}
		must(t, err)
		l.flush()
		l.checkpointIfDue()
	}
	free, err := fs.Free("/data")
	must(t, err)
	// The estimate omits the segments' padding, and can count a write twice if it overlaps a measurement.
	if free < cfg.DiskReserve/4 || free > cfg.DiskReserve*3/2 {
		t.Errorf("appends stopped at %d free bytes", free)
	}
	fs.SetCapacity(fs.Used() + cfg.DiskReserve/2)
	l.checkSpace()
	must(t, l.Close())
	if !strings.Contains(said.String(), "the disk is almost full") {
		t.Errorf("the log lacks the warning:\n%s", said)
	}
}

// Batches that are only in memory and in the journal still need their space in segments.
func TestReserveCountsUnflushedBatches(t *testing.T) {
	fs := newMountFS(t, "/data/shards", 1<<30)
	cfg := reserving(fs)
	cfg.TailCache, cfg.spillAt = 1<<20, 1<<20
	l := open(t, cfg)
	add(t, create(t, l, key(1)), 1, 20_000)
	for room, want := range map[int64]bool{10_000: true, 30_000: false} {
		fs.capacity.Store(cfg.DiskReserve + room)
		if l.checkSpace(); l.DiskFull() != want || (l.Stats().DiskFree < cfg.DiskReserve) != want {
			t.Errorf("with %d bytes above the reserve: %+v", room, l.Stats())
		}
	}
}

func TestStandbyFilesCountAtOnce(t *testing.T) {
	fs := memfs.New()
	fs.SetCapacity(4 << 20)
	l := open(t, reserving(fs))
	_, err := l.journal.createStandby(3 << 20)
	must(t, err)
	if !l.DiskFull() || l.journal.needsStandby() {
		t.Errorf("the log still counts on %d free bytes", l.Stats().DiskFree)
	}
}

func TestReserveIgnoresOtherFolders(t *testing.T) {
	add(t, create(t, open(t, reserving(newMountFS(t, "/data/certs", 0))), key(1)), 1, 100)
}

func TestRemovedFolderDoesNotStayShort(t *testing.T) {
	fs := newMountFS(t, "/data/raft", 0)
	l := open(t, reserving(fs))
	must(t, fs.Remove("/data/raft"))
	if l.checkSpace(); l.DiskFull() {
		t.Errorf("the disks are %v", l.Disks())
	}
}

// TestJournalDiskBelowTheBudget writes more than the journal's own disk can hold.
func TestJournalDiskBelowTheBudget(t *testing.T) {
	cfg := reserving(newMountFS(t, "/data/journal", 2<<20))
	cfg.JournalBudget = 64 << 20
	l := open(t, cfg)
	r := create(t, l, key(1))
	for range 100 {
		l.checkSpace()
		l.catchUp()
		l.checkSpace()
		add(t, r, 1, 30<<10)
	}
}

func TestSpaceCheckCostsOneCallForEachDisk(t *testing.T) {
	for _, streams := range []int{1, 100} {
		fs := newMountFS(t, "/data/shards", 1<<30)
		for i := range streams {
			must(t, fs.Mkdir("/data/shards/"+strconv.Itoa(i+1)))
		}
		l := open(t, reserving(fs))
		before := fs.measured.Load()
		l.checkSpace()
		if n := fs.measured.Load() - before; n != 2 || !slices.ContainsFunc(l.Disks(), func(d Disk) bool { return d.Folder == fs.folder }) {
			t.Errorf("%d streams: %d calls for %v", streams, n, l.Disks())
		}
	}
}
