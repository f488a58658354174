package main

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestVersionFlag(t *testing.T) {
	_, want, _ := runCLI(t, "", "version")
	for _, args := range [][]string{{"--version"}, {"put", "--version"}, {"--version", "cluster"}, {"version", "--version"}} {
		if status, stdout, stderr := runCLI(t, "", args...); status != exitOK || stdout != want || stderr != "" {
			t.Errorf("%q: status %d, stdout %q, stderr %q", args, status, stdout, stderr)
		}
	}
}

// Scripts that install the program often set SHARDSTREAM_VERSION.
func TestVersionFlagIsNoSetting(t *testing.T) {
	file := filepath.Join(t.TempDir(), "config.yaml")
	writeFile(t, file, "version:\n  json: true\n")
	for _, value := range []string{"1.0.0", "true"} {
		t.Setenv("SHARDSTREAM_VERSION", value)
		if status, stdout, stderr := runCLI(t, "", "version", "--config", file); status != exitOK || !strings.HasPrefix(stdout, "{") {
			t.Errorf("SHARDSTREAM_VERSION=%s: status %d, stdout %q, stderr %q", value, status, stdout, stderr)
		}
	}
	writeFile(t, file, "version: true\n")
	if status, _, stderr := runCLI(t, "", "version", "--config", file); status != exitUsage || !strings.Contains(stderr, "unknown key version") {
		t.Errorf("status %d, stderr %q", status, stderr)
	}
}
