package e2e

import (
	"bufio"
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

// bytesWritten stops a process, and returns how much it has written to disks. Only Linux counts that, and
// not for a file system in memory.
func bytesWritten(t *testing.T, p *proctest.Process) int64 {
	t.Helper()
	p.Stop(t, syscall.SIGTERM)
	return int64(p.Cmd.ProcessState.SysUsage().(*syscall.Rusage).Oublock) * 512
}

func TestEphemeralNodeWritesLittle(t *testing.T) {
	t.Parallel()
	n := start(t, "--ephemeral", "--stream", "s:4")
	var size int64
	dir, _, _ := strings.Cut(n.Banner(t, "data"), " ")
	files, _ := filepath.Glob(filepath.Join(dir, "*", "*"))
	for _, name := range files {
		if info, err := os.Stat(name); err == nil {
			size += info.Size()
		}
	}
	if size = max(size, bytesWritten(t, n.Process)); size == 0 || size > 5e6 {
		t.Errorf("the node has written %d bytes", size)
	}
}

// TestMeasureStart prints the figures of docs/reference/performance.md. SHARDSTREAM_PROGRAM names another binary.
// `make bench ONLY=dev RUN=Start` runs it.
func TestMeasureStart(t *testing.T) {
	if os.Getenv("SHARDSTREAM_MEASURE") != "1" {
		t.Skip("set SHARDSTREAM_MEASURE=1 to measure")
	}
	// launch waits for the banner, because every release has one. It follows the ready file.
	launch := func() (p *proctest.Process, endpoint string, took time.Duration) {
		output, pipe, err := os.Pipe()
		must(t, err)
		t.Cleanup(func() { output.Close() })
		cmd := exec.Command(program, append([]string{"dev", "--ephemeral", "--transition-delay=0s"}, freePorts...)...)
		cmd.Stdout = pipe
		log, began := filepath.Join(t.TempDir(), "log"), time.Now()
		p = proctest.Start(t, "dev", log, cmd)
		pipe.Close()
		for lines := bufio.NewScanner(output); lines.Scan(); {
			if endpoint, ok := strings.CutPrefix(lines.Text(), "endpoint: "); ok {
				return p, endpoint, time.Since(began)
			}
		}
		t.Fatal(p.Output())
		return nil, "", 0
	}
	report := func(what string, times []time.Duration) {
		slices.Sort(times)
		round := func(i int) time.Duration { return times[i].Round(100 * time.Microsecond) }
		t.Logf("%s: median %v of %d, from %v to %v", what, round(len(times)/2), len(times), round(0), round(len(times)-1))
	}

	var starts []time.Duration
	for range 21 {
		p, _, took := launch()
		starts = append(starts, took)
		p.Stop(t, syscall.SIGTERM)
	}
	report("time to ready", starts)

	p, _, _ := launch()
	time.Sleep(2 * time.Second) // the writes in the background count too
	t.Logf("written in the first 2 s, without a put: %.1f MB", float64(bytesWritten(t, p))/1e6)

	p, endpoint, _ := launch()
	defer p.Stop(t, syscall.SIGTERM)
	c, k := newCaller(t, endpoint), client(endpoint, once)
	if answer := c.call("POST reset", ""); !strings.HasPrefix(answer, "200 ") {
		t.Log("this program has no reset:", answer)
		return
	}
	var resets []time.Duration
	began := time.Now()
	for i := range 50 {
		at := time.Now()
		c.reset()
		resets = append(resets, time.Since(at))
		useStream(t, k, fmt.Sprint(i))
	}
	t.Logf("50 times reset, create, put and read: %v", time.Since(began).Round(time.Millisecond))
	report("reset", resets)
}
