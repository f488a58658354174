package deploy

import (
	"io/fs"
	"os"
	"os/exec"
	"testing"
)

// TestAlertsWithPromtool runs the unit tests beside the rules.
func TestAlertsWithPromtool(t *testing.T) {
	if _, err := exec.LookPath("promtool"); err != nil && os.Getenv("CI") == "" {
		t.Skip("SKIPPED: Prometheus's promtool is not on the PATH")
	}
	files, _ := fs.Glob(os.DirFS(root), "deploy/prometheus/*_test.yaml")
	for _, name := range append(files, "deploy/prometheus/rules.yaml") {
		read(t, name) // so that Go's test cache notices changes
	}
	cmd := exec.CommandContext(t.Context(), "promtool", append([]string{"test", "rules"}, files...)...)
	cmd.Dir = root
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
