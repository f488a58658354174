package test

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// runMake runs make with `true` in place of Go, and without the settings of a make that runs this test.
func runMake(t *testing.T, args string) (string, error) {
	cmd := exec.CommandContext(t.Context(), "make", strings.Fields("-C .. --no-print-directory GO=true "+args)...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH")}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func TestMakeExplainsItself(t *testing.T) {
	if out, err := runMake(t, "help"); err != nil || strings.Count(out, "  make ") > 20 || !strings.Contains(out, "make test-slow") {
		t.Errorf("want at most 20 targets: %v\n%s", err, out)
	}
	for _, c := range []struct {
		args, want string
		fails      bool
	}{
		{"test ONLY=help", "ONLY=race", false},
		{"bench ONLY=dev,queue", "ONLY=queues", true},
		{"test ONLY=console NPM=", "Skipped, and why:\n  needs node and Chromium", false},
		{"test ONLY=console NPM= CI=1", "needs node and Chromium", true},
		{"test ONLY=console NPM= CI=1", "0 passed, 1 failed", true},
		{"test ONLY=race C_COMPILER= CI=1", "needs a C compiler", true},
	} {
		if out, err := runMake(t, c.args); (err != nil) != c.fails || !strings.Contains(out, c.want) {
			t.Errorf("make %s: %v, want %q in:\n%s", c.args, err, c.want, out)
		}
	}
}

func TestSummaryListsOnlyMissingTools(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), "awk", "-v", "status=0", "-f", "../tools/make/skipped.awk")
	cmd.Stdin = strings.NewReader(`{"Action":"pass","Package":"shardstream/a","Test":"TestGood"}
{"Action":"output","Package":"shardstream/a","Test":"TestLong","Output":"    a_test.go:1: make test-long runs it\n"}
{"Action":"skip","Package":"shardstream/a","Test":"TestLong"}
{"Action":"output","Package":"shardstream/a","Test":"TestShell","Output":"    a_test.go:2: needs fish\n"}
{"Action":"skip","Package":"shardstream/a","Test":"TestShell"}
{"Action":"pass","Package":"shardstream/a"}
`)
	const want = "\nSkipped, and why:\n  needs fish\n      a.TestShell\n\n1 passed, 0 failed, 2 skipped\n"
	if out, err := cmd.CombinedOutput(); err != nil || string(out) != want {
		t.Errorf("%v: got %q, want %q", err, out, want)
	}
}
