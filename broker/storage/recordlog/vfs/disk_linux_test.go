//go:build !portable

package vfs

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestFreeSpaceCountsFragments(t *testing.T) {
	if got := available(&unix.Statfs_t{Bavail: 10, Bsize: 1 << 20, Frsize: 4096}); got != 40960 {
		t.Errorf("%d bytes are free, want 40960", got)
	}
}
