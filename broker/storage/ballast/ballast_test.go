package ballast

import (
	"context"
	"log/slog"
	"os"
	"testing"

	"shardstream/broker/storage/recordlog/vfs"
)

const testSize = 64 << 10

// sparseFile allocates as ZFS does.
type sparseFile struct{ vfs.File }

func (f sparseFile) Allocate(size int64) error { return f.Truncate(size) }

func expectFull(t *testing.T, f File) {
	t.Helper()
	if f.size() != testSize || f.isSparse() {
		t.Errorf("the ballast has %d bytes; sparse: %t", f.size(), f.isSparse())
	}
}

func TestBallastOccupiesBlocksIfAllocationReservesNone_I30(t *testing.T) {
	f := In(t.TempDir())
	file, err := vfs.Disk{}.Open(string(f), vfs.Create)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if err := f.grow(sparseFile{file}, 0, testSize); err != nil {
		t.Fatal(err)
	}
	expectFull(t, f)
}

func TestStartReplacesASparseBallast_I30(t *testing.T) {
	dir := t.TempDir()
	f := In(dir)
	if err := os.WriteFile(string(f), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(string(f), testSize); err != nil || !f.isSparse() {
		t.Fatalf("cannot make a sparse file: %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // Keep fills the files once
	Keep(ctx, dir, 4*testSize, slog.Default())
	expectFull(t, f)
}
