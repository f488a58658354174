package cluster

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws/retry"

	harness "shardstream/test/harness/cluster"
	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// TestDisasterRestoresOneStream brings a purged, resharded and encrypted stream back into a cluster with TLS. Meanwhile another stream
// takes puts, and the test kills the command and a broker. SHARDSTREAM_ROUNDS repeats that, with more records.
// SHARDSTREAM_S3 names a bucket for the backups.
func TestDisasterRestoresOneStream(t *testing.T) {
	t.Parallel()
	a, keyring := newAuthority(t), filepath.Join(t.TempDir(), "keyring.yaml")
	a.run(t, "issue", "broker", "node-1", "node-2", "node-3")
	a.run(t, "issue", "gateway", "gateway")
	a.run(t, "issue", "operator", "alice")
	a.run(t, "issue", "backup", "backup")
	c := newCluster(t, 3)
	c.addGateway(append([]string{"--kms-keyring", keyring}, patientGateway...)...)
	for _, n := range c.Nodes() {
		n.Flags = append(n.Flags, "--certs", filepath.Join(a.dir, n.Name))
	}
	c.useCerts(filepath.Join(a.dir, "alice"))
	run := func(args ...string) string {
		t.Helper()
		out, err := c.Run(t.Context(), args...)
		must(t, err)
		return out
	}
	use := func(args ...string) string { return run(append(args, "--endpoint", c.endpoint)...) }
	run("keyring", "init", keyring)
	c.up(t)

	location := cmp.Or(os.Getenv("SHARDSTREAM_S3"), c.Dir) + "/" + rand.Text()
	asBackup := []string{"--broker", c.Addresses(), "--certs", filepath.Join(a.dir, "backup")}
	k, h := clientOf(c.endpoint, retry.NewStandard()), history.New()
	c.createStream(t, stream, 2)
	l := h.StartLoad(t, k, stream, "original", 2)
	h.AwaitMore(t, 100)
	use("stream", "encryption", stream, "on")
	run(append([]string{"backup", location}, asBackup...)...)
	use("stream", "scale", stream, "3")
	h.AwaitMore(t, 100)
	l.Stop()
	h.Verify(t, k, stream)
	rounds := proctest.Count(t, "SHARDSTREAM_ROUNDS", 0)
	var lines strings.Builder
	for range 2000 + 100_000*min(rounds, 1) {
		lines.WriteString(strings.Repeat(rand.Text(), 40) + "\n")
	}
	if _, errs, code := proctest.Command(program, strings.NewReader(lines.String()), "put", stream, "--endpoint", c.endpoint); code != 0 {
		t.Fatal(errs)
	}

	c.createStream(t, "other", 2)
	beside := startLoad(t, k, "other", history.New(), 1)
	restore := []string{"stream", "restore", stream, "--from", location, "--kms-keyring", keyring}
	for round := range max(rounds, 1) {
		original, records := exportDigest(use("tail", stream, "--from", "trim-horizon", "--no-follow", "--json"))
		run(append([]string{"backup", location}, asBackup...)...)
		use("stream", "delete", stream, "--yes")
		proctest.Eventually(t, func() error {
			_, err := c.Operate(t.Context(), "stream", "purge", stream, "--yes")
			return err
		})
		proctest.Eventually(t, func() error {
			if strings.Contains(use("stream", "list"), stream) {
				return errors.New("the stream is still listed")
			}
			return nil
		})
		if _, err := c.Run(t.Context(), slices.Concat(restore, asBackup)...); err == nil || !strings.Contains(err.Error(), "operator") {
			t.Errorf("a restore with a backup certificate: %v", err)
		}

		runs := c.restoreWithKills(t, slices.Concat(restore, []string{"--broker", c.Addresses(), "--certs", c.certs}), c.Brokers[round%3], lines.Len())
		proctest.AwaitShards(t, k, stream, 3)
		if restored, n := exportDigest(use("tail", stream, "--from", "trim-horizon", "--no-follow", "--json")); restored != original {
			t.Fatalf("round %d: the export of %d restored records differs from that of the %d original ones", round, n, records)
		}
		t.Logf("round %d: %d records are back after %s", round, records, runs)
		l = h.StartLoad(t, k, stream, fmt.Sprint("round ", round), 2)
		h.AwaitMore(t, 50)
		l.Stop()
		c.awaitHealthy(t)
	}
	c.verify(t, beside)
}

// exportDigest identifies the lines of an export, whose shards come in any order.
func exportDigest(export string) (digest [sha256.Size]byte, records int) {
	lines := slices.Sorted(strings.Lines(export))
	return sha256.Sum256([]byte(strings.Join(lines, ""))), len(lines)
}

// restoreWithKills kills the first run of a restore, and a broker during the second, each after a quarter of the stream's
// bytes. It repeats the command until the stream is whole, and returns how the runs have ended.
func (c *cluster) restoreWithKills(t *testing.T, args []string, victim *broker, bytes int) string {
	start := func() *proctest.Process {
		return proctest.Start(t, "restore", filepath.Join(t.TempDir(), "log"), exec.Command(program, args...))
	}
	runQuarter := func() *proctest.Process {
		const appended = "shardstream_log_appended_bytes_total"
		goal, p := metric(t, victim, appended)+float64(bytes/4), start()
		must(t, harness.Poll(t.Context(), harness.RequestPause, func(context.Context) error {
			if p.Running() && metric(t, victim, appended) < goal {
				return errors.New("the restore has not stored enough")
			}
			return nil
		}))
		return p
	}
	first := runQuarter()
	first.End()
	ends := []string{first.Cmd.ProcessState.String()}

	p := runQuarter()
	victim.Kill(t)
	victim.Start(t)
	proctest.Eventually(t, func() error {
		status := p.Wait(t)
		ends = append(ends, fmt.Sprint("exit status ", status))
		if status == 0 || strings.Contains(p.Output(), "was completed at") {
			return nil
		}
		err := errors.New(p.Output())
		t.Log(err)
		p = start()
		return err
	})
	victim.AwaitReady(t)
	return strings.Join(ends, ", ")
}
