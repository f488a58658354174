package e2e

import (
	"errors"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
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

// undoNohup lets the test's children get SIGHUP, even if the test runs under nohup.
func undoNohup(t *testing.T) {
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	t.Cleanup(func() { signal.Stop(hangups) })
}

func TestClosedTerminalAndOutputStopInOrder(t *testing.T) {
	undoNohup(t)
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

func TestChaosEndsItsFaultsWhenItsTerminalAndOutputClose(t *testing.T) {
	undoNohup(t)
	j := startJobs(t, 0)
	p := startUnread(t, exec.Command(program, "fault", "chaos", "s", "--seed=7", "--for=1h", "--endpoint", j.endpoint))
	proctest.Eventually(t, func() error {
		must(t, p.Err())
		if !strings.Contains(succeeds(t, "fault", "list", "--endpoint", j.endpoint), "CALLS") {
			return errors.New("no fault has begun")
		}
		return nil
	})
	p.Signal(t, syscall.SIGHUP)
	if p.Wait(t) != 1 {
		t.Error(p.Err())
	}
	j.expect(0, "no fault is active", "fault list")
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
