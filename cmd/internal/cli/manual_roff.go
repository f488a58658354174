package cli

import (
	"fmt"
	"regexp"
	"strings"
)

// roff returns the man page.
func (m *manual) roff(build BuildInfo) string {
	var b strings.Builder
	entries := func(list ...entry) {
		for _, e := range list {
			fmt.Fprintf(&b, ".TP\n.B \"%s\"\n%s", roffEscape(e.term), roffFilled(e.text))
		}
	}
	summary, rules, _ := strings.Cut(m.root.Help, "\n\n")
	date, _, _ := strings.Cut(build.Time, "T")
	fmt.Fprintf(&b, ".TH SHARDSTREAM 1 \"%s\" \"Shardstream %s\"\n.nh\n.ad l\n", date, roffEscape(build.Version))
	b.WriteString(".SH NAME\n" + roffFilled("shardstream - "+summary))
	b.WriteString(".SH SYNOPSIS\n.B shardstream\nCOMMAND [ARGUMENTS] [FLAGS]\n")
	b.WriteString(".SH DESCRIPTION\n" + roffParagraphs(rules+"\n\n"+manualNote))
	b.WriteString(".SH OPTIONS\nAll commands have these flags.\n")
	entries(m.global...)
	b.WriteString(".SH COMMANDS\n")
	for _, n := range withSubcommands(m.root)[1:] {
		fmt.Fprintf(&b, ".SS \"shardstream %s\"\n%s", roffEscape(synopsis(n)), roffParagraphs(describeCommand(n)+"\n\n"+n.Detail))
		for _, p := range n.Positional {
			entries(entry{placeholder(p), p.Help})
		}
		entries(m.ownFlags[n]...)
		if also := m.also[n]; len(also) > 0 {
			b.WriteString(".PP\n" + roffFilled("See SHARED FLAGS for "+strings.Join(also, ", ")+"."))
		}
	}
	b.WriteString(".SH \"SHARED FLAGS\"\n")
	for _, set := range m.shared {
		fmt.Fprintf(&b, ".SS \"Flags of %s\"\n", roffEscape(strings.Join(set.commands, ", ")))
		entries(set.flags...)
	}
	return b.String()
}

var (
	sameIndent    = regexp.MustCompile(`(?m)(^ .*\n)+|(^[^ \n].*\n)+`)
	upTo72Columns = regexp.MustCompile(`\S.{0,71}( |$)|\S+`)
	nonASCII      = regexp.MustCompile(`[^\x00-\x7f]`)
	roffSpecials  = strings.NewReplacer(`\`, `\e`, `-`, `\-`, `'`, `\(aq`, `"`, `\(dq`, "`", `\(ga`, `^`, `\(ha`, `~`, `\(ti`)
)

// roffParagraphs formats a help text. Indented lines, such as examples, keep their layout.
func roffParagraphs(text string) string {
	var paragraphs []string
	for paragraph := range strings.SplitSeq(strings.TrimSpace(text), "\n\n") {
		paragraphs = append(paragraphs, sameIndent.ReplaceAllStringFunc(paragraph+"\n", func(lines string) string {
			if lines[0] == ' ' {
				return ".nf\n" + roffEscape(lines) + ".fi\n"
			}
			return roffFilled(lines)
		}))
	}
	return strings.Join(paragraphs, ".PP\n")
}

// roffFilled returns running text as short lines, none of which roff takes for a request.
func roffFilled(text string) (lines string) {
	for _, line := range upTo72Columns.FindAllString(strings.Join(strings.Fields(roffEscape(text)), " "), -1) {
		if line[0] == '.' {
			line = `\&` + line
		}
		lines += strings.TrimSpace(line) + "\n"
	}
	return lines
}

// roffEscape keeps roff from interpreting characters, and from replacing them with typographic ones
// that a shell would not understand.
func roffEscape(text string) string {
	return nonASCII.ReplaceAllStringFunc(roffSpecials.Replace(text), func(s string) string { return fmt.Sprintf(`\[u%04X]`, []rune(s)[0]) })
}
