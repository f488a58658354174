package main

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/alecthomas/kong"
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
	root := kong.Must(new(cli), readTypedValues(new(configFile))).Model.Node
	page = strings.Join(strings.Fields(strings.ReplaceAll(page, `\&`, "")), " ")
	for _, n := range root.Leaves(true) {
		texts := []string{"shardstream " + commandPath(n), n.Help}
		for _, f := range slices.Concat(n.AllFlags(true)...) {
			texts = append(texts, f.Name, f.Help)
		}
		for _, text := range texts {
			if !strings.Contains(page, roffEscape(strings.Join(strings.Fields(text), " "))) {
				t.Fatalf("the man page lacks %q of %s %s", text, n.Path(), stderr)
			}
		}
	}
	for _, hidden := range []string{"shardstream work-guard", "shardstream kubernetes ", "--in-playground"} {
		if strings.Contains(page, roffEscape(hidden)) {
			t.Errorf("the man page has %q", hidden)
		}
	}
}

type markupCmd struct {
	Odd string `default:"a|b" help:".so *x* <y> [z](u) \\fB 'é' _v_ A_B"`
}

func (markupCmd) Help() string { return "One\n.two\n\nExamples:\n  a --b 'c' \\\n  .d" }

func TestManualKeepsTextAsText(t *testing.T) {
	var commands struct {
		One markupCmd `cmd:""`
		Two markupCmd `cmd:""`
	}
	m := newManual(kong.Must(&commands).Model.Node)
	roff := m.roff(buildInfo{})
	for _, c := range []struct {
		page, want string
		times      int
	}{
		{m.markdown(), `| .so \*x\* \<y\> \[z\](u) \\fB 'é' \_v\_ A_B Default: a\|b. (flag only) |`, 1},
		{m.markdown(), "| **Flags of** | **`one`, `two`** |\n| `--odd ODD` |", 1},
		{roff, "\n" + `\&.so *x* <y> [z](u) \efB \(aq\[u00E9]\(aq`, 1},
		{roff, "One .two\n.PP\nExamples:\n.nf\n" + `  a \-\-b \(aqc\(aq \e` + "\n  .d\n.fi\n", 2},
	} {
		if strings.Count(c.page, c.want) != c.times {
			t.Errorf("want %q %d times in:\n%s", c.want, c.times, c.page)
		}
	}
}
