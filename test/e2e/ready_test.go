package e2e

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"

	"shardstream/test/harness/proctest"
	"shardstream/test/harness/testkit"
)

// readyNote is the content of the file of --ready-file.
type readyNote struct {
	Endpoint, Operator, Version, Console, Admin, Certificate string
	PID                                                      int
}

// awaitReadyFile reads a ready file as soon as it exists. It fails the test if p ends first.
func awaitReadyFile(t *testing.T, p *proctest.Process, path string) (note readyNote) {
	t.Helper()
	proctest.Eventually(t, func() error {
		text, err := os.ReadFile(path)
		if err == nil {
			must(t, json.Unmarshal(text, &note))
		} else {
			must(t, p.Err())
		}
		return err
	})
	return note
}

var must = testkit.Must

func isAbsent(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}

var freePorts = []string{"--listen", "127.0.0.1:0", "--grpc-listen", "127.0.0.1:0"}

func TestReadyFileHasUsableAddresses(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cmd := exec.Command(program, strings.Fields("dev --data-dir data --ready-file ready.json --tls --insecure --listen :0 --grpc-listen 0.0.0.0:0 --http-listen :0")...)
	cmd.Dir = dir
	p := proctest.Start(t, "dev", filepath.Join(t.TempDir(), "log"), cmd)
	note := awaitReadyFile(t, p, filepath.Join(dir, "ready.json"))
	if note.PID != cmd.Process.Pid || note.Version == "" || !strings.Contains(succeeds(t, "version"), " "+note.Version+" ") {
		t.Errorf("%+v", note)
	}
	pem, err := os.ReadFile(note.Certificate)
	must(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(pem)
	c := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}}
	for _, url := range []string{note.Endpoint + "/_shardstream/readyz", note.Console, note.Admin + "/readyz"} {
		resp, err := c.Get(url)
		must(t, err)
		if resp.Body.Close(); resp.StatusCode != http.StatusOK || !strings.Contains(url, "://127.0.0.1:") {
			t.Errorf("%s: %s", url, resp.Status)
		}
	}
	succeeds(t, "stream", "list", "--broker", note.Operator)

	p.Stop(t, syscall.SIGTERM)
	if left, _ := os.ReadDir(dir); len(left) != 1 {
		t.Errorf("want only the data, got %v", left)
	}
}

func TestReadyFileReplacesOnlyReadyFiles(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	stale, empty, notes := filepath.Join(dir, "stale"), filepath.Join(dir, "empty"), filepath.Join(dir, "notes")
	must(t, os.WriteFile(stale, []byte(`{"endpoint":"http://127.0.0.1:1","pid":1}`), 0o644), os.WriteFile(empty, nil, 0o644), os.WriteFile(notes, []byte("{}"), 0o644))
	for path, want := range map[string]string{
		stale: "--stream", empty: "--stream", notes: "is not the ready file", dir: "is not the ready file",
		filepath.Join(dir, "absent", "ready"): "existing directory", filepath.Join(notes, "ready"): "existing directory",
	} {
		_, stderr, status := proctest.Command(program, nil, slices.Concat([]string{"dev", "--ephemeral", "--stream", "?", "--ready-file", path}, freePorts)...)
		if status != 2 || !strings.Contains(stderr, want) {
			t.Errorf("%s: status %d, want %q in %s", path, status, want, stderr)
		}
	}
	if left, _ := os.ReadDir(dir); len(left) != 1 || isAbsent(notes) {
		t.Errorf("want only the notes, got %v", left)
	}
}

func TestExitWithParent(t *testing.T) {
	t.Parallel()
	args := func(dir string) []string {
		return slices.Concat([]string{program, "dev", "--ephemeral", "--exit-with-parent", "--transition-delay=0", "--ready-file", filepath.Join(dir, "ready")}, freePorts)
	}
	// This node's parent lives on, but the thread that has started the node ends.
	var staying *proctest.Process
	stayingDir, launched := t.TempDir(), make(chan error)
	go func() {
		runtime.LockOSThread()
		cmd := exec.Command(program, args(stayingDir)[1:]...)
		cmd.Env = append(os.Environ(), "TMPDIR="+stayingDir)
		var err error
		staying, err = proctest.Launch("dev", filepath.Join(stayingDir, "log"), cmd)
		launched <- err
	}()
	must(t, <-launched)
	t.Cleanup(staying.End)
	endpoint := awaitReadyFile(t, staying, filepath.Join(stayingDir, "ready")).Endpoint

	// This node's parent is killed, and nobody reads the node's output any more.
	dir := t.TempDir()
	output, pipe, err := os.Pipe()
	must(t, err)
	shell := exec.Command("sh", append([]string{"-c", `"$@" 2>&1 & wait`, "sh"}, args(dir)...)...)
	shell.Env, shell.Stdout = append(os.Environ(), "TMPDIR="+dir), pipe
	parent := proctest.Start(t, "sh", filepath.Join(t.TempDir(), "log"), shell)
	orphan, err := os.FindProcess(awaitReadyFile(t, parent, filepath.Join(dir, "ready")).PID)
	must(t, err, pipe.Close(), output.Close())
	t.Cleanup(func() { _ = orphan.Kill() }) // fails if the process has ended
	parent.Kill(t)
	proctest.Eventually(t, func() error {
		if left, _ := os.ReadDir(dir); len(left) > 0 {
			return fmt.Errorf("the node has left %v", left)
		}
		return nil
	})

	must(t, staying.Err())
	proctest.CreateStream(t, client(endpoint), "s", 1)
}
