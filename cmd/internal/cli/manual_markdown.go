package cli

import (
	"fmt"
	"regexp"
	"strings"
)

// markdown returns docs/reference/commands.md, with a table for each command. It leaves out the examples.
func (m *manual) markdown() string {
	var b strings.Builder
	row := func(left, right string) { fmt.Fprintf(&b, "| %s | %s |\n", left, right) }
	rows := func(flags []entry) {
		for _, f := range flags {
			row(markdownCode(f.term), markdownText(f.text))
		}
	}
	_, rules, _ := strings.Cut(m.root.Help, "\n\n")
	b.WriteString("# Commands\n\nAll commands and flags of `shardstream`. `shardstream COMMAND --help` and `man shardstream` add " +
		"explanations and examples.\n`make generate ONLY=docs` generates this page from the help.\n\n")
	fmt.Fprintf(&b, "%s\n\n%s\n", markdownText(rules), markdownText(manualNote))
	for _, top := range visibleCommands(m.root) {
		fmt.Fprintf(&b, "\n## %s\n", top.Name)
		for _, n := range withSubcommands(top) {
			text := markdownText(describeCommand(n))
			for _, p := range n.Positional {
				text += "<br>" + markdownCode(placeholder(p)) + ": " + markdownText(p.Help)
			}
			if also := m.also[n]; len(also) > 0 {
				text += "<br>[Shared flags](#shared-flags): " + markdownCode(also...)
			}
			if n == top {
				row("command or flag", "meaning")
				row("---", "---")
			}
			row("**"+markdownCode(synopsis(n))+"**", text)
			rows(m.ownFlags[n])
		}
	}
	b.WriteString("\n## Shared flags\n")
	row("flag", "meaning")
	row("---", "---")
	row("**Flags of**", "**all commands**")
	rows(m.global)
	for _, set := range m.shared {
		row("**Flags of**", "**"+markdownCode(set.commands...)+"**")
		rows(set.flags)
	}
	return b.String()
}

// markup matches what Markdown would interpret. An underscore within a word is plain text.
var markup = regexp.MustCompile("[\\\\`*\\[\\]<>|&~$]|\\b_|_\\b")

func markdownText(text string) string { return markup.ReplaceAllString(text, `\$0`) }

// markdownCode returns words as a list of code spans for a table's cell.
func markdownCode(words ...string) string {
	return "`" + strings.ReplaceAll(strings.Join(words, "`, `"), "|", `\|`) + "`"
}
