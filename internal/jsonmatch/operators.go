package jsonmatch

import (
	"bytes"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"shardstream/internal/jsonscan"
)

// This file parses the operators of EventBridge's filter patterns, such as {"prefix":"eu-"}, into tests. A leaf is a value
// of the document that is neither an object nor an array.

// values is the list of a pattern's field. A leaf matches if one element of the list does.
type values struct {
	texts, others map[string]bool // the plain strings; the other plain values as written
	tests         []test
	excluded      []*values // the operands of anything-but
	absent        bool      // the list has {"exists":false}

	takesText bool // an element can match a string
}

// contain reports whether a leaf matches the list. If m stops the evaluation, the result means nothing.
func (v *values) contain(m *meter, leaf []byte) bool {
	plain := v.others
	if jsonscan.IsString(leaf) {
		plain = v.texts
	}
	if m.stops(len(leaf)) {
		return true
	}
	if plain != nil && plain[string(jsonscan.Text(leaf))] {
		return true
	}
	return slices.ContainsFunc(v.tests, func(t test) bool { return m.stops(len(leaf)) || t(leaf) }) ||
		slices.ContainsFunc(v.excluded, func(but *values) bool { return !but.contain(m, leaf) })
}

func (v *values) add(element []byte) error {
	if !jsonscan.IsObject(element) {
		return v.addPlain(element)
	}
	name, operand, err := operatorOf(element)
	if err != nil {
		return err
	}
	if name != "numeric" && string(jsonscan.Member(element, "exists")) != "false" {
		v.takesText = true
	}
	switch {
	case textOperators[name] != nil:
		return v.addTest(parseTextOperator(name, operand))
	case name == "anything-but":
		return v.addExcluded(operand)
	case name == "numeric":
		return v.addTest(parseNumeric(operand))
	case name != "exists":
		return fmt.Errorf("the operator %q is not supported: "+
			"use prefix, suffix, equals-ignore-case, wildcard, cidr, anything-but, numeric or exists", name)
	case string(operand) == "true":
		return v.addTest(exists, nil)
	case string(operand) == "false":
		v.absent = true
		return nil
	}
	return errors.New(`exists needs true or false, as in {"exists":true}`)
}

func (v *values) addTest(t test, err error) error {
	v.tests = append(v.tests, t)
	return err
}

func (v *values) addPlain(value []byte) error {
	if jsonscan.IsArray(value) || jsonscan.IsObject(value) {
		return fmt.Errorf(`%s is not a plain value, such as "failed" or 7`, value)
	}
	set := &v.others
	if jsonscan.IsString(value) {
		set, v.takesText = &v.texts, true
	}
	if *set == nil {
		*set = map[string]bool{}
	}
	(*set)[string(jsonscan.Text(value))] = true
	return nil
}

// addExcluded adds the operand of anything-but.
func (v *values) addExcluded(operand []byte) error {
	but := &values{}
	v.excluded = append(v.excluded, but)
	if !jsonscan.IsObject(operand) {
		return forEach(operand, but.addPlain)
	}
	name, texts, err := operatorOf(operand)
	if err != nil {
		return err
	}
	if textOperators[name] == nil || name == "cidr" {
		return fmt.Errorf("the operator %q is not supported in anything-but: use values, prefix, suffix, equals-ignore-case or wildcard", name)
	}
	return forEach(texts, func(text []byte) error { return but.addTest(parseTextOperator(name, text)) })
}

func operatorOf(object []byte) (name string, operand []byte, err error) {
	count := 0
	for raw, value := range jsonscan.Members(object) {
		name, operand = string(jsonscan.Text(raw)), value
		count++
	}
	if count != 1 {
		return "", nil, fmt.Errorf(`%s must have exactly one operator, as in {"prefix":"eu-"}`, object)
	}
	return name, operand, nil
}

// textOperators has the parsers of the operators for strings. Their operands and their tests' values have no quotes.
var textOperators = map[string]func(operand []byte) (test, error){
	"prefix": comparing(bytes.HasPrefix), "suffix": comparing(bytes.HasSuffix), "equals-ignore-case": comparing(bytes.EqualFold),
	"wildcard": parseWildcard, "cidr": parseCIDR,
}

func comparing(matches func(text, operand []byte) bool) func([]byte) (test, error) {
	return func(operand []byte) (test, error) {
		return func(text []byte) bool { return matches(text, operand) }, nil
	}
}

func parseTextOperator(name string, operand []byte) (test, error) {
	fold := func(text []byte) []byte { return text }
	inner, value, err := operatorOf(operand)
	ignoresCase := err == nil && inner == "equals-ignore-case"
	if ignoresCase && (name == "prefix" || name == "suffix") {
		fold, operand = bytes.ToLower, value
	}
	if !jsonscan.IsString(operand) {
		return nil, fmt.Errorf(`%s needs a string and not %s, as in {%[1]q:"abc"}`, name, operand)
	}
	matches, err := textOperators[name](fold(jsonscan.Text(operand)))
	return func(leaf []byte) bool { return jsonscan.IsString(leaf) && matches(fold(jsonscan.Text(leaf))) }, err
}

// parseWildcard returns a test for a text in which each star matches anything. The test needs no backtracking, because the first
// place that fits a part between two stars leaves the most room for the next part.
func parseWildcard(operand []byte) (test, error) {
	var parts [][]byte // before each star
	var last []byte
	for i := 0; i < len(operand); i++ {
		switch operand[i] {
		case '*':
			if i > 0 && last == nil {
				return nil, fmt.Errorf("wildcard %q has two stars in a row: one star matches any text, also slashes", operand)
			}
			parts, last = append(parts, last), nil
			continue
		case '\\':
			i++
			if i == len(operand) || (operand[i] != '*' && operand[i] != '\\') {
				return nil, fmt.Errorf("in wildcard %q, a backslash must stand before a star or a backslash", operand)
			}
		}
		last = append(last, operand[i])
	}
	if parts == nil {
		return comparing(bytes.Equal)(last)
	}
	return func(text []byte) bool {
		text, ok := bytes.CutPrefix(text, parts[0])
		for i := 1; ok && i < len(parts); i++ {
			_, text, ok = bytes.Cut(text, parts[i])
		}
		return ok && bytes.HasSuffix(text, last)
	}, nil
}

func parseCIDR(operand []byte) (test, error) {
	network, err := netip.ParsePrefix(string(operand))
	if err != nil {
		return nil, fmt.Errorf(`cidr needs a network and not %q, as in {"cidr":"10.0.0.0/24"}`, operand)
	}
	return func(text []byte) bool {
		address, err := netip.ParseAddr(string(text))
		return err == nil && network.Contains(address)
	}, nil
}

func parseNumeric(operand []byte) (test, error) {
	invalid := fmt.Errorf(`numeric needs one bound, or a lower and an upper bound, as in [">",0,"<=",5], and not %s`, operand)
	var operators []string
	var bounds []number
	for pair := range slices.Chunk(slices.Collect(jsonscan.Elements(operand)), 2) {
		operator := string(jsonscan.Text(pair[0]))
		bound, ok := parseNumber(pair[len(pair)-1])
		if !ok || !slices.Contains([]string{"=", "<", "<=", ">", ">="}, operator) {
			return nil, invalid
		}
		operators, bounds = append(operators, operator), append(bounds, bound)
	}
	isRange := len(bounds) == 2 && operators[0][0] == '>' && operators[1][0] == '<' && bounds[0].compare(bounds[1]) < 0
	if len(bounds) != 1 && !isRange {
		return nil, invalid
	}
	return func(leaf []byte) bool {
		if !jsonscan.IsNumber(leaf) {
			return false
		}
		n, ok := parseNumber(leaf)
		for i, bound := range bounds {
			ok = ok && holds(operators[i], n.compare(bound))
		}
		return ok
	}, nil
}
