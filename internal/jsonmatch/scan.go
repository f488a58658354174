// Package jsonmatch finds values in JSON documents, and tests documents against conditions and patterns.
//
// It scans a document in place. The scanner checks no syntax and does not recurse, so any input is harmless.
// Only a document that seems to match is validated, because most documents of a search do not match.
// If an object repeats a name, the last member counts.
package jsonmatch

import (
	"bytes"
	"context"
	"encoding/json"
	"iter"
)

// A Matcher tests documents. Invalid JSON never matches. A Matcher is safe for concurrent use.
//
// At worst, a match costs the size of the document times the size of the condition or pattern.
type Matcher interface {
	// Match fails only if ctx ends during a slow match. The document is then undecided.
	Match(ctx context.Context, doc []byte) (bool, error)
}

// A test examines one value as written, without space before it. An absent value is nil.
type test func(value []byte) bool

// checkEvery is how many bytes a match examines between two looks at its context.
const checkEvery = 1 << 20

// A meter counts the work of one match. After it has stopped, every test passes at once, which ends all searches for
// a passing value. The result then has no meaning.
type meter struct {
	ctx   context.Context
	spent int
	err   error
}

// stops counts some bytes of work, and reports whether the match must end.
func (m *meter) stops(bytes int) bool {
	if m.spent += bytes + 1; m.spent >= checkEvery {
		m.spent, m.err = 0, m.ctx.Err()
	}
	return m.err != nil
}

// Text returns the content of a string value, and any other value as written. The result may share raw's memory.
func Text(raw []byte) []byte {
	if len(raw) < 2 || raw[0] != '"' {
		return raw
	}
	if bytes.IndexByte(raw, '\\') < 0 {
		return raw[1 : len(raw)-1]
	}
	var s string
	if json.Unmarshal(raw, &s) != nil {
		return nil
	}
	return []byte(s)
}

func trim(doc []byte) []byte {
	return bytes.Trim(bytes.TrimPrefix(doc, []byte("\ufeff")), " \t\r\n")
}

func isObject(value []byte) bool { return len(value) > 0 && value[0] == '{' }
func isArray(value []byte) bool  { return len(value) > 0 && value[0] == '[' }
func isString(value []byte) bool { return len(value) > 0 && value[0] == '"' }
func isNumber(value []byte) bool {
	return len(value) > 0 && (value[0] == '-' || '0' <= value[0] && value[0] <= '9')
}

// members yields the names and values of an object, both as written. It yields nothing for other values.
func members(object []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(name, value []byte) bool) {
		if !isObject(object) {
			return
		}
		for name, rest := next(object[1:]); isString(name); name, rest = next(rest) {
			var value []byte
			if value, rest = next(rest); value == nil || !yield(name, value) {
				return
			}
		}
	}
}

// member returns the value of an object's member, or nil.
func member(object []byte, name string) (found []byte) {
	for raw, value := range members(object) {
		// An escape is longer than its character.
		if len(raw) >= len(name)+2 && string(Text(raw)) == name {
			found = value
		}
	}
	return found
}

// elements yields the elements of an array. It yields nothing for other values.
func elements(array []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		if !isArray(array) {
			return
		}
		for value, rest := next(array[1:]); value != nil && yield(value); {
			value, rest = next(rest)
		}
	}
}

var separates = [256]bool{' ': true, '\t': true, '\r': true, '\n': true, ',': true, ':': true}

// next returns the first value of b and the bytes after it. It returns nil at the end of an object or an array.
func next(b []byte) (value, rest []byte) {
	for len(b) > 0 && separates[b[0]] {
		b = b[1:]
	}
	end := 0
	switch {
	case isString(b):
		end = stringEnd(b, 0)
	case isObject(b) || isArray(b):
		end = containerEnd(b)
	default:
		for end < len(b) && !separates[b[end]] && b[end] != '}' && b[end] != ']' {
			end++
		}
	}
	if end == 0 {
		return nil, nil
	}
	return b[:end], b[end:]
}

// stringEnd returns the index after the string that starts at b[start], or len(b).
func stringEnd(b []byte, start int) int {
	for i := start + 1; ; i++ {
		n := bytes.IndexByte(b[i:], '"')
		if n < 0 {
			return len(b)
		}
		i += n
		backslashes := 0
		for b[i-1-backslashes] == '\\' {
			backslashes++
		}
		if backslashes%2 == 0 {
			return i + 1
		}
	}
}

// containerEnd returns the index after the object or array that starts b, or len(b).
func containerEnd(b []byte) int {
	depth := 0
	for i := 0; i < len(b); i++ {
		switch b[i] {
		case '"':
			i = stringEnd(b, i) - 1
		case '{', '[':
			depth++
		case '}', ']':
			if depth--; depth == 0 {
				return i + 1
			}
		}
	}
	return len(b)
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
