package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func TestSecondProcessIsRefused(t *testing.T) {
	dir := t.TempDir()
	locked, err := Lock(dir)
	must(t, err)
	if _, err := Lock(dir); err == nil || !strings.Contains(err.Error(), "in use by another shardstream") {
		t.Fatal(err)
	}
	must(t, locked.Close())
	locked, err = Lock(dir)
	must(t, err)
	locked.Close()
}

// TestMakeDir creates directories, accepts existing ones, and refuses files.
// test/faults/chaos/powerfs checks that the directories survive a power loss.
func TestMakeDir(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "a", "b")
	for range 2 {
		must(t, MakeDir(dir))
	}
	file := filepath.Join(dir, "file")
	must(t, os.WriteFile(file, nil, 0o600))
	for _, name := range []string{file, filepath.Join(file, "below")} {
		if err := MakeDir(name); !errors.Is(err, syscall.ENOTDIR) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
