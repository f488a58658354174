package playground

import (
	"bufio"
	"io"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"
)

// TestSupervisor runs shell scripts as a broker and a gateway, and reads what the supervisor prints.
func TestSupervisor(t *testing.T) {
	const (
		idle  = "exec sleep 600"
		fails = "echo what happened; exit 1"
	)
	fault := func(kind string) string { return `echo '{"node":"n","kind":"` + kind + `"}' >&3; ` }
	for name, c := range map[string]struct {
		broker, gateway string
		restart         bool
		want            []string
	}{
		"reports an end":               {fails, idle, false, []string{"n has ended: exit status 1 (with --restart", "what happened"}},
		"restarts":                     {fails, idle, true, []string{"n has ended: exit status 1; it starts", "n runs again"}},
		"undoes a kill":                {idle, fault("kill") + fault("") + idle, false, []string{"n is killed", "n runs again"}},
		"ends faults with the gateway": {idle, fault("kill"), false, []string{"n is killed", "n runs again"}},
		"passes on a cut":              {"head -n 2 <&3", fault("cut-off") + idle, false, []string{`"kind":"cut-off"`}},
		"stops a paused broker":        {idle, fault("pause") + idle, false, []string{"n is paused"}},
	} {
		t.Run(name, func(t *testing.T) {
			printed, out := io.Pipe()
			defer time.AfterFunc(time.Minute, func() { printed.Close() }).Stop()
			s := newSupervisor(t.Context(), &Config{Nodes: 1, Restart: c.restart, Out: out, Logger: slog.Default(), Guard: io.Discard})
			defer s.stop()
			for name, script := range map[string]string{"n": c.broker, gatewayName: c.gateway} {
				if err := s.add(&process{name: name, dir: t.TempDir(), program: "/bin/sh", args: []string{"-c", script}}); err != nil {
					t.Fatal(err)
				}
			}
			var watching sync.WaitGroup
			watching.Go(s.watch)
			for lines := bufio.NewScanner(printed); len(c.want) > 0 && lines.Scan(); {
				if t.Log(lines.Text()); strings.Contains(lines.Text(), c.want[0]) {
					c.want = c.want[1:]
				}
			}
			if len(c.want) > 0 {
				t.Errorf("the output lacks %q", c.want)
			}
			printed.Close()
			s.cancel()
			watching.Wait()
		})
	}
}

func TestDirectoryInUse(t *testing.T) {
	dir := t.TempDir()
	release, err := Lock(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	if _, err := Lock(dir); err == nil || !strings.Contains(err.Error(), "another playground runs on it") {
		t.Error(err)
	}
}
