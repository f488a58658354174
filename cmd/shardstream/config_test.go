package main

import (
	"fmt"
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
		"dev:\n\tlisten: 1\n":                 "line 2: the YAML here or below is not valid",
		"nope: 1\ndev:\n  data_dir: x\n":      "line 1: unknown key nope; line 3: unknown key dev.data_dir: write data-dir",
		"dev:\n  node-id: {a: b}\n":           "line 2: dev.node-id must be a single value",
		"# nothing\n":                         "",
	} {
		writeFile(t, file, text)
		if status, _, stderr := runCLI(t, "", "version", "--config", file); (status == exitOK) != (want == "") ||
			!strings.Contains(stderr, want) {
			t.Errorf("%q: status %d, stderr %q; want %q", text, status, stderr, want)
		}
	}
}

func TestConfigFileKeepsTextAsWritten(t *testing.T) {
	t.Chdir(t.TempDir())
	for config, want := range map[string]string{
		"node-id: 010":                         "010  [] 4",
		"\ufeffnode-id: 1.10\r\n":              "1.10  [] 4",
		"node-id: true":                        "true  [] 4",
		"node-id: 2026-01-31T12:00:00Z":        "2026-01-31T12:00:00Z  [] 4",
		"account-id: 000000000011":             " 000000000011 [] 4",
		"deliver-jobs: 1e3":                    "  [] 1000",
		"stream: [orders:4, 007, ~]":           "  [orders:4 007] 4",
		"dev: {stream: [{orders: 4}, clicks]}": "  [orders:4 clicks] 4",
		"dev: {stream: {a: 4, b: }}":           "  [a:4 b] 4",
		"stream: {list: {region: r}}":          "  [] 4", // the section of a command is no value for the flag of that name
		"broker: &b {node-id: &n b, deliver-jobs: 2}\ndev: {<<: *b, deliver-jobs: 3, stream: [*n]}": "b  [b] 3",
	} {
		c, _, err := parseDev(t, config)
		if got := fmt.Sprintf("%s %s %s %d", c.Dev.NodeID, c.Dev.AccountID, c.Dev.Stream, c.Dev.DeliverJobs); err != nil || got != want {
			t.Errorf("%q: got %q, %v; want %q", config, got, err, want)
		}
	}
}
