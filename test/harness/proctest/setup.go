package proctest

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// Setup runs deploy/setup.sh in dir, and returns the directory with the secrets. The calling
// package must be directly below test/.
func Setup(t *testing.T, program, dir string, hosts ...string) string {
	t.Helper()
	script, err := filepath.Abs("../../deploy/setup.sh")
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), script, hosts...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "PATH="+filepath.Dir(program)+":"+os.Getenv("PATH"))
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("setup.sh: %v: %s", err, out)
	}
	return filepath.Join(dir, "certs")
}
