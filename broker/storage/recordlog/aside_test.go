package recordlog

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"shardstream/stream"
	"shardstream/test/harness/memfs"
)

// asideBytes returns the size of the files that SetAside moved to trash/.
func asideBytes(fs *memfs.FS) (n int64) {
	for name, size := range fs.Files() {
		if strings.Contains(name, "/trash/aside-") {
			n += size
		}
	}
	return n
}

func TestSetAside(t *testing.T) {
	fs := memfs.New()
	l := open(t, small(fs))
	gone, stays := create(t, l, key(0)), create(t, l, key(1))
	bytes := int64(0)
	for n := range 100 {
		bytes += int64(len(add(t, gone, int64(1000+n), 700)))
		add(t, stays, int64(1000+n), 100)
	}
	must(t, l.SetAside([]stream.ReplicaKey{key(0), key(0), key(9)}))
	if got := asideBytes(fs); got < bytes {
		t.Errorf("trash/ has %d bytes, want at least %d", got, bytes)
	}
	if l.Replica(key(0)) != nil {
		t.Error("the replica still exists")
	}
	must(t, l.Close())
	l = open(t, small(fs))
	if r := l.Recovery(); len(r.Corruption) > 0 || l.Replica(key(0)) != nil || l.Replica(key(1)).End() != 100 {
		t.Errorf("after a restart: %+v, %v, %v", r, l.Replica(key(0)), l.Replica(key(1)))
	}
	if got := asideBytes(fs); got < bytes {
		t.Errorf("after a restart, trash/ has %d bytes, want at least %d", got, bytes)
	}
}

// TestSetAsideIsRepeatedAfterACrash crashes between the move to trash/ and the drop.
func TestSetAsideIsRepeatedAfterACrash(t *testing.T) {
	for seed := range uint64(50) {
		fs := memfs.New()
		l := open(t, small(fs))
		r := create(t, l, key(0))
		bytes := int64(0)
		for n := range 40 {
			bytes += int64(len(add(t, r, int64(1000+n), 700)))
		}
		must(t, l.moveAside(key(0)))
		crashed := fs.CrashClone(seed, seed%2 == 0)
		l.Close()
		l = open(t, small(crashed))
		must(t, l.SetAside([]stream.ReplicaKey{key(0)}))
		if got := asideBytes(crashed); got < bytes {
			t.Fatalf("seed %d: trash/ has %d bytes, want at least %d", seed, got, bytes)
		}
		must(t, l.Close())
		l = open(t, small(crashed))
		if l.Replica(key(0)) != nil {
			t.Fatalf("seed %d: the replica exists again", seed)
		}
		l.Close()
	}
}

// TestCheckpointWhileSettingAside checks that a checkpoint does not sync the moved directory.
func TestCheckpointWhileSettingAside(t *testing.T) {
	l := open(t, small(memfs.New()))
	r := create(t, l, key(0))
	for n := range 40 {
		add(t, r, int64(1000+n), 700)
	}
	must(t, l.moveAside(r.key))
	must(t, checkpointNow(l))
}

// noSpaceForTrash makes the first sync after a move to trash/ fail with ENOSPC.
func noSpaceForTrash(fs *memfs.FS) {
	failed := false
	fs.OnSync(func() {
		inTrash := false
		for name := range fs.Files() {
			inTrash = inTrash || strings.Contains(name, "/trash/")
		}
		if inTrash && !failed {
			failed = true
			fs.FailSync(1, unix.ENOSPC)
		}
	})
}

// TestPowerLossAfterSetAside checks that the files in trash/ are durable, even if the first SetAside
// failed on a full disk.
func TestPowerLossAfterSetAside(t *testing.T) {
	for _, full := range []bool{false, true} {
		fs := memfs.New()
		l := open(t, small(fs))
		r := create(t, l, key(0))
		bytes := int64(0)
		for n := range 40 {
			bytes += int64(len(add(t, r, int64(1000+n), 700)))
		}
		if full {
			noSpaceForTrash(fs)
			if err := l.SetAside([]stream.ReplicaKey{r.key}); !errors.Is(err, stream.DiskFull) {
				t.Errorf("the first attempt: %v", err)
			}
		}
		must(t, l.SetAside([]stream.ReplicaKey{r.key}))
		crashed := fs.CrashClone(1, false)
		open(t, small(crashed))
		if got := asideBytes(crashed); got < bytes {
			t.Errorf("full %v: trash/ has %d bytes, want at least %d", full, got, bytes)
		}
	}
}

// TestStartWithoutSpaceForTrash checks that Open succeeds even if it cannot sync a move to trash/.
func TestStartWithoutSpaceForTrash(t *testing.T) {
	fs := memfs.New()
	l := open(t, small(fs))
	r := create(t, l, key(0))
	for n := range 200 {
		add(t, r, int64(1000+n), 3000)
	}
	must(t, l.Close())
	must(t, fs.Rename(l.segmentPath(r.key, 0), l.segmentPath(r.key, 1000)))
	noSpaceForTrash(fs)
	l = open(t, small(fs))
	if len(l.Corruption()) == 0 {
		t.Error("no damage is recorded")
	}
}

// TestSetAsideOnAFullDisk checks that a second SetAside keeps the records that the first call had no
// space to spill.
func TestSetAsideOnAFullDisk(t *testing.T) {
	fs := memfs.New()
	l := open(t, small(fs))
	r, other := spilledReplica(t, l, 10), create(t, l, key(2))
	must(t, fs.Flip(l.segmentPath(r.key, 0), r.segs[0].bytes/2*8))
	l.scrub(nil)
	for range 10 {
		add(t, r, 2000, 500)
	}
	fillUp(t, fs, other)
	if err := l.SetAside([]stream.ReplicaKey{r.key}); !errors.Is(err, stream.DiskFull) {
		t.Errorf("on a full disk: %v", err)
	}
	fs.SetCapacity(0)
	waitFor(t, func() bool { return !l.DiskFull() })
	must(t, checkpointNow(l))
	must(t, l.SetAside([]stream.ReplicaKey{r.key}))
	kept := 0
	for name := range fs.Files() {
		if strings.Contains(name, "/trash/aside-") {
			kept += bytes.Count(content(t, fs, name), batchMagic)
		}
	}
	if kept != 20 {
		t.Errorf("trash/ has %d batches, want 20", kept)
	}
}

// TestTrashOfAnotherDisk checks that the log uses shards/trash/ and leaves lost+found/ alone.
func TestTrashOfAnotherDisk(t *testing.T) {
	fs := twoDisksFS{memfs.New()}
	for _, dir := range []string{"/data", "/data/shards", "/data/shards/lost+found", "/data/shards/lost+found/1"} {
		must(t, fs.Mkdir(dir))
	}
	l := open(t, small(fs))
	r := spilledReplica(t, l, 30)
	must(t, l.SetAside([]stream.ReplicaKey{r.key}))
	must(t, l.Close(), fs.Mkdir("/data/shards/7/99-99")) // an unknown replica
	for range 2 {
		must(t, open(t, small(fs)).Close())
	}
	for _, name := range []string{"trash/aside-7-1-101", "trash/shards-7-99-99", "lost+found/1"} {
		if _, err := fs.Stat("/data/shards/" + name); err != nil {
			t.Error(err)
		}
	}
}

// TestCrashBeforeSetAsideIsRepeated checks that a replica keeps all its batches through a failed
// SetAside, a checkpoint and a crash.
func TestCrashBeforeSetAsideIsRepeated(t *testing.T) {
	fs := memfs.New()
	l := open(t, small(fullTrashFS{fs}))
	r := spilledReplica(t, l, 20)
	if err := l.SetAside([]stream.ReplicaKey{r.key}); !errors.Is(err, stream.DiskFull) {
		t.Fatal(err)
	}
	must(t, checkpointNow(l)) // the journal keeps only the replica's last records
	l = open(t, small(fs.CrashClone(1, false)))
	got, err := readAll(l.Replica(r.key))
	if err != nil || len(got) != 20 {
		t.Errorf("%d batches, want 20: %v", len(got), err)
	}
}
