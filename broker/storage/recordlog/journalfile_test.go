package recordlog

import (
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/stream"
	"shardstream/test/harness/memfs"
)

// allocatingFS can allocate journal files, and counts the zeros that the log writes to them.
type allocatingFS struct {
	*memfs.FS
	refusal error // Allocate returns this error if it is not nil
	zeros   atomic.Int64
}

type allocatingFile struct {
	vfs.File
	fs *allocatingFS
}

func (a *allocatingFS) Open(name string, mode vfs.Mode) (vfs.File, error) {
	f, err := a.FS.Open(name, mode)
	if err != nil || !strings.HasSuffix(name, ".log") {
		return f, err
	}
	return allocatingFile{f, a}, nil
}

func (f allocatingFile) Allocate(size int64) error {
	if f.fs.refusal != nil {
		return f.fs.refusal
	}
	return f.Truncate(size)
}

func (f allocatingFile) WriteAt(b []byte, pos int64) (int, error) {
	if !slices.ContainsFunc(b, func(c byte) bool { return c != 0 }) {
		f.fs.zeros.Add(int64(len(b)))
	}
	return f.File.WriteAt(b, pos)
}

func waitForStandbys(t *testing.T, l *Log) {
	t.Helper()
	waitFor(t, func() bool {
		l.journal.mu.Lock()
		defer l.journal.mu.Unlock()
		return len(l.journal.standbys) >= standbysWanted
	})
}

func TestZerosOfANewLogFollowItsFrames(t *testing.T) {
	for _, fileSize := range []int64{1 << 20, 8 << 20} {
		fs := &allocatingFS{FS: memfs.New()}
		cfg := Config{Dir: "/data", FS: fs, JournalFileSize: fileSize, DiskReserve: -1}
		l := open(t, cfg)
		r := create(t, l, key(1))
		waitForStandbys(t, l)
		if n := fs.zeros.Load(); n != zeroAhead {
			t.Errorf("files of %d bytes: the start wrote %d zeros, want %d", fileSize, n, zeroAhead)
		}
		var want []stream.Batch
		for range 100 {
			want = append(want, add(t, r, 1, 100))
		}
		small := fs.zeros.Load()
		if frames := l.Stats().Frames * pageSize; small < frames*9/10 || small > frames+zeroAhead {
			t.Errorf("files of %d bytes: %d zeros for %d bytes of small frames", fileSize, small, frames)
		}
		before := l.Stats().Frames
		for range 40 {
			want = append(want, add(t, r, 1, 200<<10))
		}
		large := fs.zeros.Load() - small
		if idle := l.Stats().Frames - before - 40; large > (idle+1)*zeroAhead {
			t.Errorf("files of %d bytes: %d zeros for large frames and %d empty frames", fileSize, large, idle)
		}
		cfg.FS = fs.CrashClone(1, true)
		wantBatches(t, open(t, cfg).Replica(r.key), want)
	}
}

// Zeros would make the empty frames slow, and the scheduler takes those for the latency of an idle disk.
func TestEmptyFramesBetweenLargeOnesGetNoZeros(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := &allocatingFS{FS: memfs.New()}
		l := open(t, Config{Dir: "/data", FS: fs, JournalFileSize: 8 << 20, DiskReserve: -1})
		r := create(t, l, key(1))
		zeros, frames := fs.zeros.Load(), l.Stats().Frames
		for range 10 {
			add(t, r, 1, 200<<10)
			synctest.Sleep(100 * time.Millisecond)
		}
		if zeros, frames = fs.zeros.Load()-zeros, l.Stats().Frames-frames; zeros != 0 || frames < 20 {
			t.Errorf("%d frames wrote %d zeros, want at least 20 frames and no zeros", frames, zeros)
		}
	})
}

func TestReusedJournalFileGetsNoZeros(t *testing.T) {
	fs := &allocatingFS{FS: memfs.New()}
	l := open(t, small(fs))
	r := create(t, l, key(1))
	for l.journal.active() < 3 {
		add(t, r, 1, 3000)
	}
	for seq, reused := range map[uint64]bool{1: true, 3: false} {
		f, err := fs.Open(journalPath(seq), vfs.Write)
		must(t, err)
		if _, isNew := zeroIfNew(f, l.cfg.JournalFileSize).(*newFile); isNew == reused {
			t.Errorf("file %d: new is %v", seq, isNew)
		}
	}
}

// TestStandbysWithoutAllocate checks that the standby files hold their disk space on every file system.
func TestStandbysWithoutAllocate(t *testing.T) {
	fs := &allocatingFS{FS: memfs.New(), refusal: errors.ErrUnsupported}
	l := open(t, small(fs))
	waitForStandbys(t, l)
	if n, want := fs.zeros.Load(), (1+standbysWanted)*l.cfg.JournalFileSize; n < want {
		t.Errorf("%d zeros, want %d", n, want)
	}
}
