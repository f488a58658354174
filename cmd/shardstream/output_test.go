package main

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"
)

func TestFirstCommand(t *testing.T) {
	for line, want := range map[string]string{
		"": "", "--config": "", "broker --join a": "broker", "tail dev": "tail", "--config dev tail s": "tail",
		"--log-level=debug --config a=b gateway": "gateway", "-- dev": "dev",
	} {
		if got := firstCommand(strings.Fields(line)); got != want {
			t.Errorf("%q: got %q, want %q", line, got, want)
		}
	}
}

func TestDroppedLinesAreReportedInTheLogFormat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reader, stderr := io.Pipe()
		out := queuedOutputs(io.Discard, stderr, new("json"))
		for range 40 {
			io.WriteString(out.stderr, strings.Repeat(" ", 1<<20))
		}
		io.WriteString(out.fatal, "the disk has failed\n")
		go func() {
			out.close()
			stderr.Close()
		}()
		all, err := io.ReadAll(reader)
		must(t, err)
		if got := strings.TrimSpace(string(all)); !strings.Contains(got, `"lines":36}`) || !strings.Contains(got, "the disk has failed") {
			t.Errorf("got %q", got)
		}
	})
}
