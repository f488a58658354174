package cli

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/alecthomas/kong"
)

// markdownPage returns docs/reference/commands.md, with a table for each command. It leaves out the examples.
func markdownPage(root *kong.Node) string {
	var b strings.Builder
	table := func(title string) { fmt.Fprintf(&b, "\n## %s\n| command or flag | meaning |\n| --- | --- |\n", title) }
	flagRows := func(n *kong.Node) {
		for _, f := range describeFlags(n) {
			fmt.Fprintf(&b, "| %s | %s |\n", markdownCode(f.term), markdownText(f.text))
		}
	}
	_, rules, _ := strings.Cut(root.Help, "\n\n")
	b.WriteString("# Commands\n\nAll commands and flags of `shardstream`. `shardstream COMMAND --help` and `man shardstream` add " +
		"explanations and examples.\n`make generate ONLY=docs` generates this page from the help.\n\n")
	fmt.Fprintf(&b, "%s\n\n%s\n", markdownText(rules), markdownText(manualNote))
	table("Flags of all commands")
	flagRows(root)
	for _, top := range visibleCommands(root) {
		table(top.Name)
		for _, n := range withSubcommands(top) {
			text := markdownText(describeCommand(n))
			for _, p := range n.Positional {
				text += "<br>" + markdownCode(placeholder(p)) + ": " + markdownText(p.Help)
			}
			fmt.Fprintf(&b, "| **%s** | %s |\n", markdownCode(synopsis(n)), text)
			flagRows(n)
		}
	}
	return b.String()
}

// markup matches what Markdown would interpret. An underscore within a word is plain text.
var markup = regexp.MustCompile("[\\\\`*\\[\\]<>|&~$]|\\b_|_\\b")

func markdownText(text string) string { return markup.ReplaceAllString(text, `\$0`) }

// markdownCode returns a code span for a table's cell.
func markdownCode(text string) string { return "`" + strings.ReplaceAll(text, "|", `\|`) + "`" }
