//go:build !portable

package vfs

import (
	"os"
	"path/filepath"
	"testing"
)

func TestCachedCountsTheLeadingBytesWithoutReadingOthers(t *testing.T) {
	const size = 1 << 20
	f, err := Disk{}.Open(filepath.Join(t.TempDir(), "file"), Create|NoReadahead)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt(make([]byte, size), 0); err != nil {
		t.Fatal(err)
	}
	if err := f.Sync(); err != nil {
		t.Fatal(err)
	}
	if got := Cached(f, 5, size-5); got != size-5 {
		t.Fatalf("%d bytes are cached after the write", got)
	}
	f.DropCache()
	if Cached(f, 0, size) == size {
		t.Skip("this file system keeps its files in memory")
	}
	read := 2 * os.Getpagesize()
	if _, err := f.ReadAt(make([]byte, read), 0); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ pos, size, want int }{
		{0, size, read}, {5, size, read - 5}, {5, 10, 10}, {read + 5, 10, 0}, {0, 0, 0}, {2 * size, 10, 0}, {0, size, read},
	} {
		if got := Cached(f, int64(c.pos), c.size); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}
