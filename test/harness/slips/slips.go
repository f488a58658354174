// Package slips makes the mistakes that people make when they edit a YAML file.
package slips

import (
	"iter"
	"slices"
	"strings"
)

// All yields each text that differs from a file by one slip, with the kind of the slip.
func All(text string) iter.Seq2[string, string] {
	return func(yield func(kind, text string) bool) {
		lines := slices.Collect(strings.Lines(text))
		for i, line := range lines {
			before, after := strings.Join(lines[:i], ""), strings.Join(lines[i+1:], "")
			for _, s := range ofLine(line) {
				if s.line != line && !yield(s.kind, before+s.line+after) {
					return
				}
			}
		}
		for end := range len(text) {
			if !yield("cut", text[:end]) {
				return
			}
		}
	}
}

type slip struct{ kind, line string }

func ofLine(line string) []slip {
	words := strings.TrimLeft(line, " ")
	all := []slip{
		{"doubled", line + line},
		{"lost", ""},
		{"misspelt", strings.Replace(line, ":", "s:", 1)},
		{"misspelt", strings.Replace(line, ": ", ":", 1)},
		{"dash", strings.Replace(line, "- ", "  ", 1)},
	}
	for depth := range len(line) - len(words) + 3 {
		indent := strings.Repeat(" ", depth)
		all = append(all, slip{"indent", indent + words}, slip{"dash", indent + "- " + words})
	}
	return all
}
