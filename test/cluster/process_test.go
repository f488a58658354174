package cluster

import (
	"cmp"
	"errors"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"

	"shardstream/test/harness/proctest"
)

// process is a process of the program. It can be started several times.
type process struct {
	name    string
	program string // binary; empty: the binary under test
	log     string // path of the log file
	args    []string
	ready   string // URL that answers 200 when the process serves; empty if it has none

	*proctest.Process // the current run
}

// start starts the process and arranges to kill it when the test ends.
func (p *process) start(t *testing.T) {
	t.Helper()
	p.Process = proctest.Start(t, p.name, p.log, exec.Command(cmp.Or(p.program, program), p.args...))
}

func (p *process) awaitReady(t *testing.T) {
	t.Helper()
	p.AwaitReady(t, &http.Client{Timeout: 5 * time.Second}, p.ready)
}

// startAndWait starts the process and waits until it serves.
func (p *process) startAndWait(t *testing.T) {
	t.Helper()
	p.start(t)
	p.awaitReady(t)
}

// ports holds the next port to try. The ports are below the ephemeral range, so no outgoing
// connection takes them while a process restarts.
var ports = struct {
	sync.Mutex
	next int
}{next: 15_000 + os.Getpid()%1000*10}

// freePorts returns the first of n consecutive free ports.
func freePorts(t *testing.T, n int) int {
	t.Helper()
	ports.Lock()
	defer ports.Unlock()
	for range 1000 {
		first := ports.next
		ports.next += n
		if ports.next > 31_000 {
			ports.next = 15_000
		}
		if allFree(first, n) {
			return first
		}
	}
	t.Fatal("no free ports")
	return 0
}

func allFree(first, n int) bool {
	for port := first; port < first+n; port++ {
		l, err := net.Listen("tcp", hostPort(port))
		if err != nil {
			return false
		}
		u, err := net.ListenPacket("udp", hostPort(port))
		if errors.Join(err, l.Close()) != nil {
			return false
		}
		u.Close()
	}
	return true
}

func hostPort(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }

// showLogs registers a cleanup that prints the end of each log if the test failed. If
// SHARDSTREAM_KEEP names a directory, the cleanup also copies dir there.
func showLogs(t *testing.T, dir string, ps func() []*process) {
	t.Cleanup(func() {
		if !t.Failed() {
			return
		}
		for _, p := range ps() {
			t.Logf("the log of %s ends with:\n%s", p.name, p.LastLines(30))
		}
		if keep := os.Getenv("SHARDSTREAM_KEEP"); keep != "" {
			to := filepath.Join(keep, filepath.Base(t.Name())+"-"+strconv.FormatInt(time.Now().Unix(), 10))
			if err := os.CopyFS(to, os.DirFS(dir)); err != nil {
				t.Logf("can't copy the data: %v", err)
			} else {
				t.Logf("logs and data are in %s", to)
			}
		}
	})
}
