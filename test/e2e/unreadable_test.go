package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// TestMissingShardsFolder_I27 follows the advice of a node that does not start. The status must show the
// damage, and the shard must return without a command when its files do.
func TestMissingShardsFolder_I27(t *testing.T) {
	t.Parallel()
	n, h := filled(t, 60, 50, 10_000, "--journal-budget", "8MiB", "--tail-cache", "1MiB")
	n.Stop(t, syscall.SIGTERM)
	segment, away := largest(t, n, "shards", ""), filepath.Join(t.TempDir(), "away")
	folder := filepath.Dir(filepath.Dir(segment))
	must(t, os.Rename(folder, away))
	if out := succeeds(t, "log", "give-up", n.dir, "--yes"); !strings.Contains(out, "1 damaged range") {
		t.Errorf("log give-up: %s", out)
	}
	n.restart(t)
	awaitStatus := func(corrupt bool) {
		proctest.Eventually(t, func() error {
			out, stderr, status := proctest.Command(program, nil, "cluster", "status", "--broker", n.operator)
			if (status != 0) != corrupt || strings.Contains(out, "stored records") != corrupt {
				return fmt.Errorf("cluster status: %d: %s%s", status, out, stderr)
			}
			return nil
		})
	}
	awaitStatus(true)
	must(t, os.CopyFS(folder, os.DirFS(away)))
	awaitStatus(false)
	onlyLost(t, h, history.MustReadAll(t, client(n.endpoint), "flipped"), 0)
}

// TestVerifyEmptyJournal_I27 checks a node whose records were all in a journal that is not mounted.
func TestVerifyEmptyJournal_I27(t *testing.T) {
	n, _ := filled(t, 1, 1, 100)
	n.Stop(t, syscall.SIGTERM)
	journal := filepath.Join(n.dir, "journal")
	must(t, errors.Join(os.RemoveAll(journal), os.Mkdir(journal, 0o700)))
	if out, stderr, status := proctest.Command(program, nil, "log", "verify", n.dir); status != 1 || !strings.Contains(out, "mounts") {
		t.Errorf("log verify: %d: %s%s", status, out, stderr)
	}
}
