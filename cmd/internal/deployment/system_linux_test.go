package deployment

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"shardstream/broker/datadir"
)

func TestProcessShowsItsDataDirectory(t *testing.T) {
	dir := t.TempDir()
	locked, err := datadir.Lock(dir)
	must(t, err)
	defer locked.Close()
	write(t, filepath.Join(dir, "identity.json"), "{}")
	want := statDataLock(filepath.Join(dir, dataLockName), dir)
	process, err := inspectProcess(os.Getpid())
	must(t, err)
	if !want.isSameFile(process.DataLock) {
		t.Errorf("got the lock %v, want the one in %s", process.DataLock, dir)
	}
}

func TestProcessIncludesTheServerBelowAWrapper(t *testing.T) {
	dir := t.TempDir()
	wrapper := exec.CommandContext(t.Context(), "sh", "-c", `cp /bin/sh server; mkdir own; exec 3>own/LOCK; (./server -c 'exec 3>LOCK; echo; read -r _'; true); true`)
	wrapper.Dir = dir
	input, err := wrapper.StdinPipe()
	must(t, err)
	output, err := wrapper.StdoutPipe()
	must(t, err)
	must(t, wrapper.Start())
	defer func() {
		must(t, input.Close())
		must(t, wrapper.Wait())
	}()
	_, err = output.Read(make([]byte, 1))
	must(t, err)
	must(t, os.Remove(filepath.Join(dir, "server")))

	write(t, filepath.Join(dir, "identity.json"), "{}")
	want := statDataLock(filepath.Join(dir, dataLockName), dir)
	process, err := inspectProcess(wrapper.Process.Pid)
	must(t, err)
	if !want.isSameFile(process.DataLock) || !process.BinaryReplaced {
		t.Errorf("got %+v, want the server's lock and a replaced binary", process)
	}
}
