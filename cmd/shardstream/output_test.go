package main

import (
	"bytes"
	"fmt"
	"testing"
)

func TestJSONKeepsNotesOffStdout(t *testing.T) {
	for f, want := range map[jsonFlag][2]string{{false}: {"plan\ndone 1\n", ""}, {true}: {"1\n", "plan\n"}} {
		var stdout, stderr bytes.Buffer
		e := &env{stdout: &stdout, stderr: &stderr}
		fmt.Fprintln(f.notes(e), "plan")
		must(t, f.printf(e, 1, "done %d", 1))
		if got := [2]string{stdout.String(), stderr.String()}; got != want {
			t.Errorf("%+v: stdout and stderr are %q, want %q", f, got, want)
		}
	}
}
