//go:build linux

// Package chaos runs a few episodes as a test. The command test/faults/chaos/cmd/shardstream-chaos
// does long runs.
package chaos

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"shardstream/test/faults/chaos/powerfs"
	"shardstream/test/faults/chaos/run"
	"shardstream/test/harness/form"
	"shardstream/test/harness/proctest"
	"shardstream/test/harness/verdict"
)

// short lists the nemeses that TestShort runs. The last one combines faults.
var short = []string{"clock-restart-all", "isolate-from-brokers", "power-slow", "rot", "reshard-kill", "lag-then-kill", "everything"}

// withLedgers lists those that also have a queue, leases and mappings, and aim at their leaders. A drain takes up to 20 s.
var withLedgers = []string{"isolate-from-brokers", "everything"}

// TestShort runs one episode for each nemesis in short. Only the long form runs more than the last one.
// It prints its random seed. SHARDSTREAM_SEED repeats a run, and
// SHARDSTREAM_KEEP names a directory for the logs and data of failed episodes. The seed chooses the
// brokers' --acknowledge, unless SHARDSTREAM_ACKNOWLEDGE is set.
func TestShort(t *testing.T) {
	// Beside other suites, brokers stall for lack of CPU time, and their leaders rightly keep them out of the in-sync sets for minutes.
	form.Alone(t, "test", "chaos")
	if os.Getuid() != 0 {
		t.Skip("needs root for network namespaces and mounts")
	}
	if _, err := os.Stat("/dev/net/tun"); err != nil {
		t.Skip(err)
	}
	if err := powerfs.Available(); err != nil {
		t.Skip(err)
	}
	seed := rand.Uint64N(1_000_000)
	if s := os.Getenv("SHARDSTREAM_SEED"); s != "" {
		var err error
		if seed, err = strconv.ParseUint(s, 10, 64); err != nil {
			t.Fatalf("SHARDSTREAM_SEED=%q", s)
		}
	}
	dir := t.TempDir()
	overlay, err := run.SetClocks.Overlay("../../..", dir)
	if err != nil {
		t.Fatal(err)
	}
	cfg := run.Config{
		Dir: dir, Brokers: 3, Shards: 3, Writers: 3, Length: 6500 * time.Millisecond, Aim: true, Rules: verdict.RulesFor(t, "../../.."),
		Acknowledge: os.Getenv("SHARDSTREAM_ACKNOWLEDGE"), Leaders: os.Getenv("SHARDSTREAM_LEADERS"),
		Program: proctest.Build(t), PowerFS: build(t, dir, "shardstream/test/faults/chaos/powerfs/cmd/powerfs"),
	}
	nemeses := make(map[string]run.Nemesis)
	for _, n := range run.Nemeses() {
		nemeses[n.Name] = n
	}
	t.Logf("SHARDSTREAM_SEED=%d", seed)
	for i, name := range short {
		if !form.Long() && i < len(short)-1 {
			continue
		}
		t.Run(name, func(t *testing.T) {
			if nemeses[name].Needs == run.Clocks {
				cfg.Clocks = build(t, t.TempDir(), "shardstream/cmd/shardstream", "-overlay", overlay)
			}
			cfg.Queues = slices.Contains(withLedgers, name)
			cfg.Leases, cfg.Mappings = cfg.Queues, cfg.Queues
			r, err := run.Episode(t.Context(), cfg, nemeses[name], seed+uint64(i))
			if err != nil {
				t.Fatal(err)
			}
			t.Logf("seed %d, %s, TLS %s: %d faults, %d records put, %d of unknown outcome, longest time without writes %s, with a majority %s; load %q",
				r.Seed, r.Settings, r.TLS, r.Strikes, r.Put, r.Unknown, r.LongestGap.Round(time.Millisecond), r.LongestStall, r.Load)
			if r.Queue != nil {
				t.Logf("queue: %+v; leases: %+v; mappings: %+v", *r.Queue, r.Leases, r.Mappings)
			}
			if r.OK() {
				return
			}
			for _, e := range r.Events {
				t.Logf("%7.2fs %s: %s", e.At.Seconds(), e.What, e.Whom)
			}
			for _, text := range append(r.Problems, r.Complaints...) {
				t.Error(text)
			}
			for _, v := range r.Violations {
				t.Errorf("%s: %s", v.Check, v.Text)
			}
			if keep := os.Getenv("SHARDSTREAM_KEEP"); keep != "" {
				to := filepath.Join(keep, fmt.Sprintf("chaos-%s-%d", name, r.Seed))
				t.Log("logs and data are in", to, os.CopyFS(to, os.DirFS(r.Dir)))
			}
		})
	}
}

func build(t *testing.T, dir, pkg string, flags ...string) string {
	t.Helper()
	to := filepath.Join(dir, filepath.Base(pkg))
	if out, err := exec.CommandContext(t.Context(), "go", slices.Concat([]string{"build", "-o", to}, flags, []string{pkg})...).CombinedOutput(); err != nil {
		t.Fatalf("building %s: %v\n%s", pkg, err, out)
	}
	return to
}
