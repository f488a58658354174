package main

import (
	"strings"
	"testing"
)

func TestFunctionRefusesBadUsage(t *testing.T) {
	for line, want := range map[string]string{
		"--listen :0 -- true":           "not authenticated: listen on 127.0.0.1, or accept that with --insecure",
		"--listen 0.0.0.0:0 -- true":    "not authenticated",
		"--name a:b -- true":            "want 1 to 64 letters",
		"--account-id 12 -- true":       "want 12 digits",
		"-j 0 -- true":                  "want 1 to 1000",
		"--listen x -- true":            "want HOST:PORT, such as 127.0.0.1:9100",
		"--listen ::1 -- true":          "such as [::1]:9100",
		"--timeout 0s -- true":          "want more than 0",
		"--listen 0 -- no-such-handler": `"no-such-handler": executable file not found`,
	} {
		if status, _, stderr := runCLI(t, "", strings.Fields("function "+line)...); status != exitUsage || !strings.Contains(stderr, want) {
			t.Errorf("%s: status %d, %q; want %q", line, status, stderr, want)
		}
	}
}
