package main

import (
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"shardstream/cmd/internal/cli"
)

func TestCommandsPage(t *testing.T) {
	_, page, stderr := runCLI(t, "", "manual", "--format", "markdown")
	for _, n := range newParser(t, new(commandLine), io.Discard).Model.Leaves(true) {
		texts := []string{cli.CommandPath(n)}
		for _, f := range slices.Concat(n.AllFlags(true)...) {
			texts = append(texts, f.Name)
		}
		for _, text := range texts {
			if !strings.Contains(page, text) {
				t.Fatalf("the page lacks %q of %s %s", text, n.Path(), stderr)
			}
		}
	}
	t.Setenv("SHARDSTREAM_LISTEN", "not:default")
	if _, again, stderr := runCLI(t, "", "manual", "--format", "markdown"); again != page {
		t.Errorf("the page depends on the environment %s", stderr)
	}
}

func TestCommandsPageIsCurrent(t *testing.T) {
	committed, err := os.ReadFile("../../docs/reference/commands.md")
	must(t, err)
	if _, page, stderr := runCLI(t, "", "manual", "--format", "markdown"); page != string(committed) {
		t.Errorf("docs/reference/commands.md is stale: run 'make generate ONLY=docs' %s", stderr)
	}
}

func TestManualHasAllFlags(t *testing.T) {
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
