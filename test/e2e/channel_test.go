package e2e

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"shardstream/test/harness/proctest"
)

func TestChannelCommands(t *testing.T) {
	t.Parallel()
	n := startIn(t, t.TempDir(), "--transition-delay", "0", "--stream", "s:1")
	run := func(stdin string, wantStatus int, want string, args ...string) {
		t.Helper()
		stdout, stderr, status := proctest.Command(program, strings.NewReader(stdin), slices.Concat(args, []string{"--endpoint", n.endpoint})...)
		if got := strings.Join(strings.Fields(stdout+stderr), " "); status != wantStatus || !strings.Contains(got, want) {
			t.Fatalf("%v: status %d, want %q in:\n%s%s", args, status, want, stdout, stderr)
		}
	}
	create := func(name string, flags ...string) []string {
		return slices.Concat([]string{"channel", "create", name, "--stream", "s", "--bucket", name, "--key-template", "part"}, flags)
	}
	run("1\nno JSON\n", 0, "", "put", "s")
	run("", 0, ":channel/", create("all", "--from", "trim-horizon", "--freshness", "1s")...)
	run("", 0, ":channel/", create("new", "--freshness", "1h")...)
	run("", 1, "has failed: the store does not encrypt", create("failed", "--kms-key", "k")...)
	run("2\n", 0, "", "put", "s")

	run("", 1, "lacks 1 record: 1 dead letter", "channel", "status", "all", "--wait")
	run("", 0, "delivered 2 records", "channel", "status", "all", "--wait", "--accept-loss", "1")
	run("", 0, "all ACTIVE s s3://all 2 1 0 0s has made 1 dead letter", "channel", "list")
	run("", 0, "new ACTIVE s s3://new 0 0 1", "channel", "list")
	run("", 0, "waiting 1 record in 1 shard", "channel", "status", "new")
	run("", 1, "its freshness is 1h", "channel", "status", "new", "--wait", "--timeout", "1ms")
	run("", 0, "updated", "channel", "update", "new", "--freshness", "1s")
	run("", 0, `"records": 1, "bytesIn"`, "channel", "status", "new", "--wait", "--json")
	objects, _ := filepath.Glob(filepath.Join(n.dir, "buckets", "new", "part*"))
	if len(objects) != 1 {
		t.Fatalf("objects: %v", objects)
	}
	if data, err := os.ReadFile(objects[0]); string(data) != "2\n" {
		t.Errorf("the object has %q: %v", data, err)
	}

	run("", 0, "deleted", "channel", "delete", "new", "--yes")
	run("", 1, "there is no channel new", "channel", "status", "new")
	run("", 2, "--table needs --schema", create("t", "--table", "a.b")...)
}
