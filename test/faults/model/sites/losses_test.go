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

// consent is a refusal whose losses the operator has accepted.
type consent struct {
	site    *observedSite
	refusal string
}

// losses returns the clauses about lost records of a stream that the operator has seen and accepted.
func (c consent) losses(of *stream) []string {
	if c.site != of.site || !regexp.MustCompile(`\b`+of.Name+`\b`).MatchString(c.refusal) {
		return nil
	}
	return lossOfRecords.FindAllString(c.refusal, -1)
}

// covers reports whether the operator has accepted the loss of at least this many records of a stream.
func (c consent) covers(of *stream, lost int) bool {
	return slices.ContainsFunc(c.losses(of), func(clause string) bool {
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

func TestWhichRefusalsCoverALoss(t *testing.T) {
	of := &stream{summary: summary{Name: orders}}
	for refusal, want := range map[string]bool{
		"stream orders: the undo hides 1,200 records":                           true,
		"mirror orders has 5,000 records, and this deletes about 1,100 records": true,
		"mirror orders has 5,000 records, and this deletes about 10 records":    false,
		"stream orders: the undo hides 1,199 records":                           false,
		"orders: the undo hides 2 records, and brings back 1,200 records":       false,
		"stream meters: the undo hides 1,200 records":                           false,
		"orders: the promotion repeats 1,200 records":                           false,
		"orders: the promotion loses an unknown number of records":              false,
	} {
		if got := (consent{refusal: refusal}).covers(of, 1200); got != want {
			t.Errorf("%q covers 1,200 records: got %v, want %v", refusal, got, want)
		}
	}
}
