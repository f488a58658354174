package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestPreviousReleaseCommandsWork sends each kind of body that the previous release's commands send to the HTTP API,
// which refuses the fields that it does not know.
func TestPreviousReleaseCommandsWork(t *testing.T) {
	before := os.Getenv("SHARDSTREAM_BEFORE")
	if before == "" {
		t.Skip("run `make test ONLY=upgrade`, or set SHARDSTREAM_BEFORE to the full path of the previous release's binary")
	}
	t.Parallel()
	primary, secondary := newFailoverSites(t)
	primary.Cluster.Program, secondary.Cluster.Program = before, before // the servers already run

	primary.run("stream create orders --shards 1")
	primary.put("orders", "first", 10)
	mapping := strings.TrimSpace(primary.run("mapping create charge orders --paused --from trim-horizon"))
	for _, line := range []string{
		"search orders first --from 1h --shard 0 --count 1",
		"search orders --regexp absent --invert --count-by a",
		"consumers rewind " + mapping + " --to latest --yes",
		"consumers rewind " + mapping + " --to 1h --yes",
		"mapping delete " + mapping + " --yes",
		"stream compression orders small",
		"stream protect orders", "stream unprotect orders",
		"stream retention orders --max-size 1GiB --yes",
		"stream trim orders --before 1h --yes",
		"fault throttle orders --rate 0.1", "fault clear",
	} {
		primary.run(line)
	}
	_, err := primary.Run(t.Context(), "support-bundle", "--broker", primary.GRPC, "--gateway", primary.Endpoint(),
		"--duration", "100ms", "--output", filepath.Join(t.TempDir(), "bundle.tar.gz"))
	must(t, err)

	secondary.mirror("--all", "--with-settings --rate 1MiB")
	secondary.run("mirror update orders --poll 300ms --rate 2MiB --covers-role --follow-protection")
	secondary.catchUp("orders")
	secondary.run("mirror promote --all --dry-run")
	primary.run("stream fence --all --stop-consumers")
	secondary.run("mirror promote orders --yes")
	primary.mirror("orders", "--replace --yes --save-diverged "+filepath.Join(t.TempDir(), "diverged"))
	primary.catchUp("orders")
}
