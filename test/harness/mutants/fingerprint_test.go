package mutants

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"shardstream/test/harness/testkit"
)

// fingerprintAfter returns the mutant's fingerprint in a new module, in which one file has an extra line.
func fingerprintAfter(t *testing.T, m Mutant, changed string) string {
	t.Helper()
	files := map[string]string{
		"go.mod":                   "module shardstream",
		"cmd/shardstream/main.go":  `package main; import (_ "shardstream/log"; _ "shardstream/broker")`,
		"log/sync.go":              "package log",
		"log/read.go":              "package log",
		"log/log_test.go":          "package log",
		"log/fakedisk/disk.go":     "package fakedisk",
		"broker/broker.go":         "package broker",
		"broker/DESIGN.md":         "",
		"broker/broker_test.go":    `package broker; import _ "shardstream/test/helper"`,
		"broker/external_test.go":  "package broker_test",
		"broker/testdata/a/input":  "",
		"test/helper/help.go":      `package helper; import _ "shardstream/log/fakedisk"`,
		"test/helper/help_test.go": "package helper",
		"test/other/other.go":      "package other",
	}
	files[changed] += "\n"
	root := t.TempDir()
	for name, text := range files {
		path := filepath.Join(root, name)
		testkit.Must(t, os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644))
	}
	sources, err := ListSources(root)
	testkit.Must(t, err)
	fingerprint, err := sources.Fingerprint(m, "broker")
	testkit.Must(t, err)
	return fingerprint
}

func TestFingerprintFollowsCodeAndTests(t *testing.T) {
	m := Mutant{Name: "no-sync", Edits: []Edit{{"log/sync.go", "a", "b"}}}
	base := fingerprintAfter(t, m, "README.md")
	for file, counts := range map[string]bool{
		"log/sync.go":              true,
		"log/read.go":              true,
		"log/fakedisk/disk.go":     true,
		"broker/broker_test.go":    true,
		"broker/external_test.go":  true,
		"broker/testdata/a/input":  true,
		"broker/testdata/new":      true,
		"test/helper/help.go":      true,
		"log/log_test.go":          false,
		"broker/broker.go":         false,
		"broker/DESIGN.md":         false,
		"test/helper/help_test.go": false,
		"test/other/other.go":      false,
	} {
		if changed := fingerprintAfter(t, m, file) != base; changed != counts {
			t.Errorf("%s changes the fingerprint: %v, want %v", file, changed, counts)
		}
	}
	m.Edits[0][2] = "c"
	if fingerprintAfter(t, m, "README.md") == base {
		t.Error("another edit has the same fingerprint")
	}
}

func TestPackagesInArguments(t *testing.T) {
	got := packagesIn("broker", []string{"-run", "TestA", ".", "./replication/archive", "shardstream/gateway", "-runs=1"})
	if want := []string{"broker", "broker/replication/archive", "gateway"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
