package payload

import (
	"bytes"
	"iter"

	"shardstream/internal/jsonscan"
)

const jsonSpace = " \t\r\n"

// JSONValues returns the values of data that has several: JSON Lines, of which some may be invalid, or valid values that
// follow each other. For other data, it returns nil.
func JSONValues(data []byte) iter.Seq[[]byte] {
	switch {
	case isOneContainer(data) || jsonscan.Valid(data):
		return nil
	case isSequence(data):
		return values(data)
	case isJSONLines(data):
		return lines(data)
	}
	return nil
}

// isOneContainer reports whether data is one line that starts an object or an array, and has no value after it. It checks no
// syntax, so it is several times as fast as a check of validity. A second value could only begin after a closing bracket of the
// first one's kind. So it is enough that each such bracket ends the data, or is followed by a comma or another closing bracket. A
// space or a bracket inside a string can cause a false result, which only costs the caller a full check.
func isOneContainer(data []byte) bool {
	if !jsonscan.IsObject(data) && !jsonscan.IsArray(data) {
		return false
	}
	if data[len(data)-1] == '\n' {
		data = data[:len(data)-1]
	}
	if bytes.IndexByte(data, '\n') >= 0 {
		return false
	}
	closer := data[0] + 2 // in ASCII, that is } or ]
	for {
		i := bytes.IndexByte(data, closer)
		if i < 0 || i == len(data)-1 {
			return true
		}
		data = data[i+1:]
		if next := data[0]; next != ',' && next != '}' && next != ']' {
			return false
		}
	}
}

// isSequence reports whether data consists of valid JSON values.
func isSequence(data []byte) (valid bool) {
	for value := range values(data) {
		valid = jsonscan.Valid(value)
		if !valid {
			break
		}
	}
	return valid
}

// values yields what looks like the JSON values of data. It drops only the space between them.
func values(data []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for text := bytes.Trim(data, jsonSpace); len(text) > 0; {
			_, rest := jsonscan.Next(text)
			if !yield(text[:len(text)-len(rest)]) {
				return
			}
			text = bytes.TrimLeft(rest, jsonSpace)
		}
	}
}

// isJSONLines reports whether data has a line that is a complete object. It returns false if the first line opens a value that
// continues on later lines, because the objects on those lines are then elements of one truncated value.
func isJSONLines(data []byte) bool {
	first, _, _ := bytes.Cut(bytes.TrimLeft(data, jsonSpace), []byte("\n"))
	first = bytes.TrimRight(first, jsonSpace)
	opensArray := jsonscan.IsArray(first) && !jsonscan.Valid(first)
	if opensArray || bytes.HasSuffix(first, []byte("{")) || bytes.HasSuffix(first, []byte("[")) {
		return false
	}
	for line := range bytes.Lines(data) {
		if isObjectLine(line) {
			return true
		}
	}
	return false
}

func isObjectLine(line []byte) bool { return jsonscan.IsObject(line) && jsonscan.Valid(line) }

// lines yields the lines of data that are not blank. An indented line stays with the line before it, unless that is a
// complete object, so that no fragment of a broken value counts as a value.
func lines(data []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		start, end, complete := 0, 0, false // the part so far is data[start:end]
		flush := func() bool {
			part := bytes.Trim(data[start:end], jsonSpace)
			start = end
			return len(part) == 0 || yield(part)
		}
		for line := range bytes.Lines(data) {
			continues := !complete && bytes.ContainsAny(line[:1], jsonSpace+"]}")
			if !continues && !flush() {
				return
			}
			end += len(line)
			complete = isObjectLine(line)
		}
		flush()
	}
}
