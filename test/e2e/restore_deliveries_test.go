package e2e

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"shardstream/test/harness/proctest"
)

func TestRestoredClusterWaitsForItsOperator(t *testing.T) {
	t.Parallel()
	var calls, pausedCalls atomic.Int32
	function := func(calls *atomic.Int32) string {
		s := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { calls.Add(1) }))
		t.Cleanup(s.Close)
		return s.URL
	}
	store, backup, restored := t.TempDir(), t.TempDir(), t.TempDir()
	flags := []string{
		"--transition-delay", "0", "--delivery-endpoint", "file://" + store,
		"--function", "charge=" + function(&calls), "--function", "paused=" + function(&pausedCalls),
	}
	n := startIn(t, t.TempDir(), append(flags, "--stream", "orders:1")...)
	use := func(args ...string) string { return succeeds(t, append(args, "--endpoint", n.endpoint)...) }
	status := func() (out string, exit int) {
		out, _, exit = proctest.Command(program, nil, "cluster", "status", "--consumers", "--broker", n.operator)
		return out, exit
	}
	objects := func() int {
		found, _ := filepath.Glob(filepath.Join(store, "lake", "part*"))
		return len(found)
	}
	use("channel", "create", "raw", "--stream", "orders", "--bucket", "lake", "--key-template", "part", "--freshness", "1s")
	use("mapping", "create", "charge", "orders", "--from", "trim-horizon")
	use("mapping", "create", "paused", "orders", "--from", "trim-horizon")
	use("mapping", "pause", "paused")
	succeeds(t, "backup", backup, "--broker", n.operator)
	n.Stop(t, syscall.SIGTERM)

	const advice = "shardstream cluster resume-deliveries"
	must(t, lacks(succeeds(t, "restore", backup, "--data-dir", restored), advice))
	n = startIn(t, restored, flags...)
	if _, stderr, exit := proctest.Command(program, strings.NewReader("{}\n"), "put", "orders", "--endpoint", n.endpoint); exit != 0 {
		t.Fatal(stderr)
	}
	n.Kill(t)
	n.restart(t)
	proctest.Eventually(t, func() error { return lacks(use("mapping", "status", "charge"), advice) })
	must(t, lacks(use("channel", "status", "raw"), advice))
	if out, exit := status(); exit != 1 || strings.Count(out, advice) != 1 {
		t.Errorf("cluster status exits with %d:\n%s", exit, out)
	}
	if _, stderr, exit := proctest.Command(program, nil, "channel", "status", "raw", "--wait", "--endpoint", n.endpoint); exit != 1 || !strings.Contains(stderr, advice) {
		t.Errorf("channel status --wait exits with %d: %s", exit, stderr)
	}
	// A gateway works on a new channel at once, so it has also had the time to work on the others.
	use("channel", "create", "new", "--stream", "orders", "--bucket", "other")
	if calls.Load() > 0 || objects() > 0 {
		t.Fatalf("the restored cluster has made %d calls and %d objects", calls.Load(), objects())
	}

	succeeds(t, "cluster", "resume-deliveries", "--yes", "--broker", n.operator)
	n.Kill(t)
	n.restart(t)
	proctest.Eventually(t, func() error {
		if out, exit := status(); exit != 0 || calls.Load() == 0 || objects() == 0 {
			return errors.New("deliveries have not resumed:\n" + out)
		}
		return nil
	})
	must(t, lacks(use("mapping", "status", "paused"), "Disabled"))
	if pausedCalls.Load() > 0 {
		t.Error("the paused mapping has delivered")
	}
}
