package deployment

import (
	"os"
	"path/filepath"
	"testing"

	"shardstream/broker/datadir"
)

func TestProcessShowsItsDataDirectory(t *testing.T) {
	dir := t.TempDir()
	locked, err := datadir.Lock(dir)
	must(t, err)
	defer locked.Close()
	want, err := os.Stat(filepath.Join(dir, dataLockName))
	must(t, err)
	process, err := inspectProcess(os.Getpid())
	must(t, err)
	if !os.SameFile(process.DataLock, want) {
		t.Errorf("got the lock %v, want the one in %s", process.DataLock, dir)
	}
}
