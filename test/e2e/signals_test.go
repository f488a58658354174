package e2e

import (
	"fmt"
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
	if err != nil {
		t.Fatal(err)
	}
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
	p := startUnread(t, exec.Command(program, "tail", "s", "--from=trim-horizon", "--endpoint", j.endpoint))
	if p.Wait(t); p.Output() != "" {
		t.Errorf("tail has printed %q", p.Output())
	}
}

func TestCommandsNameAMissingKey(t *testing.T) {
	t.Parallel()
	j := startJobs(t, 0)
	encrypt(t, client(j.endpoint), "s", "alias/aws/kinesis")
	succeeds(t, "put", "s", "signals_test.go", "--partition-key=k", "--endpoint", j.endpoint)
	j.Stop(t, syscall.SIGTERM)
	other := filepath.Join(t.TempDir(), "keyring.yaml")
	succeeds(t, "keyring", "init", other)
	j.args = append(j.args, "--kms-keyring", other)
	j.restart(t)
	for line, waits := range map[string]bool{
		"tail s --from trim-horizon --no-follow": true, "work q --until-empty true": true,
		"put s signals_test.go": false, "search s x --give-up-after 1s": false, "queue receive q": false,
		"bench get --stream s": false, "bench put --stream s --yes -d 1s --rate 20": false,
	} {
		t.Run(line, func(t *testing.T) {
			p := proctest.Start(t, line, filepath.Join(t.TempDir(), "log"), exec.Command(program, strings.Fields(line+" --endpoint "+j.endpoint)...))
			proctest.Eventually(t, func() error {
				if !strings.Contains(p.Output(), "does not exist") {
					return fmt.Errorf("no cause in %q", p.Output())
				}
				return nil
			})
			if waits {
				p.Signal(t, syscall.SIGTERM)
			}
			if status := p.Wait(t); status != 1 {
				t.Errorf("status %d: %s", status, p.Output())
			}
		})
	}
}
