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
	wrapper := exec.Command("sh", "-c", `cp /bin/sh server; mkdir own; exec 3>own/LOCK; (./server -c 'exec 3>LOCK; echo; read -r _'; true); true`)
	wrapper.Dir = dir
	pid := startWrapper(t, wrapper)
	must(t, os.Remove(filepath.Join(dir, "server")))

	write(t, filepath.Join(dir, "identity.json"), "{}")
	want := statDataLock(filepath.Join(dir, dataLockName), dir)
	process, err := inspectProcess(pid)
	must(t, err)
	if !want.isSameFile(process.DataLock) || !process.BinaryReplaced {
		t.Errorf("got %+v, want the server's lock and a replaced binary", process)
	}
}

func TestProcessShowsTheCommandOfItsServer(t *testing.T) {
	dir := t.TempDir()
	must(t, os.Symlink("/bin/sh", filepath.Join(dir, "shardstream")))
	const script = `SHARDSTREAM_KMS_REGION=eu-west-1 ./shardstream -c 'echo; read -r _' gateway --kms-endpoint aws; true`
	wrapper := exec.Command("sh", "-c", script, "gateway")
	wrapper.Dir = dir
	process, err := inspectProcess(startWrapper(t, wrapper))
	must(t, err)
	server := process.Server
	if server == nil {
		t.Fatal("found no server")
	}
	endpoint, _ := server.override("kms-endpoint")
	region, _ := server.override("kms-region")
	expect(t, []string{endpoint, region, server.WorkingDir}, "aws", "eu-west-1", dir)
}

// startWrapper returns the process id after the first output. The wrapper must exit when its input closes.
func startWrapper(t *testing.T, wrapper *exec.Cmd) int {
	input, err := wrapper.StdinPipe()
	must(t, err)
	output, err := wrapper.StdoutPipe()
	must(t, err)
	must(t, wrapper.Start())
	t.Cleanup(func() {
		must(t, input.Close())
		must(t, wrapper.Wait())
	})
	_, err = output.Read(make([]byte, 1))
	must(t, err)
	return wrapper.Process.Pid
}
