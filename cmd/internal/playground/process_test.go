package playground

import (
	"io"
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

func shell(t *testing.T, name, script string) *process {
	t.Helper()
	return &process{name: name, dir: filepath.Join(t.TempDir(), name), program: "/bin/sh", args: []string{"-c", script}}
}

func TestProcess(t *testing.T) {
	ended := make(chan *process, 1)
	var probes atomic.Int32
	probe := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if probes.Add(1) == 1 { // the first probe fails, the second one succeeds
			http.Error(w, "not yet", http.StatusServiceUnavailable)
		}
	}))
	defer probe.Close()
	t.Setenv("SHARDSTREAM_NODES", "9")
	n := shell(t, "one", `echo "setting: [$SHARDSTREAM_NODES]"; exec sleep 1000`)
	n.ready = probe.URL
	if err := n.start(os.Stdin, io.Discard, ended); err != nil {
		t.Fatal(err)
	}
	if err := n.awaitReady(t.Context()); err != nil {
		t.Fatal(err)
	}
	pidFile := filepath.Join(n.dir, "pid")
	text, err := os.ReadFile(pidFile)
	if err != nil || strings.TrimSpace(string(text)) != strconv.Itoa(n.cmd.Process.Pid) {
		t.Fatalf("pid file %q, %v; the pid is %d", text, err, n.cmd.Process.Pid)
	}
	if err := syscall.Kill(n.cmd.Process.Pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	if got := <-ended; got != n || n.cmd.ProcessState.String() != "signal: killed" {
		t.Errorf("%v ended: %s", got.name, n.cmd.ProcessState)
	}
	if _, err := os.Stat(pidFile); !os.IsNotExist(err) {
		t.Errorf("the pid file outlives the process: %v", err)
	}
	if err := n.start(os.Stdin, io.Discard, ended); err != nil {
		t.Fatal(err)
	}
	stopAll([]*process{n}, syscall.SIGTERM)
	if outcome := n.cmd.ProcessState.String(); outcome != "signal: terminated" {
		t.Errorf("the stop has ended the process with %s", outcome)
	}
	if text := n.lastLines(); !strings.Contains(text, "setting: []") {
		t.Errorf("a child has inherited a SHARDSTREAM_ variable: %s", text)
	}
}

func TestFailedStartShowsLog(t *testing.T) {
	n := shell(t, "one", `for i in 1 2 3 4 5 6 7; do echo "line $i"; done; exit 3`)
	n.ready = "http://127.0.0.1:1/"
	if err := n.start(os.Stdin, io.Discard, make(chan *process, 1)); err != nil {
		t.Fatal(err)
	}
	err := n.awaitReady(t.Context())
	if err == nil || !strings.Contains(err.Error(), "exit status 3") || !strings.Contains(err.Error(), "line 7") || strings.Contains(err.Error(), "line 2") {
		t.Errorf("%v", err)
	}
}
