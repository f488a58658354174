package child

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
)

func shell(t *testing.T, name, script string) *Process {
	t.Helper()
	return &Process{Name: name, Dir: filepath.Join(t.TempDir(), name), Program: "/bin/sh", Args: []string{"-c", script}}
}

func TestProcess(t *testing.T) {
	s := NewSpawner()
	defer s.Close()
	ended := make(chan *Process, 1)
	var probes atomic.Int32
	probe := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if probes.Add(1) == 1 { // the first probe fails, the second one succeeds
			http.Error(w, "not yet", http.StatusServiceUnavailable)
		}
	}))
	defer probe.Close()
	t.Setenv("SHARDSTREAM_NODES", "9")
	n := shell(t, "one", `echo "setting: [$SHARDSTREAM_NODES]"; exec sleep 1000`)
	n.Ready = probe.URL
	if err := n.Start(s, ended); err != nil {
		t.Fatal(err)
	}
	if err := n.AwaitReady(t.Context()); err != nil {
		t.Fatal(err)
	}
	pidFile := filepath.Join(n.Dir, "pid")
	text, err := os.ReadFile(pidFile)
	if err != nil || strings.TrimSpace(string(text)) != strconv.Itoa(n.PID()) {
		t.Fatalf("pid file %q, %v; the pid is %d", text, err, n.PID())
	}
	if err := syscall.Kill(n.PID(), syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	if got := <-ended; got != n || n.Outcome() != "signal: killed" || !n.Killed() {
		t.Errorf("%v ended: %s", got.Name, n.Outcome())
	}
	if _, err := os.Stat(pidFile); !os.IsNotExist(err) {
		t.Errorf("the pid file outlives the process: %v", err)
	}
	// The second process ends because of Stop, so nothing reports it.
	if err := n.Start(s, ended); err != nil {
		t.Fatal(err)
	}
	Stop([]*Process{n})
	select {
	case <-ended:
		t.Error("the end of a process is reported after Stop")
	default:
	}
	if text := n.LastLines(); !strings.Contains(text, "setting: []") {
		t.Errorf("a child has inherited a SHARDSTREAM_ variable: %s", text)
	}
}

func TestFailedStartShowsLog(t *testing.T) {
	s := NewSpawner()
	defer s.Close()
	n := shell(t, "one", `for i in 1 2 3 4 5 6 7; do echo "line $i"; done; exit 3`)
	n.Ready = "http://127.0.0.1:1/"
	if err := n.Start(s, make(chan *Process, 1)); err != nil {
		t.Fatal(err)
	}
	err := n.AwaitReady(t.Context())
	if err == nil || !strings.Contains(err.Error(), "exit status 3") || !strings.Contains(err.Error(), "line 7") || strings.Contains(err.Error(), "line 2") {
		t.Errorf("%v", err)
	}
}
