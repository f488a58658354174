package sites

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

var (
	lossOfRecords = regexp.MustCompile(`\b(loses|deletes|discards|hides)\b[^.;:]*\brecords?\b`)
	recordCount   = regexp.MustCompile(`(about )?(\d[\d,]*) records?\b`)
)

// lossWarnings returns the clauses in which the command warns that it loses records of a stream. With --strict, a warning must
// stop the command, so it covers no loss.
func (r result) lossWarnings(of *stream) (clauses []string) {
	if r.site != of.site || strings.Contains(r.command, "--strict") {
		return nil
	}
	name := regexp.MustCompile(`\b` + of.Name + `\b`)
	for line := range strings.Lines(r.stderr) {
		if strings.HasPrefix(line, "warning: ") && name.MatchString(line) {
			clauses = append(clauses, lossOfRecords.FindAllString(line, -1)...)
		}
	}
	return clauses
}

// warnsOfLoss reports whether a warning announces the loss of at least this many records of a stream.
func (r result) warnsOfLoss(of *stream, lost int) bool {
	return slices.ContainsFunc(r.lossWarnings(of), func(clause string) bool {
		match := recordCount.FindStringSubmatch(clause)
		if match == nil {
			return false
		}
		announced, err := strconv.Atoi(strings.ReplaceAll(match[2], ",", ""))
		if isEstimate := match[1] != ""; isEstimate {
			announced += recordsWithinLimit - recordsAfterTrim
		}
		return err == nil && announced >= lost
	})
}

func TestWhichWarningsCoverALoss(t *testing.T) {
	of := &stream{summary: summary{Name: orders}}
	for stderr, want := range map[string]bool{
		"warning: stream orders: the undo hides 1,200 records":                           true,
		"warning: mirror orders has 5,000 records, and this deletes about 1,100 records": true,
		"warning: mirror orders has 5,000 records, and this deletes about 10 records":    false,
		"warning: stream orders: the undo hides 1,199 records":                           false,
		"warning: orders: the undo hides 2 records, and brings back 1,200 records":       false,
		"warning: stream meters: the undo hides 1,200 records":                           false,
		"warning: orders: the promotion repeats 1,200 records":                           false,
		"warning: orders: the promotion loses an unknown number of records":              false,
		"note: stream orders: the undo hides 1,200 records":                              false,
	} {
		if got := (result{stderr: stderr}).warnsOfLoss(of, 1200); got != want {
			t.Errorf("%q covers 1,200 records: got %v, want %v", stderr, got, want)
		}
	}
}
