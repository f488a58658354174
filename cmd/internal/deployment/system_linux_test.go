package deployment

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"shardstream/broker/storage/datadir"
)

func TestProcessShowsItsDataDirectory(t *testing.T) {
	dir := t.TempDir()
	locked, err := datadir.Lock(dir)
	must(t, err)
	defer locked.Close()
	want := statDataLock(filepath.Join(dir, dataLockName))
	process, err := inspectProcess(os.Getpid())
	must(t, err)
	if !want.isSameFile(process.DataLock) {
		t.Errorf("got the lock %v, want the one in %s", process.DataLock, dir)
	}
}

func TestProcessShowsTheCommandOfItsServer(t *testing.T) {
	dir := t.TempDir()
	must(t, os.Symlink("/bin/sh", filepath.Join(dir, "shardstream")))
	const script = `SHARDSTREAM_KMS_REGION=eu-west-1 exec ./shardstream -c 'echo; read -r _; true' gateway --kms-endpoint aws`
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

func TestWrapperIsNoServer(t *testing.T) {
	process, err := inspectProcess(startWrapper(t, exec.Command("sh", "-c", "echo; read -r _; true", "shardstream", "gateway")))
	must(t, err)
	if process.Server != nil {
		t.Errorf("found the server %+v", process.Server)
	}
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
