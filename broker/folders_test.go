package broker

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"shardstream/broker/storage/datadir"
)

// TestNewNodeWithFoldersOnOtherDisks starts a node whose folders are links to empty file systems.
func TestNewNodeWithFoldersOnOtherDisks(t *testing.T) {
	dir := t.TempDir()
	for _, folder := range []string{"journal", "raft", "shards"} {
		disk := t.TempDir()
		must(t, errors.Join(os.Mkdir(filepath.Join(disk, "lost+found"), 0o700), os.Symlink(disk, filepath.Join(dir, folder))))
	}
	closeBroker(t, open(t, dir))
}

func TestNodeStopsWithoutItsFiles(t *testing.T) {
	for _, name := range []string{".", "LOCK", "identity.json", "journal", "shards", "raft", "raft/raft.db"} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "data")
			b := open(t, dir)
			must(t, os.Rename(filepath.Join(dir, name), dir+".moved"))
			if err := <-b.Failed(); !strings.Contains(err.Error(), dir) {
				t.Errorf("the failure names no file: %v", err)
			}
			if b.Close(t.Context()) == nil {
				t.Error("the stop reports no error")
			}
		})
	}
}

func TestCopyWithLinkedFolderIsRefused(t *testing.T) {
	for _, folder := range []string{"journal", "raft", "shards"} {
		dir, copied, disk := t.TempDir(), t.TempDir(), t.TempDir()
		must(t, errors.Join(os.Symlink(disk, filepath.Join(dir, folder)), os.Symlink(disk, filepath.Join(copied, folder))))
		refused := func(lock func(string) (*datadir.Dir, error), want string) {
			t.Helper()
			if _, err := lock(copied); err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), dir) {
				t.Fatalf("%s: got %v, want %q and the owner", folder, err, want)
			}
		}
		b := open(t, dir)
		refused(datadir.Lock, "is in use")
		refused(datadir.LockStopped, "is in use")
		closeBroker(t, b)
		refused(datadir.Lock, "remove the link")
		must(t, os.Rename(dir, dir+".moved"))
		closeBroker(t, open(t, dir+".moved"))
		must(t, errors.Join(os.Remove(filepath.Join(dir+".moved", folder)), datadir.CheckOwner(copied)))
	}
}
