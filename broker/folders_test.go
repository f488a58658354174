package broker

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// TestNewNodeWithFoldersOnOtherDisks starts a node whose folders are links to empty file systems.
func TestNewNodeWithFoldersOnOtherDisks(t *testing.T) {
	dir := t.TempDir()
	for _, folder := range []string{"journal", "raft", "shards"} {
		disk := t.TempDir()
		if err := errors.Join(os.Mkdir(filepath.Join(disk, "lost+found"), 0o700), os.Symlink(disk, filepath.Join(dir, folder))); err != nil {
			t.Fatal(err)
		}
	}
	closeBroker(t, open(t, dir))
}
