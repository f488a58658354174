package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"shardstream/test/harness/proctest"
)

func TestKilledClusterInitLeavesNoCopyOfSecrets(t *testing.T) {
	t.Parallel()
	dir, temp := t.TempDir(), t.TempDir()
	clusterInit := func(hosts ...string) *exec.Cmd {
		cmd := exec.Command(program, append([]string{"cluster", "init"}, hosts...)...)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "TMPDIR="+temp)
		return cmd
	}
	must(t, clusterInit("10.0.0.1", "10.0.0.2", "10.0.0.3").Run())

	// The startup check blocks while it reads this pipe.
	pipe := filepath.Join(dir, "roles")
	must(t, syscall.Mkfifo(pipe, 0o600))
	must(t, os.WriteFile(filepath.Join(dir, "cluster/settings.yaml"), []byte("gateway: {delivery-roles: "+pipe+"}"), 0o600))
	cmd := clusterInit()
	must(t, cmd.Start())
	var writer *os.File
	proctest.Eventually(t, func() (err error) {
		writer, err = os.OpenFile(pipe, os.O_WRONLY|syscall.O_NONBLOCK, 0)
		return err
	})
	defer writer.Close()
	if staged, _ := os.ReadDir(temp); len(staged) == 0 {
		t.Error("the startup check has no temporary directory")
	}

	must(t, cmd.Process.Kill())
	_ = cmd.Wait()
	proctest.Eventually(t, func() error {
		if left, _ := os.ReadDir(temp); len(left) > 0 {
			return fmt.Errorf("%v is left", left)
		}
		return nil
	})
}
