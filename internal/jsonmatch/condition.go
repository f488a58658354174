package jsonmatch

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"

	"shardstream/internal/jsonscan"
)

var (
	comparisonSyntax = regexp.MustCompile(`^(==?|!=|<=?|>=?)\s*([^=<>\s].*)$`)
	quoted           = regexp.MustCompile(`"[^"]*"|\B'[^']*'\B`)
	orWord           = regexp.MustCompile(`(?i)\sor\s|\|\|`)
	andWord          = regexp.MustCompile(`(?i)\sand\s|&&`)
	secondOperator   = regexp.MustCompile(`[=<>].*\S\s+(==?|!=|<=?|>=?)\s`)
)

// ParseCondition parses a condition such as $.items[*].price > 10 or user.id = 7. A document matches if one value at
// the path passes the comparison. A path alone tests that a value exists. "and" and "or" join tests, and "and" binds
// more tightly.
//
// If the operand is a number, a test compares by value, also with a string such as "250.00", because cells of CSV files
// are text. Everything else compares as text. So does a string if = or != has its operand in quotes: zip = "01234".
// The console's live tail has this grammar too. gateway/console/search/testdata/filters.txt has the cases for both.
func ParseCondition(s string) (Condition, error) {
	var alternatives Condition
	for _, alternative := range splitAt(orWord, s) {
		var all []pathTest
		for _, part := range splitAt(andWord, alternative) {
			t, err := parseTest(part, part != s)
			if err != nil {
				return nil, err
			}
			all = append(all, t)
		}
		alternatives = append(alternatives, all)
	}
	return alternatives, nil
}

// A Condition holds if all tests of one of its alternatives pass.
type Condition [][]pathTest

type pathTest struct {
	Path
	passes    test
	isNumeric bool // passes reads strings as numbers
	// operator and operand are as the user has written them.
	operator, operand string
	// warning is set once the test has made a doubtful comparison. See MatchWarnings.
	warning *atomic.Pointer[string]
}

// Match implements Matcher.
func (c Condition) Match(ctx context.Context, doc []byte) (bool, error) {
	m, doc := meter{ctx: ctx}, jsonscan.Trim(doc)
	holds := c.holds(func(t pathTest) bool { return walk(&m, doc, t.steps, t.passes) })
	return holds && m.err == nil && jsonscan.Valid(doc), m.err
}

// holds reports whether all tests of one alternative pass.
func (c Condition) holds(passes func(pathTest) bool) bool {
	return slices.ContainsFunc(c, func(all []pathTest) bool {
		return !slices.ContainsFunc(all, func(t pathTest) bool { return !passes(t) })
	})
}

// hideQuoted replaces each byte of the quoted texts with x.
func hideQuoted(s string) string {
	return quoted.ReplaceAllStringFunc(s, func(q string) string { return strings.Repeat("x", len(q)) })
}

func splitAt(word *regexp.Regexp, s string) (parts []string) {
	from := 0
	for _, at := range word.FindAllStringIndex(hideQuoted(s), -1) {
		parts, from = append(parts, s[from:at[0]]), at[1]
	}
	return append(parts, s[from:])
}

// parseTest parses one test of a condition. joined means that "and" or "or" joins it to others. parseTest refuses what would
// probably be misread: in name = Smith and Sons, Sons is not meant as a path. So a joined test without an operator must begin
// with $.
func parseTest(s string, joined bool) (pathTest, error) {
	s = strings.TrimSpace(s)
	path, rest := cutPath(s)
	t := pathTest{Path: path, passes: exists, warning: new(atomic.Pointer[string])}
	switch m := comparisonSyntax.FindStringSubmatch(rest); {
	case strings.HasPrefix(s, "("):
		return pathTest{}, fmt.Errorf(`%q: a condition has no parentheses; "and" binds more tightly than "or"`, s)
	case m != nil && secondOperator.MatchString(hideQuoted(rest)):
		return pathTest{}, fmt.Errorf(`%q has two operators: join tests with "and" or "or", or put the value in quotes`, s)
	case m != nil:
		t.operator, t.operand = m[1], m[2]
		t.passes, t.isNumeric = t.comparison(m[1], m[2])
	case rest != "":
		return pathTest{}, fmt.Errorf("%q is not a condition: write a path like user.id, or a test like user.id = 7 or $.items[*].price > 10; "+
			`a name with spaces is $["order total"]; the operators are =, !=, <, <=, > and >=`, s)
	case joined && !strings.HasPrefix(s, "$"):
		return pathTest{}, fmt.Errorf(`%q has no operator: if "and" or "or" is part of a value, put the value in quotes; $.NAME tests that a field exists`, s)
	}
	return t, nil
}

// comparison returns a test, and whether the test reads strings as numbers.
// The type of the document's value decides how the test compares:
//   - A number compares by value if the operand is a number, even in quotes.
//   - An object, an array or null only equals an operand with the same compact JSON text.
//   - A string compares by value if the operand is a number without quotes, or any number after <, <=, > or >=.
//   - Other strings, and booleans, compare as text.
//
// Values that can't be compared pass only the operator !=.
func (t pathTest) comparison(operator, operand string) (_ test, readsNumbers bool) {
	last := len(operand) - 1
	isQuoted := last > 0 && operand[0] == operand[last] && (operand[0] == '"' || operand[0] == '\'')
	if isQuoted {
		operand = operand[1:last]
	}
	text := []byte(operand)
	wanted, isDecimal := parseDecimal(text)
	isNumeric := isDecimal
	if !isDecimal {
		wanted, isNumeric = parseNumber(text)
	}
	orders := strings.ContainsAny(operator, "<>")
	// An id such as 12e45678 is too large for a number, and must not equal all other such ids.
	isPlainNumber := isDecimal && !isQuoted && !math.IsInf(wanted.value, 0)
	readsNumbers = (isNumeric && orders) || isPlainNumber
	ordersDates := orders && isISODate(text)
	if orders {
		t.noteDate(text)
	}
	return func(value []byte) bool {
		switch {
		case jsonscan.IsNumber(value):
			if n, ok := parseNumber(value); ok && isNumeric {
				return holds(operator, n.compare(wanted))
			}
		case jsonscan.IsObject(value) || jsonscan.IsArray(value):
			var compact bytes.Buffer
			if json.Compact(&compact, value) == nil && bytes.Equal(compact.Bytes(), text) {
				return holds(operator, 0)
			}
		case string(value) == "null":
			if operand == "null" {
				return holds(operator, 0)
			}
		case readsNumbers:
			if n, ok := numberIn(value); ok {
				order := n.compare(wanted)
				if order == 0 && !orders {
					t.noteEqualText(value, operator, operand)
				}
				return holds(operator, order)
			}
		default:
			if ordersDates {
				t.noteDate(jsonscan.Text(value))
			}
			return holds(operator, bytes.Compare(jsonscan.Text(value), text))
		}
		return operator == "!=" // the two differ, and have no order
	}, readsNumbers
}

// holds reports whether an operator accepts the result of a comparison.
func holds(operator string, order int) bool {
	if order == 0 {
		return operator != "!=" && strings.HasSuffix(operator, "=")
	}
	return operator == "!=" || (operator[0] == '<' && order < 0) || (operator[0] == '>' && order > 0)
}
