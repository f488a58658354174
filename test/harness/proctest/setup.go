package proctest

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// Setup runs deploy/setup.sh in dir, and returns the directory with the secrets.
func Setup(t *testing.T, program, dir string, hosts ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), Repository("deploy", "setup.sh"), hosts...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "PATH="+filepath.Dir(program)+":"+os.Getenv("PATH"))
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("setup.sh: %v: %s", err, out)
	}
	return filepath.Join(dir, "certs")
}
