package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"shardstream/internal/text"
)

// Cell escapes the control characters in a text that a client wrote. It also cuts the text, because
// each row is as wide as the widest.
func Cell(s string) string {
	quoted := fmt.Sprintf("%.300q", Dash(s))
	return quoted[1 : len(quoted)-1]
}

// AgeOf returns a number of seconds as a duration of whole seconds.
func AgeOf[N int | int32 | int64 | float64](seconds N) time.Duration {
	return time.Duration(seconds) * time.Second
}

// AdviceLabels lists the names under which DetailLines prints suggested commands.
var AdviceLabels = []string{"do", "read it", "skip it", "narrow it", "read oldest", "more batches"}

// DetailLines returns a function that prints a name and a value, unless the value is empty. It escapes unprintable characters,
// because a value can be text that another program has chosen, such as a Lambda function's error.
func DetailLines(w io.Writer) func(name, value string) {
	return func(name, value string) {
		if slices.Contains(AdviceLabels, strings.TrimSpace(name)) {
			value = Advice(w, value)
		}
		if value != "" {
			fmt.Fprintf(w, "  %s\t%s\n", name, text.Printable([]byte(value)))
		}
	}
}
