package e2e

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// startStalled starts the program with a full pipe as its stdout and stderr.
func startStalled(t *testing.T, args ...string) *proctest.Process {
	t.Helper()
	r, w, err := os.Pipe()
	must(t, err)
	t.Cleanup(func() { r.Close() })
	defer w.Close()
	fd := int(w.Fd())
	must(t, syscall.SetNonblock(fd, true))
	for err == nil {
		_, err = syscall.Write(fd, make([]byte, 512))
	}
	must(t, syscall.SetNonblock(fd, false))
	p, err := proctest.LaunchWith(func(cmd *exec.Cmd) error {
		cmd.Stdout, cmd.Stderr = w, w
		return cmd.Start()
	}, args[0], filepath.Join(t.TempDir(), "log"), exec.Command(program, args...))
	must(t, err)
	t.Cleanup(p.Close)
	return p
}

func TestStalledOutputDoesNotBlockAServer(t *testing.T) {
	t.Parallel()
	readyFile := filepath.Join(t.TempDir(), "ready.json")
	p := startStalled(t, "dev", "--data-dir", t.TempDir(), "--listen=127.0.0.1:0", "--grpc-listen=127.0.0.1:0",
		"--ready-file", readyFile, "--log-level=debug", "--transition-delay=0s")
	var ready struct{ Endpoint string }
	proctest.Eventually(t, func() error {
		text, err := os.ReadFile(readyFile)
		if err != nil {
			return err
		}
		return json.Unmarshal(text, &ready)
	})
	c, h := client(ready.Endpoint), history.New()
	proctest.CreateStream(t, c, "s", 2)
	if !putOnce(t.Context(), c, "s", h, batchOf("s", 0, 10, 100)) {
		t.Error("the put failed")
	}
	h.Verify(t, c, "s")
	p.Stop(t, syscall.SIGTERM)
}

func TestStalledOutputDoesNotKeepAFailedServerAlive(t *testing.T) {
	t.Parallel()
	if status := startStalled(t, "broker", "--no-such-flag").Wait(t); status != 2 {
		t.Errorf("got status %d, want 2", status)
	}
}
