package e2e

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"shardstream/test/harness/proctest"
)

// A copy of a node's directory runs beside the node. Both have the same cluster id, and plan the same keys.
func TestChannelBesideCopyOfItsNode(t *testing.T) {
	t.Parallel()
	store, copied := t.TempDir(), t.TempDir()
	flags := []string{"--transition-delay", "0", "--delivery-endpoint", "file://" + store}
	run := func(n *node, stdin string, args ...string) string {
		t.Helper()
		stdout, stderr, status := proctest.Command(program, strings.NewReader(stdin), append(args, "--endpoint", n.endpoint)...)
		if status != 0 {
			t.Fatalf("%v: %s", args, stderr)
		}
		return stdout
	}
	deliver := func(n *node, record string, warns bool) {
		t.Helper()
		run(n, record+"\n", "put", "s")
		if record < "4" { // the first round of each node waits for the freshness
			run(n, "", "channel", "update", "raw", "--freshness", "1s")
		}
		if out := run(n, "", "channel", "status", "raw", "--wait"); strings.Contains(out, "--no-deliver") != warns {
			t.Errorf("after record %s:\n%s", record, out)
		}
	}
	original := startIn(t, t.TempDir(), append(flags, "--stream", "s:1")...)
	run(original, "", "channel", "create", "raw", "--stream", "s", "--bucket", "lake", "--key-template", "part", "--freshness", "1h")
	run(original, "1\n", "put", "s")
	original.Stop(t, syscall.SIGTERM)
	must(t, os.CopyFS(copied, os.DirFS(original.dir)))
	original.restart(t)
	deliver(original, "2", false)
	twin := startIn(t, copied, flags...)
	deliver(twin, "3", true)
	deliver(original, "4", true)
	const advice = "channel update raw --clear-warning"
	advised := func() bool {
		return strings.Contains(succeeds(t, "cluster", "status", "--broker", original.operator), advice)
	}
	before := advised()
	run(original, "", strings.Fields(advice)...)
	if after := advised(); !before || after {
		t.Errorf("cluster status advises %q before the command: %v, and after it: %v", advice, before, after)
	}
	deliver(original, "5", false)

	var got []string
	objects, _ := filepath.Glob(filepath.Join(store, "lake", "part*"))
	for _, path := range objects {
		content, _ := os.ReadFile(path)
		got = append(got, strings.Fields(string(content))...)
	}
	if slices.Sort(got); !slices.Equal(got, []string{"1", "1", "2", "3", "4", "5"}) {
		t.Errorf("the bucket has %v", got)
	}
}
