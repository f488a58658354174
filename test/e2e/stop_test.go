package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// TestSignalsEndCleanly stops the node with SIGTERM and with SIGINT, idle and under load. The exit
// status must be 0, and all acknowledged records must exist after a restart.
func TestSignalsEndCleanly(t *testing.T) {
	n := startIn(t, t.TempDir(), "--transition-delay", "0s", "--stream", "stopped:2")
	h := history.New()
	for i, signal := range []syscall.Signal{syscall.SIGTERM, syscall.SIGINT} {
		n.Stop(t, signal)
		n.restart(t)

		ctx, stop := context.WithCancel(t.Context())
		var writers sync.WaitGroup
		progress := make(chan struct{}, 1)
		for w := range 4 {
			source := rand.New(rand.NewPCG(uint64(i), uint64(w)))
			writers.Go(func() {
				write(ctx, n.endpoint, "stopped", h, signal.String()+string(rune('a'+w)), source, progress)
			})
		}
		<-progress
		n.Stop(t, signal)
		stop()
		writers.Wait()
		n.restart(t)
		h.Verify(t, client(n.endpoint), "stopped")
	}
}

// TestStartErrorsAreClear starts nodes with bad flags, ports or directories. Each node must print
// one clear line on stderr and exit with the documented status.
func TestStartErrorsAreClear(t *testing.T) {
	n := startIn(t, t.TempDir())
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer taken.Close()
	file := t.TempDir() + "/file"
	must(t, os.WriteFile(file, nil, 0o600))
	for _, c := range []struct {
		name   string
		args   []string
		status int
		want   string
	}{
		{"port in use", []string{"--ephemeral", "--listen", taken.Addr().String()}, 1, taken.Addr().String()},
		{"directory in use", []string{"--data-dir", n.dir, "--listen", "127.0.0.1:0"}, 1, n.dir},
		{"directory is a file", []string{"--data-dir", file, "--listen", "127.0.0.1:0"}, 1, file + ": a file is in the way"},
		{"invalid stream name", []string{"--ephemeral", "--listen", "127.0.0.1:0", "--stream", "no good"}, 2, "--stream"},
		{"unknown flag", []string{"--no-such-flag"}, 2, "--no-such-flag"},
	} {
		_, stderr, status := proctest.Command(program, nil, append([]string{"dev", "--grpc-listen", "127.0.0.1:0", "--log-level", "error"}, c.args...)...)
		if status != c.status || strings.Count(stderr, "\n") != 1 || !strings.Contains(stderr, c.want) {
			t.Errorf("%s: status %d, stderr %q; want status %d and one line with %q", c.name, status, stderr, c.status, c.want)
		}
	}
	if n.Err() != nil {
		t.Error("the node has ended because another one tried to use its directory")
	}
}

// TestEphemeralLeavesNothing checks that --ephemeral removes the data directory.
func TestEphemeralLeavesNothing(t *testing.T) {
	n := start(t, "--ephemeral", "--stream", "gone")
	dir := n.Banner(t, "data")
	n.AwaitReady(t, http.DefaultClient, n.endpoint+"/_shardstream/readyz")
	n.Stop(t, syscall.SIGTERM)
	if _, err := os.Stat(dir); dir == "" || !os.IsNotExist(err) {
		t.Errorf("%q still exists: %v", dir, err)
	}
}

func TestKilledEphemeralLeavesNothing(t *testing.T) {
	for command, ports := range map[string][]string{
		"dev":        freePorts,
		"playground": {"--base-port=0", "--gateway-listen=127.0.0.1:0"},
	} {
		t.Run(command, func(t *testing.T) {
			temporary, ready := filepath.Join(t.TempDir(), "a b\n"), filepath.Join(t.TempDir(), "ready")
			must(t, os.Mkdir(temporary, 0o700))
			cmd := exec.Command(program, append([]string{command, "--ephemeral", "--stream=s", "--transition-delay=0", "--ready-file", ready}, ports...)...)
			cmd.Env = append(os.Environ(), "TMPDIR="+temporary)
			p := proctest.Start(t, command, filepath.Join(t.TempDir(), "log"), cmd)
			awaitReadyFile(t, p, ready)
			p.Kill(t)
			proctest.Eventually(t, func() error {
				if left, err := os.ReadDir(temporary); err != nil || len(left) > 0 {
					return fmt.Errorf("these are left: %v, %v", left, err)
				}
				return nil
			})
		})
	}
}
