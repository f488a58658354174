package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"shardstream/test/harness/proctest"
)

func TestKeyring(t *testing.T) {
	path := filepath.Join(t.TempDir(), "keyring.yaml")
	ok := func(args ...string) string {
		t.Helper()
		status, stdout, stderr := runCLI(t, "", append([]string{"keyring"}, args...)...)
		if status != exitOK || stderr != "" {
			t.Fatalf("%q: status %d, %s", args, status, stderr)
		}
		return strings.TrimSpace(stdout)
	}
	refused := func(want string, args ...string) {
		t.Helper()
		status, _, stderr := runCLI(t, "", append([]string{"keyring"}, args...)...)
		if status != exitFailure || strings.Count(stderr, "\n") != 1 || !strings.Contains(stderr, want) {
			t.Errorf("%q: status %d, %q; want %q", args, status, stderr, want)
		}
	}
	first := ok("init", path)
	second := ok("add", path, "--alias", "orders", "--alias", "alias/clicks")
	ok("rotate", path, "alias/orders")
	ok("state", path, first, "disabled")
	ok("default", path, "alias/clicks")
	lines := strings.Split(ok("list", path), "\n")
	if len(lines) != 3 || !strings.HasPrefix(lines[1], first+"  disabled  1 ") || !strings.HasPrefix(lines[2], second+"  enabled   2 ") ||
		!strings.HasSuffix(lines[2], "  alias/aws/kinesis, alias/orders, alias/clicks") {
		t.Errorf("%s", strings.Join(lines, "\n"))
	}
	info, err := os.Stat(path)
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", info.Mode(), err)
	}
	before, err := os.ReadFile(path)
	must(t, err)
	refused("exists already", "init", path)
	refused("has no key alias/none", "rotate", path, "alias/none")
	refused("no such file", "list", path+"x")
	if after, err := os.ReadFile(path); err != nil || string(after) != string(before) {
		t.Errorf("a refused command changed the keyring: %v", err)
	}
	status, _, stderr := runCLI(t, "", "keyring", "add", path, "--alias", "orders")
	if status != exitUsage || !strings.Contains(stderr, "alias orders occurs twice") {
		t.Errorf("status %d, %q", status, stderr)
	}
}

func TestBrokenKeyringIsReported(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "keyring.yaml")
	expectCLI(t, "keyring init "+path, exitOK)
	valid, err := os.ReadFile(path)
	must(t, err)
	n := startNode(t, "--kms-keyring", path, "--http-listen", "127.0.0.1:0", "--ready-file", path+".ready")
	var addresses struct{ Admin string }
	ready, err := os.ReadFile(path + ".ready")
	must(t, errors.Join(err, json.Unmarshal(ready, &addresses)))
	for _, c := range []struct {
		text   string
		faulty int
	}{{string(valid) + "  - {oops\n", 1}, {string(valid), 0}} {
		writeFile(t, path, c.text)
		proctest.Eventually(t, func() error {
			status, stdout, _ := runCLI(t, "", "cluster", "status", "--broker", n.broker)
			if status != c.faulty || strings.Count(stdout, "the changed keyring file has failed to load") != c.faulty {
				return fmt.Errorf("status %d: %s", status, stdout)
			}
			return nil
		})
		if _, metrics := statusOf(t, addresses.Admin+"/metrics"); !strings.Contains(metrics, fmt.Sprint("\nshardstream_keyring_file_faulty ", c.faulty)) {
			t.Errorf("the metric is not %d", c.faulty)
		}
	}
}
