package main

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"
)

// TestCredentialsFile checks that a change of the file takes effect, and that a
// mistake is logged once and leaves the previous content in use.
func TestCredentialsFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "keys.yaml")
	var log output
	flags := authFlags{Auth: "sigv4", Credentials: path}
	writeFile(t, path, "keys: [{access-key: A, secret-key: s}]")
	f, err := flags.open(slog.New(slog.NewTextHandler(&log, nil)))
	must(t, err)
	ctx, stop := context.WithCancel(t.Context())
	var watching sync.WaitGroup
	watching.Go(func() { f.watch(ctx, time.Millisecond) })
	until := func(ok func() bool) {
		for !ok() {
			runtime.Gosched()
		}
	}
	has := func(key string) bool { return f.current.Load().Find([]byte(key)) != nil }

	writeFile(t, path, "keys: [{access-key: B, secret-key: s}]")
	until(func() bool { return has("B") && !has("A") })
	writeFile(t, path, "keys: [{access-key: C}]")
	until(func() bool { return strings.Contains(log.String(), "secret-key of C is missing") })
	must(t, os.Remove(path))
	until(func() bool { return strings.Contains(log.String(), "no such file") })
	if !has("B") {
		t.Error("the previous content is not in use any more")
	}
	writeFile(t, path, "keys: [{access-key: D, secret-key: s}]")
	until(func() bool { return has("D") })
	stop()
	watching.Wait()
	if n := strings.Count(log.String(), "level=ERROR"); n != 2 {
		t.Errorf("%d errors are logged, want 2: %s", n, log.String())
	}
	if strings.Contains(log.String(), "chmod") {
		t.Errorf("a warning about a file that only its owner can read: %s", log.String())
	}
}

func TestReadableSecrets(t *testing.T) {
	path := filepath.Join(t.TempDir(), "keys.yaml")
	writeFile(t, path, "keys: []")
	must(t, os.Chmod(path, 0o644)) // Chmod ignores the umask
	var log output
	flags := authFlags{Auth: "sigv4", Credentials: path}
	if _, err := flags.open(slog.New(slog.NewTextHandler(&log, nil))); err != nil || !strings.Contains(log.String(), "chmod o-r") {
		t.Errorf("%v: %s", err, log.String())
	}
}

func TestNoWarningWithAuthentication(t *testing.T) {
	path := filepath.Join(t.TempDir(), "keys.yaml")
	writeFile(t, path, "keys: []")
	d := startCommand(t, "dev", "--ephemeral", "--listen", ":0", "--grpc-listen", "127.0.0.1:0", "--auth", "sigv4", "--credentials", path)
	endpoint := d.printed(`endpoint: (\S+)`)
	d.printed(`Ctrl-C`)
	if out := d.out.String() + d.err.String(); strings.Contains(out, "WARNING") || strings.Contains(out, "ANYONE") {
		t.Errorf("a warning: %s", out)
	}
	endpoint = strings.Replace(endpoint, "[::]", "127.0.0.1", 1)
	if code, body := callKinesis(t, endpoint, "ListStreams", `{}`); code != 400 || !strings.Contains(body, `"MissingAuthenticationTokenException"`) {
		t.Errorf("%d %s", code, body)
	}
}
