package jsonmatch

import (
	"context"
	"fmt"
	"iter"
	"regexp"
	"strconv"
	"strings"

	"shardstream/internal/jsonscan"
)

// A Path leads to values in a document. The zero Path leads to the whole document.
type Path struct {
	steps []step
	text  string
}

// String returns the path as the user has written it.
func (p Path) String() string { return p.text }

// A step selects the member with its name, or the element with its index. The name "*" selects all.
type step struct {
	name  string
	index int // -1 if name is no number
}

var stepSyntax = regexp.MustCompile(`^(?:\.([^\s.[\]=!<>]+)|\[(\d+|\*)\]|\["([^"]*)"\]|\['([^']*)'\])`)

// ParsePath parses a path such as user.id, $.items[0].sku or $["first name"].
func ParsePath(s string) (Path, error) {
	path, rest := cutPath(s)
	if rest != "" {
		return Path{}, fmt.Errorf(`%q is not a JSON path: write it like user.id, items[0].sku or $["first name"]`, s)
	}
	return path, nil
}

// cutPath returns the path at the start of s, and the remaining text.
func cutPath(s string) (path Path, rest string) {
	rest = strings.TrimSpace(s)
	if rest == "" || !strings.Contains("$.[", rest[:1]) {
		rest = "." + rest
	}
	rest = strings.TrimPrefix(rest, "$")
	for m := stepSyntax.FindStringSubmatch(rest); m != nil; m = stepSyntax.FindStringSubmatch(rest) {
		name := m[1] + m[2] + m[3] + m[4]
		index, err := strconv.Atoi(name)
		if err != nil {
			index = -1
		}
		path.steps = append(path.steps, step{name, index})
		rest = rest[len(m[0]):]
	}
	path.text = strings.TrimSuffix(strings.TrimSpace(s), rest)
	return path, strings.TrimSpace(rest)
}

// Find returns the first value at the path, as written in doc. It finds nothing in invalid JSON.
func (p Path) Find(doc []byte) (raw []byte, ok bool) {
	doc = jsonscan.Trim(doc)
	if walk(&meter{ctx: context.Background()}, doc, p.steps, func(value []byte) bool { raw = value; return true }) && jsonscan.Valid(doc) {
		return raw, true
	}
	return nil, false
}

// All yields each value at the path, as written in doc. It yields nothing for invalid JSON.
func (p Path) All(doc []byte) iter.Seq[[]byte] {
	doc = jsonscan.Trim(doc)
	return func(yield func([]byte) bool) {
		if jsonscan.Valid(doc) {
			walk(&meter{ctx: context.Background()}, doc, p.steps, func(value []byte) bool { return !yield(value) })
		}
	}
}

// walk reports whether the steps lead to a value that passes t.
func walk(m *meter, value []byte, steps []step, t test) bool {
	if m.stops(len(value)) {
		return true
	}
	if len(value) == 0 {
		return false
	}
	if len(steps) == 0 {
		return t(value)
	}
	s, steps := steps[0], steps[1:]
	switch {
	case jsonscan.IsArray(value):
		i := 0
		for element := range jsonscan.Elements(value) {
			if (s.name == "*" || s.index == i) && walk(m, element, steps, t) {
				return true
			}
			i++
		}
	case s.name == "*":
		for _, child := range jsonscan.Members(value) {
			if walk(m, child, steps, t) {
				return true
			}
		}
	default:
		return walk(m, jsonscan.Member(value, s.name), steps, t)
	}
	return false
}
