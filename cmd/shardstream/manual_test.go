package main

import (
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"shardstream/cmd/internal/cli"
)

func TestCommandsPageIsCurrent(t *testing.T) {
	page, err := os.ReadFile("../../docs/commands.md")
	must(t, err)
	t.Setenv("SHARDSTREAM_LISTEN", "not:default")
	if _, stdout, stderr := runCLI(t, "", "manual", "--format", "markdown"); stdout != string(page) {
		t.Errorf("docs/commands.md is stale: run 'make docs' %s", stderr)
	}
}

func TestManualHasAllFlags(t *testing.T) {
	t.Setenv("SHARDSTREAM_FORMAT", "json") // a setting of tail
	_, page, stderr := runCLI(t, "", "manual")
	root := newParser(t, new(commandLine), io.Discard).Model.Node
	unescape := strings.NewReplacer(`\&`, "", `\e`, `\`, `\-`, "-", `\(aq`, "'", `\(dq`, `"`, `\(ga`, "`", `\(ti`, "~", `\(ha`, "^")
	page = strings.Join(strings.Fields(unescape.Replace(page)), " ")
	for _, n := range root.Leaves(true) {
		texts := []string{"shardstream " + cli.CommandPath(n), n.Help}
		for _, f := range slices.Concat(n.AllFlags(true)...) {
			texts = append(texts, f.Name, f.Help)
		}
		for _, text := range texts {
			if !strings.Contains(page, strings.Join(strings.Fields(text), " ")) {
				t.Fatalf("the man page lacks %q of %s %s", text, n.Path(), stderr)
			}
		}
	}
	for _, hidden := range []string{"shardstream work-guard", "shardstream kubernetes ", "--in-playground"} {
		if strings.Contains(page, hidden) {
			t.Errorf("the man page has %q", hidden)
		}
	}
}
