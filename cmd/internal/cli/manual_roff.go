package cli

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/alecthomas/kong"
)

// manPage returns the man page, in roff.
func manPage(root *kong.Node, build BuildInfo) string {
	var b strings.Builder
	entries := func(list ...entry) {
		for _, e := range list {
			fmt.Fprintf(&b, ".TP\n.B \"%s\"\n%s", roffEscape(e.term), roffText(e.text))
		}
	}
	summary, rules, _ := strings.Cut(root.Help, "\n\n")
	date, _, _ := strings.Cut(build.Time, "T")
	fmt.Fprintf(&b, ".TH SHARDSTREAM 1 \"%s\" \"Shardstream %s\"\n.nh\n.ad l\n", date, roffEscape(build.Version))
	b.WriteString(".SH NAME\n" + roffText("shardstream - "+summary))
	b.WriteString(".SH SYNOPSIS\n.B shardstream\nCOMMAND [ARGUMENTS] [FLAGS]\n")
	b.WriteString(".SH DESCRIPTION\n" + roffText(rules+"\n\n"+manualNote))
	b.WriteString(".SH OPTIONS\nAll commands have these flags.\n")
	entries(describeFlags(root)...)
	b.WriteString(".SH COMMANDS\n")
	for _, n := range withSubcommands(root)[1:] {
		fmt.Fprintf(&b, ".SS \"shardstream %s\"\n%s", roffEscape(synopsis(n)), roffText(describeCommand(n)+"\n\n"+n.Detail))
		for _, p := range n.Positional {
			entries(entry{placeholder(p), p.Help})
		}
		entries(describeFlags(n)...)
	}
	return b.String()
}

var (
	nonASCII     = regexp.MustCompile(`[^\x00-\x7f]`)
	roffSpecials = strings.NewReplacer(`\`, `\e`, `-`, `\-`, `'`, `\(aq`, `"`, `\(dq`, "`", `\(ga`, `^`, `\(ha`, `~`, `\(ti`)
)

// roffText formats a help text. Indented lines, such as examples, keep their layout.
func roffText(text string) string {
	var b strings.Builder
	for line := range strings.SplitSeq(strings.TrimSpace(text), "\n") {
		switch {
		case line == "":
			b.WriteString(".PP\n")
		case line[0] == ' ':
			b.WriteString(".nf\n" + roffEscape(line) + "\n.fi\n")
		default: // \& keeps a leading dot from starting a request
			b.WriteString(`\&` + roffEscape(line) + "\n")
		}
	}
	return b.String()
}

// roffEscape keeps roff from interpreting characters, and from replacing them with typographic ones
// that a shell would not understand.
func roffEscape(text string) string {
	return nonASCII.ReplaceAllStringFunc(roffSpecials.Replace(text), func(s string) string { return fmt.Sprintf(`\[u%04X]`, []rune(s)[0]) })
}
