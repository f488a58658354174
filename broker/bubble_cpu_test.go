package broker

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime/pprof"
	"testing"
	"time"
)

// nodeLabel is the profiler's label that names the node of a goroutine.
const nodeLabel = "node"

// nodeTime matches a node's line in the output of `go tool pprof -tags`.
var nodeTime = regexp.MustCompile(`(?m)^\s*([\d.]+ms) \(.*\): (\S+)$`)

// A nodeProfiler divides the CPU time of a simulated cluster among its nodes. The times include each node's use of the
// simulated network and disk, but not the garbage collector's background work.
type nodeProfiler struct {
	t     *testing.T
	path  string
	calls chan func() error
	errs  chan error
}

// newNodeProfiler must be called outside the bubble, because Go's profiler needs the real clock.
func newNodeProfiler(t *testing.T) *nodeProfiler {
	p := &nodeProfiler{t: t, path: filepath.Join(t.TempDir(), "cpu.pprof"), calls: make(chan func() error), errs: make(chan error)}
	go func() {
		for call := range p.calls {
			p.errs <- call()
		}
	}()
	t.Cleanup(func() { close(p.calls) })
	return p
}

func (p *nodeProfiler) outsideBubble(call func() error) error {
	p.calls <- call
	return <-p.errs
}

// measure returns the CPU time that each node uses while f runs. It returns nil if the test runs with -cpuprofile.
func (p *nodeProfiler) measure(f func()) map[string]time.Duration {
	file, err := os.Create(p.path)
	must(p.t, err)
	defer file.Close()
	err = p.outsideBubble(func() error { return pprof.StartCPUProfile(file) })
	f()
	if err != nil {
		return nil
	}
	var tags []byte
	must(p.t, p.outsideBubble(func() (err error) {
		pprof.StopCPUProfile()
		tags, err = exec.CommandContext(p.t.Context(), "go", "tool", "pprof", "-symbolize=none", "-unit=ms", "-tags", p.path).Output()
		return err
	}))
	times := make(map[string]time.Duration)
	for _, match := range nodeTime.FindAllStringSubmatch(string(tags), -1) {
		times[match[2]], err = time.ParseDuration(match[1])
		must(p.t, err)
	}
	if len(times) == 0 {
		p.t.Errorf("the CPU profile names no node: %s", tags)
	}
	return times
}
