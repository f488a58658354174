package main

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"strings"
	"testing"

	"shardstream/internal/child"
)

// TestPlaygroundReportsAndRestarts checks that the playground reports a child's exit, and restarts
// the child with --restart.
func TestPlaygroundReportsAndRestarts(t *testing.T) {
	for _, restart := range []bool{false, true} {
		t.Run(fmt.Sprint(restart), func(t *testing.T) {
			s := child.NewSpawner()
			defer s.Close()
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			ended := make(chan *child.Process, 1)
			n := &child.Process{Name: "node-2", Dir: t.TempDir(), Program: "/bin/sh", Args: []string{"-c", `echo "what happened"; exit 1`}}
			must(t, n.Start(s, ended))
			defer child.Stop([]*child.Process{n})
			watch := &started{t: t} // only for its output
			done := make(chan error, 1)
			c := &playgroundCmd{Restart: restart}
			go func() { done <- c.watch(ctx, &watch.out, slog.New(slog.DiscardHandler), s, ended) }()
			want := "what happened"
			if restart {
				want = "node-2 runs again"
			}
			watch.printed(want)
			if out := watch.out.String(); !strings.Contains(out, "node-2 has ended: exit status 1") || strings.Contains(out, "--restart") == restart {
				t.Errorf("output: %s", out)
			}
			cancel()
			must(t, <-done)
		})
	}
}

func TestPlaygroundRefusesPortsAndDirectoriesInUse(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer l.Close()
	port := l.Addr().(*net.TCPAddr).Port
	for _, c := range []struct {
		args []string
		want string
	}{
		{[]string{"--base-port", strconv.Itoa(port - 12), "--gateway-listen", ""}, "ports in use: 127.0.0.1:" + strconv.Itoa(port)},
		{[]string{"--base-port", "21000", "--gateway-listen", l.Addr().String()}, "--gateway-listen " + l.Addr().String() + ": another process listens"},
	} {
		code, _, errs := runCLI(t, "", append([]string{"playground", "--dir", t.TempDir(), "--nodes", "1"}, c.args...)...)
		if code != exitFailure || strings.Count(errs, "\n") != 1 || !strings.Contains(errs, c.want) {
			t.Errorf("%v: status %d, stderr %q", c.args, code, errs)
		}
	}
	dir := t.TempDir()
	release, err := lockPlayground(dir)
	must(t, err)
	defer release()
	if _, err := lockPlayground(dir); err == nil || !strings.Contains(err.Error(), "another playground runs on it") {
		t.Errorf("%v", err)
	}
}
