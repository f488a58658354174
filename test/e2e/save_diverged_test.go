package e2e

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

func TestSaveDivergedKeepsEachRecordOnceAndAllProtection(t *testing.T) {
	t.Parallel()
	a, b := newFailoverSites(t)
	a.run("stream create orders --shards 2")
	a.put("orders", "older", 7)
	b.mirror("orders", "--from latest")
	a.put("orders", "shared", 50)
	b.awaitRecords("orders", 50)
	b.run("mirror promote orders --force --yes --accept-loss unfenced")
	for _, s := range []*failoverSite{a, b} {
		s.createLeaseTables("app-orders")
		s.tagTable("app-orders", "orders")
		s.workOnLeases("orders")
	}
	a.put("orders", "parents", 30)
	a.run("stream scale orders 1")
	a.put("orders", "child\xff", 30)
	a.run("stream protect orders")
	must(t, lacks(a.dynamo("UpdateTable", `{"TableName":"app-orders","DeletionProtectionEnabled":true}`), "200 "))
	contents := func(s *failoverSite) (all []string) {
		for _, r := range history.MustReadAll(t, s.k, "orders") {
			all = append(all, r.Value)
		}
		slices.Sort(all)
		return all
	}
	want, dir := contents(a), t.TempDir()

	const replace = "mirror create --replace --role " + proctest.SourceRole
	a.run("stream fence --all --stop-consumers")
	must(t, lacks(a.run(replace+" --all --dry-run --save-diverged "+dir), "60 records that the source never got"))
	a.fails(replace+" --all --dry-run", "is protected")
	a.fails(replace+" --all --yes --accept-loss 60,older", "is protected")
	obstacle := filepath.Join(dir, "older")
	must(t, os.WriteFile(obstacle, nil, 0o600))
	a.fails(replace+" --all --save-diverged "+dir, "nothing was replaced")
	must(t, os.Remove(obstacle))

	for _, target := range []string{" --all", " orders"} {
		a.run(replace + target + " --save-diverged " + dir)
		a.run(replace + " --all --save-diverged " + dir)
		a.fails("stream delete orders --yes", "protected")
		must(t, lacks(a.dynamo("DescribeTable", `{"TableName":"app-orders"}`), `"DeletionProtectionEnabled":true`))
		// With --keep-deleted 0, an unprotected stream would be purged now.
		proctest.Eventually(t, func() error { return lacks(a.operate("stream list --deleted"), "orders", "!caught up") })
		must(t, lacks(a.operate("stream undelete orders --undo-replace"), "lease table app-orders is back;"))
		a.operate("stream purge orders --yes") // the mirror
	}

	b.run("put orders --format export " + filepath.Join(dir, "orders.jsonl"))
	b.awaitRecords("orders", 110)
	b.run("put orders --format export " + filepath.Join(dir, "older", "orders.jsonl"))
	if got := contents(b); !slices.Equal(got, want) {
		t.Errorf("the other site has %q, want %q", got, want)
	}
}

func TestNewMirrorKeepsTheProtectedTableOfADeletedMirror(t *testing.T) {
	t.Parallel()
	a, b := newFailoverSites(t)
	a.run("stream create orders --shards 2")
	a.put("orders", "shared", 50)
	b.mirror("orders", "")
	b.awaitRecords("orders", 50)
	b.run("mirror promote orders --force --yes --accept-loss unfenced")
	for _, s := range []*failoverSite{a, b} {
		s.createLeaseTables("app-orders")
		s.tagTable("app-orders", "orders")
		s.workOnLeases("orders")
	}
	must(t, lacks(a.dynamo("UpdateTable", `{"TableName":"app-orders","DeletionProtectionEnabled":true}`), "200 "))
	a.run("stream fence --all --stop-consumers")
	const create = "mirror create --role " + proctest.SourceRole
	a.run(create + " orders --replace --save-diverged " + t.TempDir())
	hasLeases := func() error { return lacks(a.dynamo("Scan", `{"TableName":"app-orders"}`), "shardId-") }
	proctest.Eventually(t, hasLeases)
	a.run("stream delete orders --yes")

	a.fails(create+" other --source orders --leases app-orders", "is protected against deletion")
	must(t, hasLeases())
}
