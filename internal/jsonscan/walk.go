package jsonscan

import (
	"bytes"
	"iter"
)

// Trim removes a byte order mark and the white space around a value. Valid refuses the mark, and the functions that walk a value
// need it to begin at the first byte.
func Trim(doc []byte) []byte {
	if len(doc) > 0 && doc[0] == '{' && doc[len(doc)-1] == '}' { // most records; this is faster than the general way
		return doc
	}
	return bytes.Trim(bytes.TrimPrefix(doc, []byte("\ufeff")), " \t\r\n")
}

// IsObject, IsArray, IsString and IsNumber tell the kind of a value by its first byte.
func IsObject(value []byte) bool { return len(value) > 0 && value[0] == '{' }
func IsArray(value []byte) bool  { return len(value) > 0 && value[0] == '[' }
func IsString(value []byte) bool { return len(value) > 0 && value[0] == '"' }
func IsNumber(value []byte) bool {
	return len(value) > 0 && (value[0] == '-' || ('0' <= value[0] && value[0] <= '9'))
}

// Members yields the names and values of an object, both as written. It yields nothing for other values.
func Members(object []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(name, value []byte) bool) {
		if !IsObject(object) {
			return
		}
		for name, rest := Next(object[1:]); IsString(name); name, rest = Next(rest) {
			var value []byte
			value, rest = Next(rest)
			if value == nil || !yield(name, value) {
				return
			}
		}
	}
}

// Member returns the value of an object's member, or nil. If the object repeats the name, the last member counts.
func Member(object []byte, name string) (found []byte) {
	for raw, value := range Members(object) {
		// raw has two quotes, and decoding escapes only shortens it. So a shorter raw can't match, and needs no decoding.
		if len(raw) >= len(name)+2 && string(Text(raw)) == name {
			found = value
		}
	}
	return found
}

// Elements yields the elements of an array. It yields nothing for other values.
func Elements(array []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		if !IsArray(array) {
			return
		}
		for value, rest := Next(array[1:]); value != nil && yield(value); {
			value, rest = Next(rest)
		}
	}
}

var separates = [256]bool{' ': true, '\t': true, '\r': true, '\n': true, ',': true, ':': true}

// Next returns the first value of b and the bytes after it. It returns nil at the end of an object or an array.
func Next(b []byte) (value, rest []byte) {
	start, end := 0, 0
	for start < len(b) && separates[b[start]] {
		start++
	}
	b = b[start:]
	switch {
	case IsString(b):
		end = stringEnd(b, 0)
	case IsObject(b) || IsArray(b):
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
	if i := start + 1; i+8 < len(b) { // most names end here, without the cost of a call
		i += plainBytes(b[i : i+8])
		if b[i] == '"' {
			return i + 1
		}
	}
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
			depth--
			if depth == 0 {
				return i + 1
			}
		}
	}
	return len(b)
}
