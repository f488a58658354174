package main

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestConfigFileLosesNoSetting(t *testing.T) {
	file := filepath.Join(t.TempDir(), "config.yaml")
	for text, want := range map[string]string{
		"dev:\n  auth:\n":                     "no value for dev.auth",
		"gateway: {certs: ~}\n":               "no value for gateway.certs",
		"log-level: info\n---\nauth: sigv4\n": "more than one document",
		"---\nlog-level: info\ndev:\n---\n":   "",
		"# nothing\n":                         "",
	} {
		writeFile(t, file, text)
		if status, _, stderr := runCLI(t, "", "version", "--config", file); (status == exitOK) != (want == "") || !strings.Contains(stderr, want) {
			t.Errorf("%q: status %d, stderr %q; want %q", text, status, stderr, want)
		}
	}
}
