package e2e

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"shardstream/test/harness/proctest"
)

// startBinary runs dev of any release, and waits until it serves.
func startBinary(t *testing.T, binary string, args ...string) (p *proctest.Process, endpoint string) {
	t.Helper()
	cmd := exec.Command(binary, slices.Concat([]string{"dev", "--transition-delay=0s"}, freePorts, args)...)
	p = proctest.Start(t, "dev", filepath.Join(t.TempDir(), "log"), cmd)
	return p, p.Banner(t, "endpoint")
}

func journalFiles(dir string) []string {
	files, _ := filepath.Glob(filepath.Join(dir, "journal", "J-*.log")) // the pattern is valid
	return files
}

// After a clean stop, the journal has no records to replay. A start must still report corruption in the newest records.
func TestCleanStopEmptiesTheJournal(t *testing.T) {
	t.Parallel()
	n, h := filled(t, 12, 50, 10_000)
	n.Stop(t, syscall.SIGTERM)
	for _, name := range journalFiles(n.dir) {
		if content, err := os.ReadFile(name); err != nil || bytes.Contains(content, []byte("k-11-7-")) {
			t.Fatalf("%s still has records: %v", name, err)
		}
	}
	succeeds(t, "log", "verify", n.dir)
	n.restart(t)
	proctest.Eventually(t, func() error { // the command must not have to wait a week for the scrub
		if out := succeeds(t, "cluster", "recover", "--broker", n.operator); strings.Contains(out, "there may be more") {
			return fmt.Errorf("cluster recover: %s", out)
		}
		return nil
	})
	h.Verify(t, client(n.endpoint), "flipped")
	n.Stop(t, syscall.SIGTERM)

	flip(t, largest(t, n, "shards", ""), "k-11-7-")
	n.restart(t)
	proctest.Eventually(t, func() error {
		if out, _, status := proctest.Command(program, nil, "cluster", "status", "--broker", n.operator); !strings.Contains(out, "stored records") {
			return fmt.Errorf("cluster status: %d: %s", status, out)
		}
		return nil
	})
}

// TestMeasureCleanRestart prints the figures of docs/reference/performance.md. `make bench ONLY=dev RUN=CleanRestart` runs it.
func TestMeasureCleanRestart(t *testing.T) {
	if os.Getenv("SHARDSTREAM_MEASURE") != "1" {
		t.Skip("set SHARDSTREAM_MEASURE=1 to measure")
	}
	// With a broker's default budget, the ninth journal file starts a checkpoint. These records end in the eighth.
	const budget, records = "--journal-budget=2GiB", "--records=800000"
	dir := t.TempDir()
	p, endpoint := startBinary(t, program, "--data-dir", dir, budget)
	succeeds(t, "bench", "get", "--endpoint", endpoint, "--keep", "--shards=64", records, "--duration=100ms")
	files := len(journalFiles(dir))

	began := time.Now()
	p.Stop(t, syscall.SIGTERM)
	stop := time.Since(began)

	began = time.Now()
	p, _ = startBinary(t, program, "--data-dir", dir, budget)
	t.Logf("%d journal files: stop %.2f s, start %.2f s", files, stop.Seconds(), time.Since(began).Seconds())
	p.Kill(t)
}
