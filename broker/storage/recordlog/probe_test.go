package recordlog

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"golang.org/x/sys/unix"

	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/test/harness/memfs"
)

// quotaFS does not show its capacity as a lack of free bytes.
type quotaFS struct{ *memfs.FS }

func (quotaFS) Free(string) (int64, error) { return 1 << 40, nil }

func TestQuotaKeepsTheDiskFullUntilAWriteSucceeds(t *testing.T) {
	disk, said := quotaFS{memfs.New()}, new(bytes.Buffer)
	cfg := reserving(disk)
	cfg.Logger = slog.New(slog.NewTextHandler(said, nil))
	l := open(t, cfg)
	r := create(t, l, key(1))
	add(t, r, 1, 100)
	waitForStandbys(t, l)
	disk.SetCapacity(disk.Used() + pageSize)
	if err := flushNow(r); !errors.Is(err, errFull) {
		t.Fatalf("the spill returns %v", err)
	}
	for range 10 {
		l.checkSpace()
		if !l.DiskFull() || !vfs.IsFull(l.WriteError()) {
			t.Fatalf("disk full: %v, write error: %v", l.DiskFull(), l.WriteError())
		}
	}
	disk.SetCapacity(0)
	l.checkSpace()
	add(t, r, 1, 100)
	must(t, l.WriteError(), l.Close())
	if strings.Count(said.String(), "has space again") != 1 || strings.Count(said.String(), "quotas") != 1 {
		t.Errorf("the log has:\n%s", said)
	}
	if files := fmt.Sprint(disk.Files()); strings.Contains(files, probeName) {
		t.Errorf("a probe is left in %s", files)
	}
}

// probeCountingFS counts the probes of the journal's directory.
type probeCountingFS struct {
	quotaFS
	probes atomic.Int64
}

func (f *probeCountingFS) Open(name string, mode vfs.Mode) (vfs.File, error) {
	if strings.HasSuffix(name, "journal/"+probeName) {
		f.probes.Add(1)
	}
	return f.quotaFS.Open(name, mode)
}

func TestLargeProbesBackOffWithoutAllocate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := &probeCountingFS{quotaFS: quotaFS{memfs.New()}}
		cfg := reserving(disk)
		cfg.JournalFileSize = 20 << 20
		disk.SetCapacity(39 << 20) // too small for two standby files
		l := open(t, cfg)
		synctest.Wait()
		disk.SetCapacity(disk.Used() + 17<<20) // each probe writes this much, so two checks skip theirs
		for range 6 {
			if l.checkSpace(); !l.DiskFull() || !vfs.IsFull(l.WriteError()) {
				t.Fatalf("disk full: %v, write error: %v", l.DiskFull(), l.WriteError())
			}
		}
		if n := disk.probes.Load(); n != 2 {
			t.Errorf("got %d probes in 6 checks, want 2", n)
		}
		disk.SetCapacity(0)
		if l.checkSpace(); l.DiskFull() {
			t.Error("the disk is still full")
		}
		must(t, l.WriteError(), l.Close())
	})
}

// inodelessFS always reports that it has no free inodes, as some network file systems do.
type inodelessFS struct {
	*memfs.FS
	exhausted atomic.Bool
}

func (*inodelessFS) OutOfInodes(string) bool { return true }

func (f *inodelessFS) Open(name string, mode vfs.Mode) (vfs.File, error) {
	if _, err := f.Stat(name); err != nil && mode&vfs.Create != 0 && f.exhausted.Load() {
		return nil, &fs.PathError{Op: "open", Path: name, Err: unix.ENOSPC}
	}
	return f.FS.Open(name, mode)
}

func TestExhaustedInodesAreReportedBeforeAppendsFail(t *testing.T) {
	disk := &inodelessFS{FS: memfs.New()}
	l := open(t, reserving(disk))
	r := create(t, l, key(1))
	waitForStandbys(t, l)
	l.checkSpace()
	must(t, l.WriteError())
	disk.exhausted.Store(true)
	l.checkSpace()
	if err := l.WriteError(); !strings.Contains(fmt.Sprint(err), "no free inodes") {
		t.Errorf("got %v", err)
	}
	add(t, r, 1, 100)
	disk.exhausted.Store(false)
}
