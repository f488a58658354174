package jsonmatch

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
)

var comparisonSyntax = regexp.MustCompile(`^(==?|!=|<=?|>=?)\s*([^=\s].*)$`)

// ParseCondition parses a condition such as $.items[*].price > 10 or user.id = 7. A document matches if one value at
// the path passes the comparison. A path alone tests that a value exists.
//
// Numbers compare by value, and everything else as text. For < and >, a text that is a number counts as one, because
// cells of CSV files are text. Quotes around the operand are optional. The console's live tail has the same grammar, in
// gateway/console/web/src/tail/filter.ts.
func ParseCondition(s string) (Matcher, error) {
	path, rest := cutPath(s)
	passes := func([]byte) bool { return true }
	if m := comparisonSyntax.FindStringSubmatch(rest); m != nil {
		passes = comparison(m[1], m[2])
	} else if rest != "" {
		return nil, fmt.Errorf("%q is not a condition: write a path like user.id, or a test like user.id = 7 or $.items[*].price > 10", s)
	}
	return test(func(doc []byte) bool { return walk(doc, path.steps, passes) }), nil
}

func comparison(operator, operand string) test {
	if last := len(operand) - 1; last > 0 && operand[0] == operand[last] && (operand[0] == '"' || operand[0] == '\'') {
		operand = operand[1:last]
	}
	text := []byte(operand)
	wanted, isNumeric := parseNumber(text)
	ordersNumbers := isNumeric && strings.ContainsAny(operator, "<>")
	return func(value []byte) bool {
		switch {
		case isNumber(value):
			if n, ok := parseNumber(value); ok && isNumeric {
				return holds(operator, n.compare(wanted))
			}
		case isObject(value) || isArray(value):
			var compact bytes.Buffer
			if json.Compact(&compact, value) == nil && bytes.Equal(compact.Bytes(), text) {
				return holds(operator, 0)
			}
		case string(value) == "null":
			if operand == "null" {
				return holds(operator, 0)
			}
		default:
			if ordersNumbers {
				if n, ok := parseNumber(Text(value)); ok {
					return holds(operator, n.compare(wanted))
				}
			}
			return holds(operator, bytes.Compare(Text(value), text))
		}
		return operator == "!=" // the two differ, and have no order
	}
}

// holds reports whether an operator accepts the result of a comparison.
func holds(operator string, order int) bool {
	if order == 0 {
		return operator != "!=" && strings.HasSuffix(operator, "=")
	}
	return operator == "!=" || operator[0] == '<' && order < 0 || operator[0] == '>' && order > 0
}

// A number keeps its text, because a float64 rounds large integers.
type number struct {
	text  []byte
	value float64
}

func parseNumber(text []byte) (number, bool) {
	value, err := strconv.ParseFloat(string(text), 64)
	return number{text, value}, (err == nil || math.IsInf(value, 0)) && !math.IsNaN(value)
}

func (n number) compare(other number) int {
	if n.value != other.value {
		return cmp.Compare(n.value, other.value)
	}
	a, b := bytes.TrimLeft(n.text, "+-0"), bytes.TrimLeft(other.text, "+-0")
	if bytes.ContainsAny(a, ".eE") || bytes.ContainsAny(b, ".eE") {
		return 0
	}
	if n.value < 0 {
		a, b = b, a
	}
	return cmp.Or(cmp.Compare(len(a), len(b)), bytes.Compare(a, b))
}
