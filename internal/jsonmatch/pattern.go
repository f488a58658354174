package jsonmatch

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
)

// ParsePattern parses a pattern as in Lambda's filter criteria and EventBridge, such as {"status":["failed"]}.
//
// All fields of a pattern must match. A field's list matches if one of its elements does. Elements are strings,
// numbers (compared as text), booleans, null, and the operators prefix, suffix, equals-ignore-case, anything-but,
// numeric and exists. "$or" holds alternative patterns. An array in a document matches if one of its elements does.
func ParsePattern(s string) (Matcher, error) {
	const example = `write it like {"status":["failed"],"order":{"total":[{"numeric":[">",10]}]}}`
	pattern := trim([]byte(s))
	if err := json.Unmarshal(pattern, new(json.RawMessage)); err != nil {
		return nil, fmt.Errorf("the pattern is not JSON (%w): %s", err, example)
	}
	if name, _ := firstMember(pattern); name == nil {
		return nil, errors.New("the pattern is not an object with fields: " + example)
	}
	t, err := parseObject(pattern)
	if err != nil {
		return nil, fmt.Errorf("invalid pattern: %w", err)
	}
	return test(func(doc []byte) bool { return (isObject(doc) || isArray(doc)) && inArrays(doc, t) }), nil
}

func firstMember(object []byte) (name, value []byte) {
	for name, value := range members(object) {
		return name, value
	}
	return nil, nil
}

func parseObject(pattern []byte) (test, error) {
	var fields []test
	places := map[string]int{}
	for raw, value := range members(pattern) {
		name := string(Text(raw))
		field, err := parseField(name, value)
		if err != nil {
			return nil, fmt.Errorf("%q: %w", name, err)
		}
		if i, repeated := places[name]; repeated {
			fields[i] = field
		} else {
			places[name], fields = len(fields), append(fields, field)
		}
	}
	if len(fields) == 0 {
		return nil, errors.New(`needs an object with fields, such as {"status":["failed"]}`)
	}
	return func(object []byte) bool {
		return !slices.ContainsFunc(fields, func(field test) bool { return !field(object) })
	}, nil
}

// parseField returns a test for the object that should have the field.
func parseField(name string, pattern []byte) (test, error) {
	switch {
	case name == "$or":
		if !isArray(pattern) {
			return nil, errors.New(`needs a list of patterns, such as [{"a":[1]},{"b":[2]}]`)
		}
		return parseList(pattern, parseObject)
	case isObject(pattern):
		t, err := parseObject(pattern)
		return func(object []byte) bool { return inArrays(member(object, name), t) }, err
	case isArray(pattern):
		t, err := parseList(pattern, parseElement)
		return func(object []byte) bool { return t(member(object, name)) }, err
	}
	return nil, fmt.Errorf("needs a list of values, such as [%s]", pattern)
}

// parseList returns a test that passes if the test of one element passes. A single value counts as a list.
func parseList(list []byte, parse func([]byte) (test, error)) (test, error) {
	if !isArray(list) {
		return parse(list)
	}
	var tests []test
	for element := range elements(list) {
		t, err := parse(element)
		if err != nil {
			return nil, err
		}
		tests = append(tests, t)
	}
	if len(tests) == 0 {
		return nil, errors.New("the list is empty, so nothing can match")
	}
	return func(value []byte) bool {
		return slices.ContainsFunc(tests, func(t test) bool { return t(value) })
	}, nil
}

// parseElement returns a test for a field's value, which can be absent, an object or an array.
func parseElement(element []byte) (test, error) {
	parse := parseLiteral
	if isObject(element) {
		parse = parseOperator
	}
	t, err := parse(element)
	isLeaf := func(value []byte) bool { return value != nil && !isObject(value) }
	if string(member(element, "exists")) == "false" {
		return func(value []byte) bool { return !inArrays(value, isLeaf) }, err
	}
	passes := func(value []byte) bool { return isLeaf(value) && t(value) }
	return func(value []byte) bool { return inArrays(value, passes) }, err
}

func parseLiteral(literal []byte) (test, error) {
	if isArray(literal) || isObject(literal) {
		return nil, fmt.Errorf(`%s is not a plain value, such as "failed" or 7`, literal)
	}
	text := Text(literal)
	return func(leaf []byte) bool { return isString(leaf) == isString(literal) && bytes.Equal(Text(leaf), text) }, nil
}

// parseOperator returns a test for a leaf.
func parseOperator(object []byte) (test, error) {
	name, operand, err := operatorOf(object)
	if err != nil {
		return nil, err
	}
	switch name {
	case "prefix", "suffix", "equals-ignore-case":
		return parseTextOperator(name, operand)
	case "anything-but":
		t, err := parseExcluded(operand)
		return func(leaf []byte) bool { return !t(leaf) }, err
	case "numeric":
		return parseNumeric(operand)
	case "exists":
		if s := string(operand); s != "true" && s != "false" {
			return nil, errors.New(`exists needs true or false, as in {"exists":true}`)
		}
		return func([]byte) bool { return true }, nil
	}
	return nil, fmt.Errorf("the operator %q is not supported: use prefix, suffix, equals-ignore-case, anything-but, numeric or exists", name)
}

func operatorOf(object []byte) (name string, operand []byte, err error) {
	count := 0
	for raw, value := range members(object) {
		name, operand = string(Text(raw)), value
		count++
	}
	if count != 1 {
		return "", nil, fmt.Errorf(`%s must have exactly one operator, as in {"prefix":"eu-"}`, object)
	}
	return name, operand, nil
}

var textOperators = map[string]func(text, operand []byte) bool{
	"prefix": bytes.HasPrefix, "suffix": bytes.HasSuffix, "equals-ignore-case": bytes.EqualFold,
}

func parseTextOperator(name string, operand []byte) (test, error) {
	fold := func(text []byte) []byte { return text }
	if inner, value, err := operatorOf(operand); err == nil && inner == "equals-ignore-case" && name != inner {
		fold, operand = bytes.ToLower, value
	}
	if !isString(operand) {
		return nil, fmt.Errorf(`%s needs a string and not %s, as in {%[1]q:"abc"}`, name, operand)
	}
	matches, text := textOperators[name], fold(Text(operand))
	return func(leaf []byte) bool { return isString(leaf) && matches(fold(Text(leaf)), text) }, nil
}

// parseExcluded parses the operand of anything-but.
func parseExcluded(operand []byte) (test, error) {
	if !isObject(operand) {
		return parseList(operand, parseLiteral)
	}
	name, texts, err := operatorOf(operand)
	if err != nil {
		return nil, err
	}
	if textOperators[name] == nil {
		return nil, fmt.Errorf("the operator %q is not supported in anything-but: use values, prefix, suffix or equals-ignore-case", name)
	}
	return parseList(texts, func(text []byte) (test, error) { return parseTextOperator(name, text) })
}

func parseNumeric(operand []byte) (test, error) {
	invalid := fmt.Errorf(`numeric needs one bound, or a lower and an upper bound, as in [">",0,"<=",5], and not %s`, operand)
	var operators []string
	var bounds []number
	for pair := range slices.Chunk(slices.Collect(elements(operand)), 2) {
		operator := string(Text(pair[0]))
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
		if !isNumber(leaf) {
			return false
		}
		n, ok := parseNumber(leaf)
		for i, bound := range bounds {
			ok = ok && holds(operators[i], n.compare(bound))
		}
		return ok
	}, nil
}

// inArrays reports whether value passes t, or one element does if value is an array. It flattens nested arrays
// without recursion. An array without elements counts as absent.
func inArrays(value []byte, t test) bool {
	if !isArray(value) {
		return t(value)
	}
	empty := true
	for {
		element, rest := next(bytes.TrimLeft(value, "[], \t\r\n"))
		if element == nil {
			return empty && t(nil)
		}
		if t(element) {
			return true
		}
		value, empty = rest, false
	}
}
