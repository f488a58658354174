package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/test/harness/form"
	"shardstream/test/harness/proctest"
)

const replaceAndSave = "mirror create --all --poll 200ms --replace --role " + proctest.SourceRole + " --save-diverged "

// stderrOf requires a command to succeed, and returns its stderr.
func (s *mirrorSite) stderrOf(line string) string {
	s.t.Helper()
	outcome, err := s.Exec(s.t.Context(), append(strings.Fields(line), "--endpoint", s.Endpoint())...)
	must(s.t, err)
	return outcome.Stderr
}

func expectExported(t *testing.T, dir string, want int) {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(dir, "orders.jsonl"))
	if got := strings.Count(string(content), "\n"); err != nil || got != want {
		t.Errorf("the export has %d records, want %d: %v", got, want, err)
	}
}

// TestReplacementStopsAtTheSitePromotedLast abandons a failover, first from the original stream and then from a promoted one.
func TestReplacementStopsAtTheSitePromotedLast(t *testing.T) {
	t.Parallel()
	a, b := newFailoverSites(t)
	const promote = "mirror promote orders --force --yes --accept-loss unfenced"
	abandon := func(primary, secondary *failoverSite, records int) {
		secondary.awaitRecords("orders", records)
		secondary.run(promote)
		secondary.put("orders", "stray", 5)
		primary.put("orders", "later", 10)
		secondary.run("stream fence orders")
		dir := t.TempDir()
		warning := []string{"orders: this site was promoted later", "removes 5 records", "stream unfence orders"}
		secondary.fails(replaceAndSave+dir+" --dry-run", warning...)
		secondary.fails(replaceAndSave+dir+" --yes", warning...)
		secondary.fails(replaceOrders, warning...)
		newCaller(t, secondary.Endpoint()).expect("POST streams/orders/mirror",
			`{"role":"`+proctest.SourceRole+`","replace":true,"discard":5}`, `"name":"failover"`)
		secondary.awaitRecords("orders", records+5)

		must(t, lacks(secondary.stderrOf(replaceAndSave+dir+" --accept-loss failover --yes"), warning...))
		must(t, lacks(secondary.stderrOf(replaceAndSave+dir), "earlier runs", "!no records to save", "!promoted"))
		expectExported(t, dir, 5)
		secondary.awaitRecords("orders", records+10)
	}
	a.run("stream create orders --shards 2")
	a.put("orders", "early", 10)
	b.mirror("orders")
	abandon(a, b, 10)

	b.run(promote)
	b.put("orders", "outage", 10)
	b.run("stream scale orders 1")
	a.run("stream fence orders")
	a.run(replaceAndSave + t.TempDir())
	a.catchUp("orders")
	abandon(b, a, 30)
}

func TestReplacementRefusesAnUnrelatedSource(t *testing.T) {
	t.Parallel()
	a, b := newFailoverSites(t)
	a.run("stream create orders --shards 1")
	a.put("orders", "early", 10)
	b.mirror("orders")
	b.awaitRecords("orders", 10)
	b.run("mirror promote orders --force --yes --accept-loss unfenced")
	b.run("stream fence orders")
	proctest.Eventually(t, func() error { // until the creation times differ
		a.run("stream delete orders --yes")
		a.run("stream create orders --shards 1")
		return lacks(fmt.Sprint(b.try(replaceOrders+" --dry-run")), "only has the same name")
	})
	b.fails(replaceOrders, "removes 10 records")
}

// TestUndoStopsAndKeepsWhatItHides_M10 uses an encrypted stream with a policy. The sites run with --keep-deleted 0.
func TestUndoStopsAndKeepsWhatItHides_M10(t *testing.T) {
	t.Parallel()
	keyring := filepath.Join(t.TempDir(), "keyring.yaml")
	succeeds(t, "keyring", "init", keyring)
	a, b := newFailoverSites(t, "--kms-keyring", keyring)
	a.run("stream create orders --shards 2")
	a.run("stream encryption orders on")
	a.run("stream protect orders") // or the cluster would purge it once the mirror has caught up
	const arn = "arn:aws:kinesis:us-east-1:000000000000:stream/orders"
	const policy = `{"Statement":[{"Effect":"Deny","Principal":{"AWS":"111122223333"},"Action":"kinesis:GetRecords","Resource":"` + arn + `"}]}`
	_, err := a.k.PutResourcePolicy(t.Context(), &kinesis.PutResourcePolicyInput{ResourceARN: new(arn), Policy: new(policy)})
	must(t, err)
	a.put("orders", "early", 10)
	b.mirror("orders")
	b.awaitRecords("orders", 10)
	b.run("mirror promote orders --force --yes --accept-loss unfenced")
	a.put("orders", "diverged", 3)
	a.run("stream fence orders")

	const undo = "stream undelete orders --undo-replace"
	broker := " --broker " + a.GRPC
	a.run(replaceAndSave + t.TempDir())
	a.awaitRecords("orders", 10)
	must(t, lacks(a.stderrOf(undo+broker), "!warning"))
	must(t, lacks(a.operate("stream purge orders --yes"), "is purged"))

	b.put("orders", "outage", 12)
	b.run("stream scale orders 1")
	b.put("orders", "child", 8)
	a.run(replaceAndSave + t.TempDir())
	a.catchUp("orders")
	b.Kill(t)
	must(t, lacks(a.operate(undo+" --yes"), "hides 20 records", "brings back 3 records", "mirror promote orders --force", "exit status 1"))
	must(t, lacks(a.operate(undo+" --accept-loss hidden"), "add --yes", "exit status 1"))
	a.awaitRecords("orders", 30)
	stderr := a.stderrOf(undo + " --yes --accept-loss hidden" + broker)
	must(t, lacks(a.operate("stream purge --all --yes"), "20 records that the current stream lacks", "--accept-loss uncopied", "exit status 1"))
	a.awaitRecords("orders", 13)
	must(t, lacks(a.operate(undo), "already undone", "!delete that stream"))

	recovery := regexp.MustCompile(`stream undelete --id \d+ --as orders-mirror`).FindString(stderr)
	must(t, lacks(a.stderrOf(recovery+broker), "denies all access"))
	locked, err := a.k.GetResourcePolicy(t.Context(), &kinesis.GetResourcePolicyInput{ResourceARN: new(arn + "-mirror")})
	must(t, err)
	must(t, lacks(*locked.Policy, `"Effect":"Deny","Principal":"*","Resource":"*"`))
	_, err = a.k.DeleteResourcePolicy(t.Context(), &kinesis.DeleteResourcePolicyInput{ResourceARN: new(arn + "-mirror")})
	must(t, err)
	a.run("mirror promote orders-mirror --force --yes --accept-loss unfenced")
	a.run("stream encryption orders-mirror on") // retires the key of the old name
	a.put("orders-mirror", "renamed", 1)
	a.Kill(t) // the gateway has cached the unwrapped keys
	a.StartAndWait(t)
	a.awaitRecords("orders-mirror", 31)
	a.awaitRecords("orders", 13)
}

func TestGivingUpOlderRecordsSavesOnlyTheDivergedRecords(t *testing.T) {
	t.Parallel()
	a, b := newFailoverSites(t)
	a.run("stream create orders --shards 1")
	a.put("orders", "older", 7)
	b.mirror("orders", "--from latest")
	a.put("orders", "shared", 10)
	b.awaitRecords("orders", 10)
	b.run("mirror promote orders --force --yes --accept-loss unfenced")
	a.put("orders", "diverged", 5)
	a.run("stream fence orders")

	dir := t.TempDir()
	must(t, os.Symlink("missing", filepath.Join(dir, "older"))) // no file can be created there
	a.fails(replaceAndSave+dir, "saving 7 older records (about ", "nothing was replaced", "add --accept-loss older")
	expectExported(t, dir, 5)
	must(t, lacks(a.stderrOf(replaceAndSave+dir+" --accept-loss older --yes"), "discards 7 records from before the source's oldest one"))
	expectExported(t, dir, 5)
	a.awaitRecords("orders", 10)
}

// TestUndoAtTheSourceBreaksItsMirror_M7 also follows the advice that `mirror create` gives for the broken mirror.
func TestUndoAtTheSourceBreaksItsMirror_M7(t *testing.T) {
	form.LongOnly(t) // a mirror takes several seconds to confirm a divergence
	t.Parallel()
	a, b := newFailoverSites(t)
	const promote = "mirror promote orders --force --yes --accept-loss unfenced"
	const protect = "mirror create --all --with-settings --role " + proctest.SourceRole
	a.run("stream create orders --shards 1")
	a.run("stream protect orders") // or the cluster would purge it once the mirror has caught up
	a.put("orders", "early", 10)
	b.mirror("orders")
	b.awaitRecords("orders", 10)
	b.run(promote)
	a.run("stream fence orders")
	a.run(replaceAndSave + t.TempDir())
	a.awaitRecords("orders", 10)
	b.run("stream fence orders")
	a.run(promote)
	a.put("orders", "later", 5)
	b.run(replaceAndSave + t.TempDir())
	b.awaitRecords("orders", 15)
	b.warnsOf(protect, "!broken")

	a.run("stream fence orders")
	must(t, lacks(a.operate("stream undelete orders --undo-replace --yes --accept-loss 4"), "add --accept-loss 5", "exit status 1"))
	a.stderrOf("stream undelete orders --undo-replace --yes --accept-loss 5 --broker " + a.GRPC)
	proctest.Eventually(t, func() error { return lacks(b.run("mirror list --json"), "BROKEN", "rejects the last copied") })
	warning := []string{"mirror orders is broken", "only copy", "mirror promote orders --force"}
	for _, line := range []string{protect, protect + " --replace", protect + " --dry-run", strings.Replace(protect, "--all", "orders", 1)} {
		b.warnsOf(line+" --accept-loss broken", warning...)
		b.fails(line, warning...)
	}

	a.run("stream unfence orders")
	dir := t.TempDir()
	b.run(promote)
	b.run("stream fence orders --stop-consumers")
	b.insist(protect + " --replace --save-diverged " + dir)
	expectExported(t, dir, 5)
	b.awaitRecords("orders", 10)
	b.warnsOf(protect, "!broken")
}

// The gateway can't read the settings of such a source, which must not hide the advice for the broken mirror.
func TestMirrorOfARecreatedSourceIsReportedAsBroken(t *testing.T) {
	t.Parallel()
	a, b := newFailoverSites(t)
	a.run("stream create orders --shards 1")
	b.run(mirrorAllSettings)
	b.catchUp("orders")
	a.run("stream delete orders --yes")
	nextSecond()
	a.run("stream create orders --shards 1")
	a.run("stream create refunds --shards 1")
	b.awaitOutput("mirror list", "BROKEN")

	b.fails(mirrorAllSettings, "mirror orders is broken", "mirror promote orders --force", "--accept-loss broken")
	b.warnsOf(mirrorAllSettings+" --accept-loss broken", "mirror orders is broken")
	must(t, lacks(b.run("mirror list"), "refunds"))
}

func TestReplacementDoesNotInheritALowerLimitSilently(t *testing.T) {
	t.Parallel()
	a, b := newFailoverSites(t)
	a.run("stream create orders --shards 1")
	a.run("stream retention orders --max-size 1MiB --yes")
	a.run("stream protect orders") // or the cluster would purge it once the mirror has caught up
	b.mirror("orders")
	b.run("mirror promote orders --force --yes --accept-loss unfenced")
	b.run("stream retention orders --max-size 8MiB --yes")
	a.run("stream fence orders")
	replace := replaceAndSave + t.TempDir()
	a.expectExit(replace, 1, "inherits a size limit below")
	a.expectExit(replace+" --with-settings", 0, "the size limit of the stream")

	a.stderrOf("stream undelete orders --as old --broker " + a.GRPC)
	must(t, lacks(a.run("stream retention old"), "8MiB")) // the limit rose before the replacement
}

func TestReplacementStopsAtAMirrorWithAnotherName(t *testing.T) {
	t.Parallel()
	a, b := newFailoverSites(t)
	a.run("stream create orders --shards 1")
	b.run("stream create orders --shards 1")
	a.mirror("orders-mirror", "--source orders")
	a.run("stream fence orders")
	a.expectExit(replaceAndSave+t.TempDir(), 1, "stream orders is not replaced", "mirror orders-mirror")
}
