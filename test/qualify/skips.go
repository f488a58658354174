package main

import (
	"regexp"
	"strings"
)

var skipLine = regexp.MustCompile(strings.Join([]string{
	`--- SKIP: `, `^testing: warning: no tests to run`, // go test -v
	`^\s*﹣ `, `^\s*ok \d+ .* # SKIP`, // Node.js
	`\b[1-9]\d* skipped.* in [\d.]+s`,                      // pytest
	`^(NOTE: )?\S+ is skipped: `,                           // make and the chaos program
	`NOTE: .*(not (be )?installed|not checked|not tested)`, // a suite that goes on without a tool
	`^NOTE: .* is (left out|skipped)`,                      // a benchmark
}, "|"))

// omission returns the first thing that a step left out although its exit status was 0, or "".
func (s suite) omission(output string) string {
	excused := regexp.MustCompile(s.excused)
	inSummary := false // of tools/make/skipped.awk, which indents reasons by two spaces, and their tests by more
	for line := range strings.Lines(output) {
		inSummary = line == "Skipped, and why:\n" || inSummary && strings.HasPrefix(line, "  ")
		isReason := inSummary && strings.HasPrefix(line, "  ") && !strings.HasPrefix(line, "   ")
		isCount := strings.HasPrefix(line, "DONE ") // gotestsum's, for which the summary has the reasons
		if (isReason || !isCount && skipLine.MatchString(line)) && (s.excused == "" || !excused.MatchString(line)) {
			return strings.TrimSpace(line)
		}
	}
	if !regexp.MustCompile("(?m)" + s.proof).MatchString(output) {
		return "it tested nothing"
	}
	return ""
}
