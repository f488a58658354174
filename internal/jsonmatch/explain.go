package jsonmatch

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"shardstream/internal/jsonscan"
	"shardstream/internal/lazy"
	"shardstream/internal/typo"
)

// This file explains to a user why a condition may not do what was meant: a field that no record has, an operand of the
// wrong form, or numbers and dates that the condition can't read.

// These limits bound the work and the length of an explanation.
const (
	explainedTests = 8
	shownRunes     = 60
)

// formattedNumber matches numbers as spreadsheets show them: 19,90 or 1'250.50 or $5 or 12 % or (7).
var formattedNumber = lazy.Regexp(`^[-+−(\p{Sc}\pZ]*\d[\d.,'’\pZ]*[-)%\p{Sc}\pZ]*$`)

func (c Condition) firstTests() []pathTest {
	all := slices.Concat(c...)
	return all[:min(len(all), explainedTests)]
}

// MissingFields returns a sentence for each tested field that none of some valid, trimmed documents has. The sentences
// have no meaning if ctx has ended.
func (c Condition) MissingFields(ctx context.Context, docs [][]byte) (saw []string) {
	m := &meter{ctx: ctx}
	for _, t := range c.firstTests() {
		if !slices.ContainsFunc(docs, func(doc []byte) bool { return walk(m, doc, t.steps, exists) }) {
			saw = appendNew(saw, "No record has the field "+t.name()+t.suggest(m, docs)+".")
		}
	}
	return saw
}

// DoubtfulOperands returns a sentence for each operand that is probably not read as its author has meant.
func (c Condition) DoubtfulOperands() (hints []string) {
	for _, t := range c.firstTests() {
		isNumberAsText := !t.isNumeric && formattedNumber().MatchString(t.operand) && !isISODate([]byte(t.operand))
		switch {
		case HasCurlyQuotes(t.operand):
			hints = appendNew(hints, fmt.Sprintf(`The curly quotes in %s count as part of the value. Use straight quotes, like "paid".`, shorten(t.operand)))
		case isNumberAsText && strings.ContainsAny(t.operator, "<>"):
			hints = appendNew(hints, fmt.Sprintf("The value %s counts as text. A number looks like 1250.5, without a unit or separators.", shorten(t.operand)))
		}
	}
	return hints
}

// HasCurlyQuotes reports whether a text starts with a quotation mark that a word processor or a phone has substituted.
func HasCurlyQuotes(s string) bool { return strings.IndexAny(s, "“”„‘’") == 0 }

// noteEqualText remembers the first string that equals the operand as a number, but is spelled differently.
func (t pathTest) noteEqualText(value []byte, operator, operand string) {
	if t.warning.Load() != nil || string(jsonscan.Text(value)) == operand {
		return
	}
	t.warning.Store(new(fmt.Sprintf(`Text in the field %s counts as equal to %s if it has that value as a number, `+
		`whatever its spelling. To compare text, use quotes: %[1]s %[3]s "%[2]s".`, t.name(), shorten(operand), operator)))
}

// MatchWarnings returns a sentence for each test that has so far taken a string such as "1.1" for an operand such as 1.10.
// That is right for amounts, and wrong for versions and ids. It also reports each test that orders dates that are not ISO 8601.
func (c Condition) MatchWarnings() (warnings []string) {
	for _, t := range slices.Concat(c...) {
		if warning := t.warning.Load(); warning != nil && len(warnings) < explainedTests {
			warnings = appendNew(warnings, *warning)
		}
	}
	return warnings
}

// UnreadNumbers returns a sentence for each field that the condition compares with a number, and that has a number
// in a form that the condition does not read. It can't read them, because "1,250" has two meanings.
func (c Condition) UnreadNumbers(ctx context.Context, docs [][]byte) (warnings []string) {
	m := &meter{ctx: ctx}
	for _, t := range c.firstTests() {
		isUnread := func(value []byte) bool {
			if _, ok := numberIn(value); ok || len(value) > shownRunes || !formattedNumber().Match(jsonscan.Text(value)) {
				return false
			}
			warnings = appendNew(warnings, fmt.Sprintf("The field %s has values such as %s, which do not count as numbers. "+
				"A number looks like 1250.5. For CSV files, put has --decimal-comma and --decimal-point.", t.name(), value))
			return true
		}
		for _, doc := range docs {
			if !t.isNumeric || walk(m, doc, t.steps, isUnread) {
				break
			}
		}
	}
	return warnings
}

// suggest returns a clause about a field whose name differs from the path's last step only in case or by a typo, or "".
func (p Path) suggest(m *meter, docs [][]byte) string {
	last := len(p.steps) - 1
	wanted, similar, count := strings.ToLower(p.steps[last].name), "", 0
	hasSimilar := func(parent []byte) bool {
		for raw := range jsonscan.Members(parent) {
			name := string(jsonscan.Text(raw))
			if name == similar || (similar == "" && typo.Between(strings.ToLower(name), wanted)) {
				similar = name
				return true
			}
		}
		return false
	}
	for _, doc := range docs {
		if walk(m, doc, p.steps[:last], hasSimilar) {
			count++
		}
	}
	switch count {
	case 0:
		return ""
	case 1:
		return "; 1 has " + shorten(similar)
	}
	return fmt.Sprintf("; %d have %s", count, shorten(similar))
}

// name returns the path for a sentence.
func (p Path) name() string { return shorten(p.text) }

func shorten(s string) string {
	if short := fmt.Sprintf("%.*s", shownRunes, s); short != s {
		return short + "…"
	}
	return s
}

func appendNew(list []string, s string) []string {
	if slices.Contains(list, s) {
		return list
	}
	return append(list, s)
}
