package e2e

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"shardstream/test/harness/form"
	"shardstream/test/harness/proctest"
)

// peakMemory runs a command, and returns its peak resident memory in MiB. It polls, because the figure of getrusage
// includes the memory of the parent process.
func peakMemory(t *testing.T, stdout io.Writer, args ...string) (peak int) {
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Stdout, cmd.Stderr, cmd.Env = stdout, t.Output(), proctest.ClientEnv("key", "secret")
	must(t, cmd.Start())
	done := make(chan error, 1)
	go func() { done <- cmd.Wait() }()
	for {
		select {
		case err := <-done:
			must(t, err)
			return peak
		case <-time.After(10 * time.Millisecond):
			size, _ := proctest.PeakMemory(cmd.Process.Pid) // 0 once the process has ended
			peak = max(peak, size>>20)
		}
	}
}

// TestMeasureExport checks that memory does not grow with the size of an export. `make bench ONLY=dev RUN=Export` runs it.
func TestMeasureExport(t *testing.T) {
	if os.Getenv("SHARDSTREAM_MEASURE") != "1" {
		t.Skip("set SHARDSTREAM_MEASURE=1 to measure")
	}
	peaks := map[string][]int{}
	counts := form.Size([]int{10_000, 20_000}, []int{100_000, 1_000_000})
	for _, count := range counts {
		n := startIn(t, t.TempDir(), "--stream", "orders:4,copy:4")
		putOrders(t, n.endpoint, count)
		measure := func(stdout io.Writer, command string, args ...string) {
			args = append([]string{command, "--json", "--endpoint", n.endpoint}, args...)
			peaks[command] = append(peaks[command], peakMemory(t, stdout, args...))
		}
		file, err := os.Create(filepath.Join(t.TempDir(), "export.jsonl"))
		must(t, err)
		measure(file, "search", "orders")
		must(t, file.Close())
		var summary bytes.Buffer
		measure(&summary, "put", "copy", file.Name(), "--format", "export")
		if !strings.Contains(summary.String(), fmt.Sprintf(`"bytes": %d,`, count<<10)) {
			t.Errorf("put has not stored %d records of 1 KiB: %s", count, &summary)
		}
		measure(nil, "tail", "orders", "--from", "trim-horizon", "--no-follow")
	}
	for command, peak := range peaks {
		t.Logf("%s: %d MiB for %d MB, %d MiB for %d MB", command, peak[0], counts[0]/1000, peak[1], counts[1]/1000)
		if peak[0] == 0 || form.Long() && peak[1] > 2*peak[0] { // a small export does not fill the buffers
			t.Errorf("the memory of %s is not flat", command)
		}
	}
}
