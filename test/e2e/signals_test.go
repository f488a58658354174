package e2e

import (
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"
	"testing"

	"shardstream/test/harness/proctest"
)

// startUnread starts the program with a stdout whose reader has ended.
func startUnread(t *testing.T, cmd *exec.Cmd) *proctest.Process {
	t.Helper()
	r, w, err := os.Pipe()
	must(t, err)
	r.Close()
	defer w.Close()
	cmd.Stdout = w
	return proctest.Start(t, cmd.Args[1], filepath.Join(t.TempDir(), "log"), cmd)
}

func TestClosedTerminalAndOutputStopInOrder(t *testing.T) {
	// If this test runs under nohup, its children must not inherit that.
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	defer signal.Stop(hangups)
	for _, s := range []syscall.Signal{syscall.SIGHUP, syscall.SIGINT} {
		dir := t.TempDir()
		ready := filepath.Join(dir, "ready.json")
		cmd := exec.Command(program, "dev", "--ephemeral", "--listen=127.0.0.1:0", "--grpc-listen=127.0.0.1:0", "--ready-file", ready)
		cmd.Env = append(os.Environ(), "TMPDIR="+dir)
		p := startUnread(t, cmd)
		proctest.Eventually(t, func() error {
			_, err := os.Stat(ready)
			return err
		})
		p.Stop(t, s)
		if left, _ := os.ReadDir(dir); len(left) > 0 {
			t.Errorf("after %v, these are left: %v", s, left)
		}
	}
}

func TestTailEndsQuietlyWithItsReader(t *testing.T) {
	t.Parallel()
	j := startJobs(t, 1)
	for _, from := range []string{"trim-horizon", "latest"} { // from latest, tail has nothing to write
		p := startUnread(t, exec.Command(program, "tail", "s", "--from", from, "--endpoint", j.endpoint))
		if p.Wait(t); p.Output() != "" {
			t.Errorf("tail has printed %q", p.Output())
		}
	}
}

func TestWorkStopsInOrderWithoutItsReader(t *testing.T) {
	t.Parallel()
	j := startJobs(t, 0)
	p := startUnread(t, exec.Command(program, "work", "q", "--json", "--endpoint", j.endpoint, "true"))
	j.awaitOutput(p, "waiting for records")
	j.awaitOutput(p, "broken pipe") // SIGPIPE would end it without a word
}
