package powerfs

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"shardstream/test/harness/form"
	"shardstream/test/harness/testkit"
)

// roleVar makes the test binary act as a helper program. The tests serve a mount and map its files
// in separate processes; see the package comment.
const roleVar = "SHARDSTREAM_POWERFS_ROLE"

func TestMain(m *testing.M) {
	switch os.Getenv(roleVar) {
	case "bbolt":
		os.Exit(commitForEver(os.Args[1]))
	case "powerfs":
		os.Exit(Run(os.Args[1:]))
	}
	form.SlowSuite()
	form.Parallel(4)
	os.Exit(m.Run())
}

// mounted starts a mount in another process.
func mounted(t testing.TB) *Process {
	t.Helper()
	dir := t.TempDir()
	mountPoint, backing := filepath.Join(dir, "mount"), filepath.Join(dir, "platter")
	must(t, os.Mkdir(mountPoint, 0o755), os.Mkdir(backing, 0o755))
	return startOn(t, mountPoint, backing)
}

func startOn(t testing.TB, mountPoint, backing string) *Process {
	t.Helper()
	self, err := os.Executable()
	must(t, err)
	t.Setenv(roleVar, "powerfs")
	t.Setenv("GORACE", "halt_on_error=1") // so that a race in the other process fails the test
	p, err := Start(self, mountPoint, backing)
	if errors.Is(err, ErrUnavailable) {
		t.Skipf("SKIPPED: %v", err)
	}
	must(t, err)
	t.Cleanup(func() { must(t, p.Close()) })
	return p
}

var must = testkit.Must

func syncDir(t testing.TB, dir string) {
	t.Helper()
	must(t, syncPath(dir))
}

func syncPath(name string) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// crash cuts the power and restores it.
func crash(t testing.TB, p *Process, loss Loss) {
	t.Helper()
	must(t, p.PowerLoss(loss), p.PowerOn())
}
