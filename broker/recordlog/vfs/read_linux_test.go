//go:build !portable && (amd64 || arm64)

package vfs

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
)

func openWithContent(t *testing.T, content string) File {
	t.Helper()
	name := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := Disk{}.Open(name, NoReadahead)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	return f
}

func TestColdReadLetsOtherGoroutinesRun(t *testing.T) {
	f, err := Disk{}.Open("/proc/self/cmdline", ReadOnly) // never in the page cache
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	const reads = 200
	yielded := 0
	for range reads {
		ran := make(chan struct{})
		go close(ran)
		if _, err := f.ReadAt(make([]byte, 1), 0); err != nil {
			t.Fatal(err)
		}
		select {
		case <-ran:
			yielded++
		default: // for fairness, the scheduler sometimes prefers the reader
			<-ran
		}
	}
	if yielded < reads/2 {
		t.Errorf("a waiting goroutine ran during only %d of %d reads", yielded, reads)
	}
}

func TestReadAtTheEndOfAFile(t *testing.T) {
	f := openWithContent(t, "abcd")
	for _, c := range []struct {
		pos  int64
		size int
		want string
		err  error
	}{
		{1, 3, "bcd", nil},
		{2, 3, "cd", io.EOF},
		{1 << 32, 3, "", io.EOF},
		{4, 0, "", nil},
	} {
		b := make([]byte, c.size)
		if n, err := f.ReadAt(b, c.pos); string(b[:n]) != c.want || !errors.Is(err, c.err) {
			t.Errorf("%+v: got %q and the error %v", c, b[:n], err)
		}
	}
}

func TestReadOfAPartlyCachedFile(t *testing.T) {
	content := strings.Repeat("0123456", 100_000)
	f := openWithContent(t, content)
	if err := f.Sync(); err != nil {
		t.Fatal(err)
	}
	f.DropCache()
	for _, size := range []int{5000, len(content) - 1} {
		b := make([]byte, size)
		if n, err := f.ReadAt(b, 1); err != nil || string(b[:n]) != content[1:1+size] {
			t.Errorf("a read of %d bytes gave %d other bytes, and the error %v", size, n, err)
		}
	}
}

func TestReadReportsErrors(t *testing.T) {
	dir, err := Disk{}.Open(t.TempDir(), ReadOnly)
	if err != nil {
		t.Fatal(err)
	}
	if n, err := dir.ReadAt(make([]byte, 1), 0); n != 0 || !errors.Is(err, syscall.EISDIR) {
		t.Errorf("a directory gave %d bytes and the error %v", n, err)
	}
	if err := dir.Close(); err != nil {
		t.Fatal(err)
	}
	if n, err := dir.ReadAt(make([]byte, 1), 0); n != 0 || !errors.Is(err, os.ErrClosed) {
		t.Errorf("a closed file gave %d bytes and the error %v", n, err)
	}
}
