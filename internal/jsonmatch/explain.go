package jsonmatch

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"shardstream/internal/jsonscan"
	"shardstream/internal/lazy"
	"shardstream/internal/typo"
)

// These limits bound the work and the length of an explanation.
const (
	explainedTests = 8
	shownValues    = 3
	shownFields    = 10
	shownRunes     = 60
	maxFieldDepth  = 6
)

var (
	// formattedNumber matches numbers as spreadsheets show them: 19,90 or 1'250.50 or $5 or 12 % or (7).
	formattedNumber = lazy.Regexp(`^[-+−(\p{Sc}\pZ]*\d[\d.,'’\pZ]*[-)%\p{Sc}\pZ]*$`)
	plainName       = regexp.MustCompile(`^[^\s.[\]=!<>$]+$`)
)

func (c Condition) firstTests() []pathTest {
	all := slices.Concat(c...)
	return all[:min(len(all), explainedTests)]
}

// Explain implements Matcher. It describes the field of each test that no document passes.
func (c Condition) Explain(ctx context.Context, docs [][]byte) (saw []string) {
	m := &meter{ctx: ctx}
	for _, t := range c.firstTests() {
		if !slices.ContainsFunc(docs, func(doc []byte) bool { return walk(m, doc, t.steps, t.passes) }) {
			saw = appendNew(saw, t.describe(m, docs))
		}
	}
	return saw
}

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

// Explain implements Matcher. It names the field at which most documents fail.
func (p *Pattern) Explain(ctx context.Context, docs [][]byte) []string {
	failures, worst := map[Mismatch]int{}, Mismatch{}
	for _, doc := range docs {
		why, ok, _ := p.Compare(ctx, doc)
		if ok || ctx.Err() != nil {
			return nil
		}
		if failures[why]++; failures[why] > failures[worst] {
			worst = why
		}
	}
	if worst.Missing {
		return []string{fmt.Sprintf("The pattern fails most often because %s is missing.", shorten(worst.Path))}
	}
	return []string{fmt.Sprintf(`The pattern fails most often because %s differs. A pattern distinguishes 7 from "7".`, shorten(worst.Path))}
}

// describe returns a sentence about the values at the path.
func (p Path) describe(m *meter, docs [][]byte) string {
	var examples []string
	for _, doc := range docs {
		walk(m, doc, p.steps, func(value []byte) bool {
			if len(examples) < shownValues {
				examples = appendNew(examples, shorten(string(value)))
			}
			return false
		})
	}
	if examples == nil && len(p.steps) > 0 {
		return "No record has the field " + p.name() + p.suggest(m, docs) + "."
	}
	return fmt.Sprintf("The field %s has values such as %s.", p.name(), strings.Join(examples, ", "))
}

// suggest returns a clause with a field whose name resembles the path's last step, or else with the fields of the first document.
func (p Path) suggest(m *meter, docs [][]byte) string {
	for _, doc := range docs {
		if similar, ok := findSimilar(m, doc, nil, p.steps[len(p.steps)-1].name); ok {
			count := len(slices.DeleteFunc(slices.Clone(docs), func(doc []byte) bool { return !walk(m, doc, similar.steps, exists) }))
			if count == 1 {
				return "; 1 has " + similar.name()
			}
			return fmt.Sprintf("; %d have %s", count, similar.name())
		}
	}
	var names []string
	for name := range jsonscan.Members(docs[0]) {
		if len(names) < shownFields {
			names = append(names, shorten(string(jsonscan.Text(name))))
		}
	}
	if names == nil {
		return ""
	}
	return "; the fields include " + strings.Join(names, ", ")
}

// findSimilar returns the path of the first field in a value whose name differs from the wanted one only in case or by a typo.
// The steps lead to the value.
func findSimilar(m *meter, value []byte, steps []step, wanted string) (Path, bool) {
	if m.stops(len(value)) || len(steps) == maxFieldDepth {
		return Path{}, false
	}
	for element := range jsonscan.Elements(value) {
		if path, ok := findSimilar(m, element, append(steps, step{"*", -1}), wanted); ok {
			return path, true
		}
	}
	for raw, child := range jsonscan.Members(value) {
		name := string(jsonscan.Text(raw))
		below := append(steps, step{name, -1})
		if strings.EqualFold(name, wanted) || len(wanted) > 2 && typo.Between(strings.ToLower(name), strings.ToLower(wanted)) {
			return Path{below}, true
		}
		if path, ok := findSimilar(m, child, below, wanted); ok {
			return path, true
		}
	}
	return Path{}, false
}

// name returns the path as a condition spells it.
func (p Path) name() string {
	parts := []string{"$"}
	for _, s := range p.steps {
		switch {
		case s.name == "*" || s.index >= 0:
			parts = append(parts, "["+s.name+"]")
		case plainName.MatchString(s.name):
			parts = append(parts, "."+s.name)
		default:
			parts = append(parts, `["`+s.name+`"]`)
		}
	}
	return shorten(strings.TrimPrefix(strings.Join(parts, ""), "$."))
}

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
